import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import { nothingBlocks } from '../../../src/control-plane/checks/admission.ts'
import { blockerIn } from '../../../src/kube/api/admission.ts'
import { contextOf, healthy, type Observed } from './support.ts'

const down =
  'Internal error occurred: failed calling webhook "policy.example.com": failed to call webhook: Post "https://hook.a.svc:443/?timeout=5s": no endpoints available for service "hook"'
const quota = 'pods "a" is forbidden: exceeded quota: few, requested: pods=1, used: pods=9, limited: pods=9'

test.each([
  [down, 'webhook "policy.example.com"'],
  ['admission webhook "labels.example.com" denied the request: no owner', 'webhook "labels.example.com"'],
  ['admission webhook "a.b.c" denied the request without explanation', 'webhook "a.b.c"'],
  [
    `nodes "a" is forbidden: ValidatingAdmissionPolicy 'owner' with binding 'all' denied request: no owner`,
    'ValidatingAdmissionPolicy "owner"',
  ],
  [`policy 'sidecar' with binding 'all' denied request: no such key`, 'MutatingAdmissionPolicy "sidecar"'],
  [quota, 'quota "few"'],
  ['pods "a" is forbidden: failed quota: cpu: must specify limits.cpu for: kube-proxy', 'quota "cpu"'],
  [
    'pods "a" is forbidden: violates PodSecurity "baseline:latest": hostPath',
    'Pod Security level "baseline:latest"',
  ],
  ['pods "a" is forbidden: minimum cpu usage per Container is 1, but request is 100m', 'a LimitRange'],
  ['nodes "a" already exists', undefined],
  ['POST https://10.9.0.1:6443/api/v1/nodes: no answer within 5000 ms', undefined],
])('%s', (message, name) => {
  expect(blockerIn(message)?.name).toBe(name)
})

/** Dry runs whose path matches are refused with `message`. */
function run(observed: Observed, refused = /^$/, message = down) {
  const dryRun = vi.fn(async (_: string, path: string) => {
    if (refused.test(path)) throw new Error(message)
  })
  return { dryRun, outcome: nothingBlocks.run({ ...contextOf(observed), dryRun }) }
}

const daemonSets = '/apis/apps/v1/namespaces/kube-system/daemonsets'
const lacking = (name: string) => ({
  metadata: { name, uid: name },
  status: { desiredNumberScheduled: 4, currentNumberScheduled: 3 },
})

test('a whole cluster gets no write, and a workload of the user is not judged', async () => {
  const { outcome, dryRun } = run({ ...healthy(), objects: { [daemonSets]: [lacking('logs')] } }, /./)

  expect(await outcome).toMatchObject({ ok: true })
  expect(dryRun).not.toHaveBeenCalled()
})

test.each([
  [/nodes$/, 'the registration of nodes-1'],
  [/status$/, 'the status of nodes-1'],
  [/leases/, 'the Lease of nodes-1'],
  [/certificatesigningrequests/, 'certificates for nodes-1'],
])('a webhook for %s is named while a node is not Ready', async (path, what) => {
  const observed = healthy()
  observed.nodes = observed.nodes.filter(({ metadata }) => metadata?.name !== 'nodes-1')

  expect(await run(observed).outcome).toMatchObject({ ok: true })
  expect(await run(observed, path).outcome).toEqual({
    ok: false,
    reason: expect.stringContaining(`webhook "policy.example.com" blocks ${what} (`),
  })
})

test('a quota that keeps kube-proxy from a node is named, also if only its controller is refused', async () => {
  const observed: Observed = { ...healthy(), objects: { [daemonSets]: [lacking('kube-proxy')] } }
  const named = { ok: false, reason: expect.stringContaining('quota "few" blocks the pods of kube-proxy') }

  expect(await run(observed, /pods$/, quota).outcome).toEqual(named)
  expect(await run(observed).outcome).toMatchObject({ ok: true })
  observed.objects['/api/v1/namespaces/kube-system/events'] = [
    { reason: 'FailedCreate', involvedObject: { uid: 'kube-proxy' }, message: quota },
  ]
  expect(await run(observed).outcome).toEqual(named)
})

test('what refuses an agent is named once, with everything it blocks', async () => {
  const waiting = { 'join tokens': down, 'dead nodes': down, backups: 'the disk is full' }
  const heartbeats = { 'master-a-1': { machine: 'master-a-1', at: '', waiting } }

  const { reason } = await run({ ...healthy(), heartbeats }).outcome

  expect(reason).toContain('blocks join tokens on master-a-1, dead nodes on master-a-1 (')
  expect(reason.match(/policy\.example\.com/g)).toHaveLength(1)
})

test('a webhook that keeps the controllers from leading is named, although nothing else is missing', async () => {
  const renewed = (at: Date): Observed => {
    const lease = { metadata: { name: 'kube-scheduler' }, spec: { renewTime: at.toISOString() } }
    return {
      ...healthy(),
      objects: { '/apis/coordination.k8s.io/v1/namespaces/kube-system/leases': [lease] },
    }
  }

  expect(await run(renewed(new Date(Date.now() + 60_000)), /leases/).outcome).toMatchObject({ ok: true })
  expect((await run(renewed(new Date(0)), /leases/).outcome).reason).toContain(
    'blocks the Lease of kube-scheduler',
  )
})

test('a webhook that fails open is named if it is too slow for the controllers', async () => {
  const hook = (name: string, resource: string) => ({
    name,
    rules: [{ apiGroups: ['*'], resources: [resource] }],
  })
  const objects = {
    '/apis/coordination.k8s.io/v1/namespaces/kube-system/leases': [
      { metadata: { name: 'kube-scheduler' }, spec: { renewTime: new Date(0).toISOString() } },
    ],
    '/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations': [
      { webhooks: [hook('all', '*'), hook('pods', 'pods')] },
    ],
  }
  const context = contextOf({ ...healthy(), objects })

  const [quick, slow] = await Promise.all(
    [0, 3_600].map((ms) => nothingBlocks.run({ ...context, dryRun: () => sleep(ms) })),
  )

  expect(quick).toMatchObject({ ok: true })
  expect(slow).toEqual({
    ok: false,
    reason: expect.stringMatching(/^webhook "all" blocks the Lease of kube-scheduler/),
  })
})

test('a webhook behind an ExternalName Service gets a warning', async () => {
  const service = { namespace: 'a', name: 'hook' }
  const behind = (type: string): Observed => ({
    ...healthy(),
    objects: {
      '/api/v1/services': [{ metadata: service, spec: { type } }],
      '/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations': [
        { metadata: { name: 'outside' }, webhooks: [{ clientConfig: { service } }] },
      ],
    },
  })

  expect(await run(behind('ClusterIP')).outcome).not.toHaveProperty('note')
  expect(await run(behind('ExternalName')).outcome).toMatchObject({
    note: 'warning',
    reason: expect.stringContaining('outside'),
  })
})
