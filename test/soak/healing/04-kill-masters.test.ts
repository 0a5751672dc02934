import { beforeAll, describe, expect, test } from 'vitest'
import type { DrillReport } from '../../../src/features/drills/drill.ts'
import { get, nodes, type Target, targetOf } from '../../e2e/support/client.ts'
import { isNearStall, watchDisk } from '../../e2e/support/disk.ts'
import { inTime, nothingLost, nothingStale, slack, votersOf } from '../../e2e/support/expectations.ts'
import { askJson, holdfast } from '../../e2e/support/holdfast.ts'
import { etcdIds, inside, inventory, machinesOf, masterOf } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { deployProbe, servicesWork } from '../../e2e/support/probe.ts'
import { watchProcessors } from '../../e2e/support/processors.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { defined, eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'

let target: Target

beforeAll(async () => {
  await sharedCluster()
  target = targetOf(clusterName)
})

const etcds = ['main', 'events'] as const

/** Requests may fail for this long after a follower is killed. */
const windowMs = 2_000
/**
 * The bench allows none later. Here, requests that time out while the processors are saturated do not count, because their
 * number measures the host. local-acting.test.ts checks that the load balancer drops a dead machine.
 */
const lateShare = 0.01

/** 00-demo.test.ts kills a follower and the leader that keep their volumes. */
const kills = [
  { which: 'follower', loses: false },
  { which: 'leader', loses: true },
]

describe.each(kills)('a master is killed: $which, its volumes lost: $loses', ({ which, loses }) => {
  let report: DrillReport
  let seat: string
  const before = { machines: new Map<string, string>(), ids: {} as Record<string, Map<string, string>> }
  let volumesBefore: string[]
  let uidsBefore: string[]

  test('no acknowledged write is lost, and writes go on within the bounds', async () => {
    await mustBeWell()
    for (const one of await machinesOf('master')) before.machines.set(one.id, one.group)
    for (const etcd of etcds) before.ids[etcd] = await votersOf(etcd)
    volumesBefore = (await inventory()).volumes.map(({ id }) => id)
    uidsBefore = (await nodes(target)).map(({ metadata }) => metadata.uid)
    const writer = await startWriter(target)
    const [diskWatch, processorWatch] = [await watchDisk(), watchProcessors()]

    const words = ['drill', 'kill-master', clusterName, `--${which}`, '--output', 'json']
    const ran = await holdfast(loses ? [...words, '--lose-volumes'] : words, 240_000)
    const writes = await writer.stop()
    const [stalls, wasSaturated] = [await diskWatch(), processorWatch()]

    report = JSON.parse(ran.out) as DrillReport
    const { verdict, bounds } = report
    const faultMs = Date.parse(report.faultAt)
    const failures = verdict.failures.slice(verdict.failedBeforeFault)
    console.log(
      `${which}, volumes lost ${loses}: ${verdict.failed} of ${verdict.sent} failed, gap ${verdict.longestGapMs} ms, ` +
        `full recovery ${report.fullStrengthMs} ms; second client: ${JSON.stringify({ ...writes, lost: writes.lost.length })}; ` +
        `milliseconds after the kill: failed ${JSON.stringify(failures.map(({ afterFaultMs }) => afterFaultMs))}, ` +
        `the disk stalled ${JSON.stringify(stalls.map(({ fromMs, toMs }) => [fromMs - faultMs, toMs - faultMs]))}`,
    )
    expect(report.leaderBefore === report.machine).toBe(which === 'leader')
    expect(verdict.lost).toEqual([])
    expect(verdict.unread).toEqual([])
    expect(verdict.acknowledged).toBeGreaterThan(100)
    expect(verdict.recovered).toBe(true)
    nothingLost(writes, 50)
    inTime(verdict.longestGapMs, 3_000)
    inTime(defined(report.fullStrengthMs, 'full recovery'), defined(bounds.fullStrengthMs, 'bound'))
    if (which === 'follower') {
      // All masters share this host's disk: what fails while it stalls is not the kill's doing.
      const counted = failures.filter(({ afterFaultMs }) => !isNearStall(faultMs + afterFaultMs, stalls))
      const soon = counted.filter(({ afterFaultMs }) => afterFaultMs <= windowMs)
      const isStarved = ({ afterFaultMs, reason }) =>
        reason.startsWith('no response') &&
        wasSaturated(faultMs + afterFaultMs, faultMs + afterFaultMs + 1_000)
      const late = counted.filter((one) => one.afterFaultMs > windowMs && !isStarved(one))
      expect(soon.length).toBeLessThanOrEqual(Math.ceil(verdict.sentSinceFault * 0.01 * slack))
      expect(late.length, JSON.stringify(late.slice(0, 5))).toBeLessThanOrEqual(
        Math.ceil(verdict.sentSinceFault * lateShare),
      )
    }
  })

  test('its replacement is another machine and node; the old node and its endpoint are gone', async () => {
    const group = defined(before.machines.get(report.machine), 'killed machine')
    seat = group.replace('master-', '')
    await nothingStale(target)

    const successor = await masterOf(seat)
    expect(before.machines.has(successor.id)).toBe(false)
    const others = (await machinesOf('master')).filter(({ id }) => id !== successor.id)
    expect(others.map(({ id }) => id).sort()).toEqual(
      [...before.machines.keys()].filter((id) => id !== report.machine).sort(),
    )
    const node = (await nodes(target)).find(({ metadata }) => metadata.name === successor.id)
    expect(uidsBefore).not.toContain(defined(node, 'node of the successor').metadata.uid)
  })

  test('both etcd clusters have three voters again, a lost one under a new id', async () => {
    const successor = await masterOf(seat)
    const { volumes } = await inventory()
    const attached = volumes.filter(({ attachedTo }) => attachedTo === successor.id)

    expect(volumes).toHaveLength(6)
    expect(attached.map(({ etcd }) => etcd).sort()).toEqual(['events', 'main'])
    for (const { id } of attached) expect(volumesBefore.includes(id)).toBe(!loses)
    for (const etcd of etcds) {
      const now = await eventually('three voters', 60_000, () => votersOf(etcd))
      for (const [name, id] of now) {
        const isNew = id !== before.ids[etcd]?.get(name)
        expect({ name, isNew }).toEqual({ name, isNew: loses && name === seat })
      }
    }
    const journal = await inside(successor, 'journalctl --no-pager -q -u holdfast-agent')
    for (const etcd of etcds) {
      expect(journal.includes(`etcd ${etcd}: add-learner`)).toBe(loses)
      expect(journal.includes(`etcd ${etcd}: promote`)).toBe(loses)
    }
  })

  test('`events` and Kubernetes tell the story of the repair', async () => {
    const { id } = await masterOf(seat)
    const joining = loses ? ['EtcdDataLost', 'EtcdMemberRemoved', 'EtcdLearnerAdded'] : []
    const story = ['SeatClaimed', ...joining, 'EtcdMemberStarted', 'ApiserverReady']
    const inOrder = (events) =>
      [...new Set(events.map(({ reason }) => reason))].filter((one) => story.includes(one))

    await eventually('the events are there', 60_000, async () => {
      const all = await askJson(['events', clusterName])
      const own = all.filter(({ machine }) => machine === id)
      expect(inOrder(own)).toEqual(story)
      expect(own[0].message).toContain(report.machine)
      const { items } = await get(
        target,
        `/api/v1/events?fieldSelector=involvedObject.name=${id},source=holdfast`,
      )
      expect(inOrder(items)).toEqual(story)
    })
  })

  test('the cluster is the same and works', async () => {
    const clusters = new Set<string>()
    for (const machine of await machinesOf('master')) clusters.add((await etcdIds(machine, 'main')).cluster)

    expect(clusters.size).toBe(1)
    await mustBeWell()
  })
})

test('Services work on the replacement masters', async () => {
  await deployProbe()

  await servicesWork(clusterName, 120_000)
})
