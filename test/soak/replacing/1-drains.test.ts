import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { drain, uncordonHosts } from '../../../src/control-plane/kubeadm/steps/drain.ts'
import { kubeApi } from '../../../src/kube/api/api.ts'
import {
  call,
  ensure,
  get,
  isReady,
  type Pod,
  patch,
  remove,
  type Target,
  targetOf,
} from '../../e2e/support/client.ts'
import { holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { mustKubectl } from '../../e2e/support/kubectl.ts'
import { createNamespace, probeContainer } from '../../e2e/support/lived-in-workloads.ts'
import { machinesOf, masterOf, members } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { loadProbe } from '../../e2e/support/probe.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { defined, eventually } from '../../e2e/support/wait.ts'
import { abandon, idsOf, nodeOf, stepsOf, unfinished } from './support.ts'

let target: Target
const pods = '/api/v1/namespaces/drained/pods'
const budgets = '/apis/policy/v1/namespaces/drained/poddisruptionbudgets'
const update = ['update', 'cluster', clusterName]
const scale = (...flags: string[]) => ['scale', 'cluster', clusterName, ...flags, '--yes']

beforeAll(async () => {
  await sharedCluster()
  target = targetOf(clusterName)
  await Promise.all([loadProbe(), createNamespace(target, 'drained')])
})

const specOn = (nodeName: string) => ({
  nodeName,
  terminationGracePeriodSeconds: 1,
  tolerations: [{ operator: 'Exists' }],
  containers: [probeContainer('store')],
  volumes: [{ name: 'files', emptyDir: {} }],
})

async function startPod(name: string, node: string, metadata: object = {}): Promise<void> {
  const pod = { metadata: { name, labels: { app: name }, ...metadata }, spec: specOn(node) }
  await eventually(`pod ${name} is ready`, 60_000, async () => {
    await ensure(target, pods, pod)
    expect(isReady(await get<Pod>(target, `${pods}/${name}`))).toBe(true)
  })
}

/** A pod whose budget allows no eviction. */
async function protectedPod(name: string, node: string): Promise<void> {
  const spec = { minAvailable: 1, selector: { matchLabels: { app: name } } }
  await ensure(target, budgets, { metadata: { name: `keep-${name}` }, spec })
  await startPod(name, node)
}

const isCordoned = async (name: string) => (await nodeOf(target, name)).spec.unschedulable === true

test('a scale-down of masters that was killed during its drain is taken back', async () => {
  const before = await idsOf('master')
  const { id } = await masterOf('c')
  await protectedPod('ledger', id)

  await abandon(scale('--masters', '1'), /PodDisruptionBudget drained\/keep-ledger/, 'SIGKILL')

  expect(await stepsOf(scale('--masters', '3'))).toEqual([`uncordon-node node ${id}`])
  expect(await isCordoned(id)).toBe(false)
  expect(await idsOf('master')).toEqual(before)
})

test('existing hosts drain the same way, and lift only their own cordon', async () => {
  const { id } = await masterOf('c')
  const { server, ca, cert, key } = target
  const api = kubeApi({ server, ca: String(ca), cert: String(cert), key: String(key) })
  onTestFinished(() => api.close())
  const work = (timeoutMs: number) => ({ api: async () => api, progress: () => {}, drain: { timeoutMs } })

  await expect(drain(work(1), id)).rejects.toThrow('PodDisruptionBudget drained/keep-ledger')
  expect(await isCordoned(id)).toBe(true)
  await uncordonHosts(work(1), [id])
  expect(await isCordoned(id)).toBe(false)

  await remove(target, `${budgets}/keep-ledger`)
  await drain(work(60_000), id)
  await eventually('the pod is gone', 10_000, async () =>
    expect((await call(target, 'GET', `${pods}/ledger`)).status).toBe(404),
  )

  await mustKubectl(['uncordon', id])
  await mustKubectl(['cordon', id])
  await uncordonHosts(work(1), [id])
  expect(await stepsOf(update)).toEqual([])
  expect(await isCordoned(id)).toBe(true)
  await mustKubectl(['uncordon', id])
})

test('a drain that a budget holds says so, and is named, continued and taken back', async () => {
  const [worker = ''] = await idsOf('node')
  await protectedPod('db', worker)
  const replace = ['delete', 'instance', worker, '--yes']

  const stopped = await abandon(replace, /PodDisruptionBudget drained\/keep-db/, 'SIGINT')
  const timedOut = await holdfast([...replace, '--drain-timeout', '2s'])

  expect(stopped.code, stopped.err).toBe(130)
  expect(timedOut.code, timedOut.err).toBe(1)
  expect(timedOut.err).toContain('PodDisruptionBudget drained/keep-db protects drained/db')
  const surplus = defined(
    (await idsOf('node')).find((id) => id !== worker),
    'surplus worker',
  )
  expect(await unfinished()).toMatchObject({
    ok: false,
    reason: expect.stringMatching(`cordoned ${worker};.*${surplus}`),
  })

  expect(await stepsOf([...update, '--yes'])).toEqual([
    `uncordon-node node ${worker}`,
    'set-group group nodes',
  ])

  expect(await idsOf('node')).toEqual([worker])
  expect(await isCordoned(worker)).toBe(false)
  expect(isReady(await get<Pod>(target, `${pods}/db`))).toBe(true)
  await remove(target, `${budgets}/keep-db`)
})

test('a drain ends with pods that come back, have a finalizer or are large', async () => {
  const [worker = ''] = await idsOf('node')
  const labels = { app: 'everywhere' }
  await ensure(target, '/apis/apps/v1/namespaces/drained/deployments', {
    metadata: { name: 'everywhere', annotations: { 'holdfast.dev/accept-outage': 'any' } },
    spec: { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: specOn(worker) } },
  })
  await Promise.all([
    startPod('finalized', worker, { finalizers: ['example.com/never'] }),
    startPod('large', worker, { annotations: { 'example.com/text': 'x'.repeat(250_000) } }),
  ])

  await mustRun(['delete', 'instance', worker, '--yes', '--drain-timeout', '90s'])

  expect(await idsOf('node')).toEqual([expect.not.stringContaining(worker)])
  await patch(target, `${pods}/finalized`, { metadata: { finalizers: null } })
  await remove(target, '/api/v1/namespaces/drained')
})

test('a master that had left etcd takes its seat again', async () => {
  const { id } = await masterOf('c')

  await abandon(scale('--masters', '1'), /step-finished.*remove-member master c/, 'SIGKILL')
  expect((await members(await masterOf('a'), 'main')).map(({ name }) => name)).toEqual(['a', 'b'])
  await mustRun(scale('--masters', '3'))

  expect(await idsOf('master')).not.toContain(id)
  for (const master of await machinesOf('master'))
    expect((await members(master, 'main')).map(({ name }) => name)).toEqual(['a', 'b', 'c'])
  expect(await stepsOf(update)).toEqual([])
})

test('the pods of the last worker move to the masters within their budgets', async () => {
  await mustRun(scale('--workers', '0', '--drain-timeout', '90s'))

  expect(await idsOf('node')).toEqual([])
  await mustRun(scale('--workers', '1'))
  await mustBeWell()
})
