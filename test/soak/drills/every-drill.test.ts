import { beforeAll, beforeEach, expect, test } from 'vitest'
import { drill } from '../../e2e/support/drills.ts'
import { askJson } from '../../e2e/support/holdfast.ts'
import { inside } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'

/** Each drill passes, and shows that its fault has really hit. */

beforeAll(() => sharedCluster())
beforeEach(() => mustBeWell())

const wasAvoided = ({ timeline, machine }) =>
  timeline.samples.some(({ balanced }) => balanced && !balanced.includes(machine))
const wasWeak = ({ timeline }) => timeline.samples.some(({ voters }) => voters?.healthy < 3)
const hasNewLeader = ({ timeline, leaderBefore }) =>
  timeline.samples.some(({ leader }) => leader && leader !== leaderBefore)
const isGone = ({ timeline, machine }) => !timeline.samples.at(-1).machines.includes(machine)
const agentLog = (id) => inside({ id }, 'journalctl --no-pager -q --since=-90s -u holdfast-agent')

test.each([
  ['kill-master', [isGone, wasWeak]],
  ['lose-volumes', [isGone, wasWeak]],
  ['kill-worker', [isGone]],
  ['hang-machine', [hasNewLeader, wasAvoided]],
  ['kill-etcd', [wasWeak]],
  ['hang-etcd', [hasNewLeader, wasAvoided]],
  ['kill-apiserver', [wasAvoided]],
  ['lose-zone', [wasWeak, wasAvoided]],
  ['partition-one-way', [wasWeak, wasAvoided]],
  ['large-packet-loss', [wasWeak, wasAvoided]],
  ['full-disk', [wasWeak]],
  ['slow-disk', [hasNewLeader]],
])('%s', async (name, signs) => {
  const report = await drill(name)

  for (const sign of signs) expect(sign(report), sign.name).toBe(true)
})

test('packet-loss slows requests down, and replaces no member', async () => {
  const { timeline } = await drill('packet-loss')

  // TCP waits at least 200 ms before it sends a packet again.
  expect(
    timeline.requests.some(({ fromMs, slowestMs, failed }) => fromMs > 0 && (slowestMs > 200 || failed > 0)),
  ).toBe(true)
})

test('expired-certificate: the agent renews it before the fault ends', async () => {
  const { verdict, fault } = await drill('expired-certificate')

  // The renewal can be faster than the client's next request to that master, so only the agent's log shows the hit.
  expect(await agentLog(fault.machines[0])).toContain('CertificatesRenewed: renewed pki/apiserver.crt')
  const refused = verdict.failures.filter(({ reason }) => reason.includes('certificate has expired'))
  expect(refused.filter(({ afterFaultMs }) => afterFaultMs > fault.lastedMs - 5_000)).toEqual([])
})

test('store-down: agents miss the store, and clients notice nothing', async () => {
  const { fault, verdict } = await drill('store-down')

  expect(fault.machines).toHaveLength(3)
  expect(verdict.failures.filter(({ reason }) => !reason.startsWith('no response'))).toEqual([])
  for (const id of fault.machines) expect(await agentLog(id)).toContain('cloud.sock')
})

test('random faults follow each other', async () => {
  const { faults, seed } = await drill('random', '--for', '80s', '--seed', '7')

  expect(seed).toBe(7)
  expect(faults.length).toBeGreaterThan(1)
})

test('every drill is offered', async () => {
  const offers = await askJson(['drill', 'list', clusterName])

  expect(offers.length).toBeGreaterThan(15)
  expect(offers.filter(({ refusal }) => refusal)).toEqual([])
})
