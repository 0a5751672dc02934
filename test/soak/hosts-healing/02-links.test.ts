import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { withEtcdctl } from '../../e2e/support/administrator.ts'
import { afterMs, healingBed } from '../../e2e/support/healing-bed.ts'
import { hostFaults, letterOf } from '../../e2e/support/host-faults.ts'
import { leaderFirst, untilMasters, untilNoted, votersOf } from '../../e2e/support/pool.ts'
import type { TestHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'

/** Failovers that meet a broken link or a stopped agent. Together, the tests leave host-d as the spare. */
const farm = healingBed()
const { bed, untilWhole } = farm
const { applyTo } = hostFaults(bed)

const addVoter = (via: TestHost, { name, address }: TestHost) =>
  eventually('etcd accepts the member', 60_000, () =>
    withEtcdctl(via, `etcdctl member add ${name} --peer-urls=https://${address}:2380`),
  )

const removeVoter = (via: TestHost, { name }: TestHost) =>
  eventually('etcd removes the member', 60_000, async () =>
    withEtcdctl(via, `etcdctl member remove ${(await votersOf(via))[name]}`),
  )

const untilRemoved = (via: TestHost, { name }: TestHost) =>
  eventually('healing removes it', 180_000, async () => expect(await votersOf(via)).not.toHaveProperty(name))

/** Breaks something between the removal of a dead master and the promotion of the spare. */
async function duringFailover(fault: (leader: TestHost, other: TestHost) => Promise<unknown>) {
  const { masters, spare } = await untilWhole()
  const [leader, other, failed] = await leaderFirst(masters)
  await applyTo(failed, 'dies')
  await untilRemoved(leader, failed)
  await fault(leader, other)
  expect(Object.keys(await votersOf(leader))).toHaveLength(2)
  return { leader, other, failed, spare }
}

test("a failover finishes while the leader's agent cannot reach the only other voter", async () => {
  const writer = await startWriter(farm.client, 10_000)

  const { leader, other, failed, spare } = await duringFailover((from, to) =>
    applyTo(from, `is-cut-from ${letterOf(to)} 2379`),
  )

  await untilMasters(farm.client, [leader, other, spare])
  expect((await writer.stop()).lost).toEqual([])
  await applyTo(leader, 'is-connected')
  await applyTo(failed, 'returns')
})

test('a former master that an administrator adds back as a voter starts', async () => {
  const { masters, spare } = await untilWhole()

  await addVoter(masters[0], spare)

  await untilMasters(farm.client, [...masters, spare])
  await removeVoter(spare, bed.host('d'))
})

test('a master that only its own agent could see gets its full time once it stops', async () => {
  const { masters, spare } = await untilWhole()
  const [leader, , hidden] = await leaderFirst(masters)
  await applyTo(hidden, 'refuses 2379')
  await untilNoted([leader], 'its own agent reports it healthy')
  await sleep(afterMs)

  const stoppedMs = performance.now()
  await applyTo(hidden, 'etcd-hangs')
  await untilRemoved(leader, hidden)

  // The timer may have started with the last observation before that.
  expect(performance.now() - stoppedMs).toBeGreaterThan(afterMs - 5_000)
  await applyTo(hidden, 'is-connected')
  expect((await untilWhole()).masters).toContain(spare)
})

test("another voter finishes a failover if the leader's agent stops", async () => {
  const { leader, other, failed, spare } = await duringFailover((host) => applyTo(host, 'agent-dies'))

  await untilMasters(farm.client, [leader, other, spare])
  await applyTo(leader, 'agent-starts')
  await applyTo(failed, 'returns')
  await untilWhole()
  if (failed === bed.host('d')) return
  await addVoter(leader, failed)
  await untilMasters(farm.client, bed.hosts)
  await removeVoter(failed, bed.host('d'))
})
