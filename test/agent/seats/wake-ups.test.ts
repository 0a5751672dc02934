import { expect, test } from 'vitest'
import { isPossible, runOnEmptyHost, source } from '../../control-plane/kubeadm/empty-host.ts'

const members = [...'abc'].map((id) => ({ id, name: id, isLearner: false, healthy: true }))
const stamp = { uuid: 'u', seat: 'a', etcd: 'main', volumeId: 'v', epoch: 1, generation: 1, attempt: 1 }
const observation = {
  ...{ seat: 'a', etcd: 'main', claimEpoch: 1, storeReachable: true, running: 'pod' },
  disk: { kind: 'stamped', volumeId: 'v', data: 'present', stamp: { ...stamp, memberId: 'a' } },
  genesis: { uuid: 'u', generation: 1, attempt: 1, phase: 'formed' },
  record: { state: 'voter', memberId: 'a', volumeId: 'v', epoch: 1 },
  cluster: { quorum: true, members },
}
const observer = `export const observeEtcd = () => ({ observe: async () => (${JSON.stringify({ observation })}) })`

/** The loops of an idle master that need no cluster, on a clock that jumps from one timer to the next. */
const idleMaster = `import { mkdirSync, writeFileSync } from 'node:fs'
import { registerHooks, syncBuiltinESMExports } from 'node:module'
import timers from 'node:timers/promises'
const settle = timers.setImmediate
let [nowMs, pending] = [137, []]
performance.now = () => nowMs
globalThis.setTimeout = (run, ms) => (pending.push({ run, atMs: nowMs + ms }), { unref() {} })
globalThis.setInterval = (run, ms) => setTimeout(() => (setInterval(run, ms), run()), ms)
timers.setTimeout = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
syncBuiltinESMExports()
registerHooks({
  load: (url, context, next) =>
    url.endsWith('/seats/etcd/observe.ts')
      ? { format: 'module', source: ${JSON.stringify(observer)}, shortCircuit: true }
      : next(url, context),
})
mkdirSync('/etc/kubernetes/manifests', { recursive: true })
writeFileSync('/etc/kubernetes/manifests/etcd-main.yaml', '')

const reasons = {}
const context = {
  identity: {},
  gate: { attempt: async () => {} },
  provider: { store: () => ({ put: async () => {} }) },
  reportWaiting: (part, reason) => (reasons[part] = reason),
  wake() {},
}
const program = await import(${source('agent/program.ts')})
program.collectGarbage()
void (await import(${source('agent/seats/keep-stopped.ts')})).keepStopped(context)
void (await import(${source('agent/seats/heartbeat.ts')})).runHeartbeat(context, () => ({}), () => 'a')
void (await import(${source('agent/certificates/served-expiry.ts')})).sleepUnlessInvalid(3_600_000)
await (await import(${source('agent/events/publish.ts')})).publishEvents([])
;(await import(${source('agent/static-pod.ts')})).watchManifestCopies(context.reportWaiting)
;(await import(${source('agent/seats/etcd/member.ts')})).runEtcdMember({ etcd: 'main', context }, Promise.resolve())

async function wakeUpsDuring(ms) {
  let count = 0
  for (const endMs = nowMs + ms; nowMs < endMs; count++) {
    await settle()
    nowMs = Math.min(...pending.map(({ atMs }) => atMs))
    const due = pending.filter(({ atMs }) => atMs === nowMs)
    pending = pending.filter(({ atMs }) => atMs > nowMs)
    for (const { run } of due) run()
  }
  return count
}
const end = (result) => process.stdout.write(JSON.stringify(result), () => process.exit())
await wakeUpsDuring(5_000)`

test.runIf(isPossible)('an idle master’s timers wake it at most 70 times a minute', async () => {
  const count = await runOnEmptyHost(`${idleMaster}\nend(await wakeUpsDuring(60_000))`)

  expect(count).toBeGreaterThanOrEqual(60)
  expect(count).toBeLessThanOrEqual(70)
})

test.runIf(isPossible)('it sees a marker file without waiting for a timer', async () => {
  const reported = await runOnEmptyHost(`${idleMaster}
await settle()
context.reportWaiting = (_, reason) => reason && end(reason)
writeFileSync('/var/lib/holdfast/stopped/kubelet', '')`)

  expect(reported).toBe('kubelet')
})
