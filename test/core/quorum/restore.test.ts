import fc from 'fast-check'
import { expect, test } from 'vitest'
import { decideRecovery } from '../../../src/core/quorum/recovery.ts'
import { run, step } from './agent.ts'
import { groups } from './etcd-model.ts'
import { harm } from './harm.ts'
import { rebuild, recordRebuilt } from './recover.ts'
import {
  at,
  bootNewMachine,
  freshId,
  isWhole,
  newWorld,
  running,
  status,
  type World,
  write,
} from './world.ts'

/* Random histories of etcd's members with a restore or a recovery at the end. A failure prints fast-check's seed. */

const seats = ['a', 'b', 'c', 'd', 'e']
const acts = [
  'write',
  'back up',
  'replace',
  'lose',
  'grow',
  'a few steps',
  'settle',
  'restore',
  'killed restore',
  'recover',
  'killed recover',
]

const keysIn = (world: World): string[] =>
  groups(running(world))[0]?.log.flatMap((entry) => ('put' in entry ? [entry.put] : [])) ?? []

const generationsIn = (world: World): number[] =>
  [...world.seats.values()].flatMap(({ disk }) => disk.stamp?.generation ?? [])

/** The first seat gets the backup's data, whatever its volume has. */
function restore(world: World, keys: readonly string[], isKilled: boolean): void {
  const { disk, machine } = at(world, 'a')
  const genesis = world.store.genesis?.value
  if (!genesis) throw new Error('there is no genesis')
  const generation = Math.max(genesis.generation, ...generationsIn(world))
  const ids = { memberId: 'backup', clusterId: 'backup' }
  const { volumeId } = disk
  disk.attachedTo = machine
  disk.stamp = {
    ...ids,
    uuid: genesis.uuid,
    etcd: 'main',
    seat: 'a',
    volumeId,
    epoch: 0,
    generation,
    attempt: 1,
    formed: true,
  }
  disk.data = { ...ids, log: keys.map((put) => ({ put })) }
  rebuild(world, 'a', generation + 1)
  if (!isKilled) recordRebuilt(world, 'a')
}

/** `recover`, with the copy that `decideRecovery` chooses from all volumes. */
function recover(world: World, isKilled: boolean): void {
  const copies = [...world.seats].flatMap(([where, { disk }]) =>
    disk.data && disk.stamp
      ? [{ ...disk.stamp, kind: 'member', where, term: 1, index: disk.data.log.length } as const]
      : [],
  )
  const genesis = world.store.genesis?.value
  const [voters, answering] = [world.declared.length, running(world).length]
  const quorum = groups(running(world)).length > 0
  const decision = decideRecovery({ etcd: 'main', genesis, voters, answering, quorum, copies })
  if (decision.do === 'rebuild') rebuild(world, decision.from.where, decision.generation)
  if ('from' in decision && !isKilled) recordRebuilt(world, decision.from.where)
}

/**
 * One master misses the last write. Then just enough masters lose their volumes to end the quorum.
 * @returns the keys that a survivor has; undefined unless at least three masters work
 */
function loseQuorum(world: World, choice: number): string[] | undefined {
  // Finishes a killed restore or recovery.
  if (world.store.genesis?.value.generation < Math.max(...generationsIn(world))) recover(world, false)
  run(world)
  const { declared } = world
  if (declared.length < 3 || !isWhole(world)) return undefined
  const inTurn = declared.map((_, at) => declared[(at + choice) % declared.length])
  const survivors = inTurn.slice(0, Math.floor(declared.length / 2))
  const lagging = inTurn[choice % 3]
  const before = keysIn(world)
  const key = freshId(world, 'key')
  harm(world, 'cut', lagging)
  expect(write(world, key)).toBe(true)
  for (const seat of declared) if (!survivors.includes(seat)) harm(world, 'lose', seat)
  harm(world, 'mend', lagging)
  run(world)
  expect(write(world, 'without a quorum')).toBe(false)
  return survivors.some((seat) => seat !== lagging) ? [...before, key] : before
}

test('whatever happened to the masters, all seats vote after a restore or recovery, and have exactly the right keys', () => {
  const histories = fc.array(fc.tuple(fc.constantFrom(...acts), fc.nat(9)), { maxLength: 14, size: 'max' })
  const ends = fc.tuple(fc.constantFrom('restore', 'recover'), fc.nat(9))

  const property = fc.property(fc.constantFrom(1, 3, 5), histories, ends, (count, history, [end, last]) => {
    const world = newWorld(seats.slice(0, count))
    run(world)
    write(world, 'first')
    const backups = [keysIn(world)]
    for (const [index, [act, choice]] of history.entries()) {
      const seat = world.declared[choice % world.declared.length]
      const next = seats[world.declared.length]
      if (act === 'write') write(world, `key-${index}`)
      else if (act === 'back up') backups.push(keysIn(world))
      else if (act === 'a few steps') for (let effect = 0; effect < 3 * choice; effect++) step(world, seat)
      else if (act === 'settle') run(world)
      else if (act.endsWith('restore')) restore(world, backups[choice % backups.length], act !== 'restore')
      else if (act.endsWith('recover')) loseQuorum(world, choice) && recover(world, act !== 'recover')
      else if (act !== 'grow') harm(world, act, seat)
      else if (next) {
        world.declared.push(next)
        bootNewMachine(world, next)
      }
    }
    const surviving = end === 'recover' ? loseQuorum(world, last) : undefined
    const wanted = surviving ?? backups[last % backups.length]

    if (surviving) recover(world, false)
    else restore(world, wanted, false)
    run(world)

    expect(isWhole(world), status(world).join('\n')).toBe(true)
    expect(keysIn(world)).toEqual(wanted)
    expect(write(world, 'last')).toBe(true)
  })

  fc.assert(property, { numRuns: Number(process.env.QUORUM_RUNS ?? 80), seed: 5 })
}, 120_000)
