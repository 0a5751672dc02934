import fc from 'fast-check'
import { expect, test } from 'vitest'
import { run, step } from './agent.ts'
import { groups } from './etcd-model.ts'
import { harm } from './harm.ts'
import { rebuild, recordRebuilt } from './recover.ts'
import { at, bootNewMachine, isWhole, newWorld, running, status, type World, write } from './world.ts'

/* Random histories of etcd's members with a restore at the end. A failure prints fast-check's seed. */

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
]

const keysIn = (world: World): string[] =>
  groups(running(world))[0]?.log.flatMap((entry) => ('put' in entry ? [entry.put] : [])) ?? []

/** The first seat gets the backup's data, whatever its volume has. */
function restore(world: World, keys: readonly string[], isKilled: boolean): void {
  const { disk, machine } = at(world, 'a')
  const genesis = world.store.genesis?.value
  if (!genesis) throw new Error('there is no genesis')
  const stamps = [...world.seats.values()].flatMap((it) => it.disk.stamp ?? [])
  const generation = Math.max(genesis.generation, ...stamps.map((stamp) => stamp.generation))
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

test('whatever happened to the masters since, a backup restores: all seats vote and have exactly its keys', () => {
  const histories = fc.array(fc.tuple(fc.constantFrom(...acts), fc.nat(9)), { maxLength: 14, size: 'max' })

  const property = fc.property(fc.constantFrom(1, 3), histories, fc.nat(9), (count, history, last) => {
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
      else if (act !== 'grow') harm(world, act, seat)
      else if (next) {
        world.declared.push(next)
        bootNewMachine(world, next)
      }
    }
    const wanted = backups[last % backups.length]

    restore(world, wanted, false)
    run(world)

    expect(isWhole(world), status(world).join('\n')).toBe(true)
    expect(keysIn(world)).toEqual(wanted)
    expect(write(world, 'last')).toBe(true)
  })

  fc.assert(property, { numRuns: Number(process.env.QUORUM_RUNS ?? 80), seed: 5 })
}, 120_000)
