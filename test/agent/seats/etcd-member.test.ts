import { expect, test } from 'vitest'
import { isPossible, runOnEmptyHost, source } from '../../control-plane/kubeadm/empty-host.ts'

const members = [...'abc'].map((id) => ({ id, name: id, isLearner: false, healthy: true }))
const stamp = { uuid: 'u', seat: 'a', etcd: 'main', volumeId: 'v', epoch: 1, generation: 1, attempt: 1 }
const healthy = {
  seat: 'a',
  etcd: 'main',
  claimEpoch: 1,
  disk: { kind: 'stamped', volumeId: 'v', data: 'present', stamp: { ...stamp, memberId: 'a' } },
  genesis: { uuid: 'u', generation: 1, attempt: 1, phase: 'formed' },
  storeReachable: true,
  record: { state: 'voter', memberId: 'a', volumeId: 'v', epoch: 1 },
  running: 'pod',
  cluster: { quorum: true, members },
}
const stalled = {
  ...healthy,
  cluster: { quorum: true, members: members.map((one) => ({ ...one, healthy: one.id !== 'a' })) },
  stalled: { ms: 60_000, restarts: 0, silent: false, follows: false },
}

/** Replaces the observer. The loop never returns, so this ends the process before anything is stopped. */
const observer = `const observations = ${JSON.stringify([healthy, ...Array(5).fill(stalled)])}
let count = 0
function end(restartedAfter) {
  process.stdout.write(JSON.stringify({ restartedAfter }))
  process.exit()
}
export const observeEtcd = () => ({
  observe: async () => ({ observation: observations[count++] ?? end() }),
  restarted: () => end(count),
})`

test.runIf(isPossible).each([
  ['at once', {}, 2],
  ['after another observation, if the store is cached', { restMs: 60_000 }, 3],
])('a member that stalls is restarted %s', async (_, provider, restartedAfter) => {
  const found = await runOnEmptyHost(`import { registerHooks } from 'node:module'
registerHooks({
  load: (url, context, next) =>
    url.endsWith('/seats/etcd/observe.ts')
      ? { format: 'module', source: ${JSON.stringify(observer)}, shortCircuit: true }
      : next(url, context),
})
const { runEtcdMember } = await import(${source('agent/seats/etcd/member.ts')})
const { openAgentGate } = await import(${source('agent/actions/gate.ts')})
const gate = openAgentGate({ isDryRun: async () => false })
const context = { gate, provider: ${JSON.stringify(provider)}, reportWaiting() {}, wake() {} }
runEtcdMember({ etcd: 'main', context }, Promise.resolve())`)

  expect(found).toEqual({ restartedAfter })
})
