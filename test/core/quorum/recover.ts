import type { Genesis, Stamp } from '../../../src/core/quorum/records.ts'
import { decideRecovery } from '../../../src/core/quorum/recovery.ts'
import { founderIdOf } from './look.ts'
import { at, type DiskInWorld, machines, type World } from './world.ts'

/**
 * What `recover` does from outside, as src/operations/recovery/recover.ts: the survivor's data becomes the next generation, and
 * every machine that runs sets older data aside. Agents are paused meanwhile.
 * @param ofRestore the new generation, if `etcd restore` has decided it
 */
export function rebuild(world: World, name: string, ofRestore?: number): void {
  const { disk, seat } = at(world, name)
  const before = world.store.genesis?.value
  const record = world.store.seats.get(seat)?.value
  if (!before || !record || !disk.data || !disk.stamp) throw new Error(`${name} has nothing to recover from`)
  const copy = { kind: 'member', where: name, ...disk.stamp, term: 1, index: disk.data.log.length } as const
  const left = { etcd: 'main', genesis: before, voters: 3, answering: 0, quorum: false, copies: [copy] }
  const decision = ofRestore ? ({ do: 'rebuild', generation: ofRestore } as const) : decideRecovery(left)
  if (decision.do !== 'rebuild') throw new Error(decision.reason)
  const next: Genesis = { ...before, generation: decision.generation, attempt: 1, founders: [seat] }
  const memberId = founderIdOf(next, seat)
  const puts = disk.data.log.filter((entry) => 'put' in entry)
  for (const it of machines(world).values()) {
    if (!it.on) continue
    Object.assign(it, { manifest: 'no', serves: false })
    delete it.turn
    if (it.disk !== disk) empty(it.disk)
  }
  disk.data = {
    clusterId: memberId,
    memberId,
    log: [{ add: memberId, seat, learner: false, founder: true }, ...puts],
  }
  const { generation, attempt } = next
  const stamp: Stamp = { ...disk.stamp, generation, attempt, memberId, clusterId: memberId, formed: true }
  disk.stamp = { ...stamp, epoch: record.epoch }
  // What the survivor never had is lost; the rest is the next generation's to keep.
  const kept = new Set(puts.flatMap((entry) => ('put' in entry ? [entry.put] : [])))
  world.acknowledged = world.acknowledged
    .filter(({ key }) => kept.has(key))
    .map(({ key }) => ({ key, clusterId: memberId }))
}

/** The state store learns of it: the seat first, then the genesis. */
export function recordRebuilt(world: World, name: string): void {
  const { disk, seat } = at(world, name)
  const record = world.store.seats.get(seat)
  const genesis = world.store.genesis
  if (!record || !genesis || !disk.stamp) throw new Error(`${name} was not rebuilt`)
  const { memberId, volumeId, epoch, generation, attempt } = disk.stamp
  const member = { state: 'voter', memberId, volumeId, epoch } as const
  world.store.seats.set(seat, { value: { ...record.value, member }, revision: record.revision + 1 })
  const value: Genesis = { ...genesis.value, generation, attempt, phase: 'formed', founders: [seat] }
  world.store.genesis = { value, revision: genesis.revision + 1 }
}

function empty(disk: DiskInWorld): void {
  delete disk.data
  delete disk.stamp
}
