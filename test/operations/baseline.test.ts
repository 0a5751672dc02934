import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest'
import { cordon, uncordon } from '../../src/kube/drain/cordon.ts'
import { longTimeouts, shortTimeouts } from '../../src/kube/smoke-test/smoke-test.ts'
import { guardSteps } from '../../src/operations/baseline/for-plan.ts'
import { runSteps } from '../../src/operations/run-steps.ts'
import { podWith, readyNode, standInApi } from '../kube/smoke-test/stand-in-api.ts'
import { declare, testOperation } from './support.ts'

const timeouts = [shortTimeouts, longTimeouts]
const usual = structuredClone(timeouts)
// The stand-in answers at once, so its first answer is final.
beforeEach(() => {
  for (const one of timeouts) Object.assign(one, { startMs: 200, connectMs: 200 })
})
afterEach(() => {
  for (const [at, one] of timeouts.entries()) Object.assign(one, usual[at])
})

const baselinePath = '/api/v1/namespaces/kube-system/configmaps/holdfast-baseline'

/** Three nodes, and a Deployment with a pod on each of the first two. */
async function shop() {
  const { api, world, caPem } = await standInApi()
  const { operation, events, remove } = testOperation()
  onTestFinished(remove)
  const cluster = {
    name: 'try',
    declaration: declare(),
    controlPlane: async () => ({ administrator: async () => ({ server: api.server, caPem }) }),
  }
  let version = 0
  function deploy({ name = 'web', ready = ['a', 'b'], failing = [], revision = '1', annotations = {} } = {}) {
    const replicas = ready.length + failing.length
    world.objects.set(`/apis/apps/v1/deployments/${name}`, {
      metadata: {
        namespace: 'shop',
        name,
        uid: name,
        resourceVersion: String(++version),
        annotations: { 'deployment.kubernetes.io/revision': revision, ...annotations },
      },
      spec: { replicas, selector: { matchLabels: { app: name } } },
      status: { replicas, updatedReplicas: replicas, readyReplicas: ready.length },
    })
    for (const [at, nodeName] of [...ready, ...failing].entries()) {
      const isReady = at < ready.length
      const state = isReady ? { running: {} } : { terminated: { exitCode: 7, reason: 'Error' } }
      world.objects.set(`/api/v1/namespaces/shop/pods/${name}-${at}`, {
        metadata: { name: `${name}-${at}`, labels: { app: name } },
        spec: { nodeName, containers: [] },
        status: {
          conditions: [{ type: 'Ready', status: isReady ? 'True' : 'False' }],
          containerStatuses: [{ name: 'app', ready: isReady, state }],
        },
      })
    }
  }
  deploy()

  /** Drains, patches and uncordons each node. @returns the nodes that were patched, and the error */
  async function reboot(nodes: string[], patch = (_node: string) => {}, { comparison = {}, ...change } = {}) {
    const steps = nodes.map((node) => ({ action: 'reboot-host', where: `node ${node}`, nodes: [node] }))
    const own = { ...operation, comparison }
    const { guard, drain } = guardSteps(own, cluster, steps, { drain: {}, timeoutMs: 0, ...change })
    const patched = []
    const act = async ({ nodes: [node] }) => {
      await cordon(api, await api.get(`/api/v1/nodes/${node}`))
      patched.push(node)
      patch(node)
      if ((await drain.admits?.(node)) ?? true) await uncordon(api, node)
    }
    const error = await runSteps(own, steps, act, { guard }).catch((thrown) => thrown)
    return { patched, error }
  }
  return {
    world,
    deploy,
    reboot,
    cordoned: () => world.nodes.flatMap(({ metadata, spec }) => (spec.unschedulable ? metadata.name : [])),
    warnings: () => events.flatMap(({ type, message }) => (type === 'warning' ? message : [])),
  }
}

test('a harmless change tests each node while it is cordoned, and leaves nothing behind', async () => {
  const { world, reboot, cordoned, warnings } = await shop()
  const tested = []
  world.admit = ({ spec }) => cordoned().includes(spec.nodeName) && tested.push(spec.nodeName)

  expect(await reboot(['a', 'b'])).toEqual({ patched: ['a', 'b'], error: undefined })

  expect([...new Set(tested)]).toEqual(['a', 'b'])
  expect([cordoned(), warnings(), world.namespaces()]).toEqual([[], [], []])
  expect(world.objects.has(baselinePath)).toBe(false)
})

test.each([
  ['dns', 'do not resolve names'],
  ['service', 'do not reach Services'],
  ['network', 'do not reach other nodes'],
])('a patch that breaks %s stops at the first node, which stays cordoned', async (broken, symptom) => {
  const { world, reboot, cordoned } = await shop()

  const { patched, error } = await reboot(['a', 'b'], (node) => {
    world.errorOf = (step, where) => (step === broken && where === node ? 'timed out' : undefined)
  })

  expect([patched, cordoned()]).toEqual([['a'], ['a']])
  expect(error).toMatchObject({ code: 'regression', exitCode: 3 })
  expect(error.message).toMatch(new RegExp(`"Reboot node a"[^]*Pods on a ${symptom}.*timed out`))
  expect(error.remedy).toContain('host reboot a')
})

test('a rerun does not take the damage for normal, and uncordons the node once it is fixed', async () => {
  const { world, reboot, cordoned } = await shop()
  await reboot(['a', 'b'], () => {
    world.statusOf = ({ spec }) => (spec.nodeName === 'a' ? podWith({ waiting: {} }) : undefined)
  })

  const again = await reboot(['b'])
  world.statusOf = () => undefined
  const fixed = await reboot(['b'])

  expect(again).toMatchObject({
    patched: [],
    error: { message: expect.stringContaining('on a do not start') },
  })
  expect(fixed).toEqual({ patched: ['b'], error: undefined })
  expect(cordoned()).toEqual([])
})

test('an application that fails only on the changed node is named with its cause', async () => {
  const { deploy, reboot, cordoned } = await shop()

  const { patched, error } = await reboot(['a', 'b'], () => deploy({ ready: ['b'], failing: ['a'] }))

  expect([patched, cordoned()]).toEqual([['a'], ['a']])
  expect(error.message).toMatch(/shop\/Deployment\/web has 1 of 2 replicas ready: pod web-1 on a: .*code 7/)
  expect(error.remedy).toContain('--accept-outage shop/Deployment/web')
})

test('the way back runs despite the regression, and ends the change', async () => {
  const { world, deploy, reboot, cordoned } = await shop()
  await reboot(['a', 'b'], () => deploy({ ready: ['b'], failing: ['a'] }))

  expect(await reboot(['a'], () => deploy())).toEqual({ patched: ['a'], error: undefined })

  expect([cordoned(), world.objects.has(baselinePath)]).toEqual([[], false])
})

test('the way back may take every node that the change has taken, but only while something is broken', async () => {
  const { deploy, reboot } = await shop()
  const breakOn = (last: string) => (node: string) =>
    node === last && deploy({ ready: ['a'], failing: ['c'] })
  await reboot(['a', 'b', 'c'], breakOn('c'))

  const back = await reboot(['a', 'b', 'c'])
  deploy()
  const onward = await reboot(['a', 'b'], breakOn('a'))

  expect([back.patched, onward.patched]).toEqual([['a', 'b', 'c'], ['a']])
})

test('restarting a broken application does not let the rerun go on', async () => {
  const { deploy, reboot } = await shop()
  await reboot(['a', 'b'], () => deploy({ ready: ['b'], failing: ['a'] }))
  deploy({ revision: '2', ready: ['b'], failing: ['a'] })

  expect(await reboot(['b'])).toMatchObject({ patched: [], error: { code: 'regression' } })
})

test.each([
  [{ instances: 2 }, 'regression'],
  [{ instances: 0 }, undefined],
  [undefined, undefined],
])("an operator's pods are gone, and its resource has the spec %j: %s", async (spec, code) => {
  const { world, reboot } = await shop()
  const owner = {
    apiVersion: 'db.example.com/v1',
    kind: 'Database',
    name: 'orders',
    uid: 'u',
    controller: true,
  }
  const ownerPath = '/apis/db.example.com/v1/namespaces/shop/databases/main'
  world.objects.set('/apis/db.example.com/v1', {
    resources: [{ kind: 'Database', name: 'databases', namespaced: true }],
  })
  world.objects.set('/api/v1/pods/main-1', {
    metadata: { namespace: 'shop', ownerReferences: [{ ...owner, name: 'main' }] },
    spec: { restartPolicy: 'Always', containers: [] },
    status: { conditions: [{ type: 'Ready', status: 'True' }] },
  })

  const { error } = await reboot(['a'], () => {
    world.objects.delete('/api/v1/pods/main-1')
    if (spec) world.objects.set(ownerPath, { metadata: { uid: 'u' }, spec })
  })

  expect(error?.code).toBe(code)
})

test('the last node that takes pods is not cordoned again', async () => {
  const { world, deploy, reboot, cordoned } = await shop()
  for (const { spec } of world.nodes.slice(1)) spec.taints = [{ key: 'master', effect: 'NoSchedule' }]

  const { error } = await reboot(['a'], () => deploy({ ready: ['a'], failing: ['a'] }))

  expect([error?.code, cordoned()]).toEqual(['regression', []])
})

test('a node whose network was broken before does not fail its peer', async () => {
  const { world, reboot } = await shop()
  const isCutOff = (node: string) => node === 'a'
  world.errorOf = (step, node) => (step === 'network' && isCutOff(node) ? 'timed out' : undefined)

  const { error } = await reboot(['a'], () => {
    world.errorOf = (step) => (step === 'network' ? 'timed out' : undefined)
  })

  expect(error).toBeUndefined()
})

test('a node that has just died is no part of the baseline', async () => {
  const { world, deploy, reboot } = await shop()
  for (const [name, time] of [
    ['a', '00:00'],
    ['b', '00:30'],
  ])
    world.objects.set(`/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/${name}`, {
      metadata: { name, managedFields: [{ time: `2020-01-01T00:${time}Z` }] },
    })
  world.objects.set('/api/v1/pods/web-0', {
    metadata: {
      namespace: 'shop',
      ownerReferences: [{ apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' }],
    },
    spec: { nodeName: 'a' },
    status: { conditions: [{ type: 'Ready', status: 'True' }] },
  })

  expect((await reboot(['c'], () => deploy({ ready: ['b'], failing: ['a'] }))).error).toBeUndefined()
})

test('a revert neither stops nor leaves its nodes cordoned, but reports at the end', async () => {
  const { world, reboot, cordoned } = await shop()
  const breakServices = () => {
    world.errorOf = (step) => (step === 'service' ? 'refused' : undefined)
  }

  const { patched, error } = await reboot(['a', 'b', 'c'], breakServices, { isRepair: true })

  expect([patched, error?.code]).toEqual([['a', 'b', 'c'], 'regression'])
  expect(cordoned().length).toBeLessThan(3)
})

test('a changed node is cordoned if the pods of the next drain fail on it', async () => {
  const { deploy, reboot, cordoned } = await shop()

  await reboot(['c', 'a'], (node) => node === 'a' && deploy({ ready: ['b'], failing: ['c'] }))

  expect(cordoned()).toEqual(['c'])
})

test('a regression in the last step fails the command, and the next one too', async () => {
  const { deploy, reboot } = await shop()

  const first = await reboot(['a'], () => deploy({ ready: ['b'], failing: ['a'] }))
  const withoutSteps = await reboot([])

  expect([first.error?.code, withoutSteps.error?.code]).toEqual(['regression', 'regression'])
})

test.each([[{ acceptedOutages: ['shop/deployment/web'] }], [{ resetsBaseline: true }]])(
  'the user can go on with %j',
  async (comparison) => {
    const { deploy, reboot } = await shop()
    await reboot(['a', 'b'], () => deploy({ ready: ['b'], failing: ['a'] }))

    expect(await reboot(['b'], undefined, { comparison })).toEqual({ patched: ['b'], error: undefined })
  },
)

test('a repair runs to its end, and then reports', async () => {
  const { deploy, reboot } = await shop()

  const { patched, error } = await reboot(['b', 'c'], () => deploy({ ready: [], failing: ['a', 'a'] }), {
    broken: ['b', 'c'],
  })

  expect(patched).toEqual(['b', 'c'])
  expect(error.message).toContain('The change is complete, but')
})

test('what was broken before, or accepts an outage, stops nothing', async () => {
  const { world, deploy, reboot } = await shop()
  const annotations = { 'holdfast.dev/accept-outage': 'any' }
  deploy({ name: 'broken', ready: [], failing: ['a'] })
  deploy({ name: 'scratch', annotations })
  world.errorOf = (step, node) => (step === 'dns' && node === 'a' ? 'refused' : undefined)

  const done = await reboot(['a', 'b'], () =>
    deploy({ name: 'scratch', annotations, ready: [], failing: ['a', 'b'] }),
  )

  expect(done).toEqual({ patched: ['a', 'b'], error: undefined })
})

test('a workload that fails while another is awaited stops the change', async () => {
  const { world, deploy, reboot } = await shop()
  deploy({ name: 'slow', ready: ['a'] })
  let lists = 0

  const { error } = await reboot(
    ['a'],
    () => {
      deploy({ name: 'slow', ready: [], failing: ['a'] })
      world.refuse = (request) => {
        if (request !== 'GET /apis/apps/v1/deployments' || ++lists !== 2) return undefined
        deploy({ name: 'slow', ready: ['a'] })
        deploy({ ready: ['b'], failing: ['a'] })
      }
    },
    { timeoutMs: 1_000 },
  )

  expect(error?.message).toContain('shop/Deployment/web has 1 of 2')
})

test('a DaemonSet that has no node left is named', async () => {
  const { world, reboot, warnings } = await shop()
  const place = (count: number) =>
    world.objects.set('/apis/apps/v1/daemonsets/gpu', {
      metadata: { namespace: 'shop', name: 'gpu', uid: 'gpu' },
      status: { desiredNumberScheduled: count, numberReady: count, updatedNumberScheduled: count },
    })
  place(1)

  expect((await reboot(['a'], () => place(0))).error).toBeUndefined()
  expect(warnings()).toEqual(['Not compared, because no node matches it any more: shop/DaemonSet/gpu'])
})

test.each([
  ['rook-ceph-osd', 'has left', undefined],
  ['rook-ceph-mon', 'has left', undefined],
  ['rook-ceph-crashcollector', 'has left', undefined],
  ['rook-ceph-osd', 'is still there', 'regression'],
  ['database', 'has left', 'regression'],
])('a stopped %s whose only node %s', async (app, fate, code) => {
  const { world, reboot, warnings } = await shop()
  const pin = { 'kubernetes.io/hostname': 'c.example.com' }
  world.nodes[2].metadata.labels = pin
  const place = (readyReplicas: number) =>
    world.objects.set('/apis/apps/v1/deployments/pinned', {
      metadata: { namespace: 'shop', name: 'pinned', uid: 'pinned', labels: { app } },
      spec: { replicas: 1, template: { spec: { nodeSelector: pin } } },
      status: { replicas: 1, updatedReplicas: 1, readyReplicas },
    })
  place(1)

  const { error } = await reboot(['a'], () => {
    place(0)
    if (fate === 'has left') world.nodes.pop()
  })

  expect(error?.code).toBe(code)
  expect(warnings().filter((text) => text.includes('shop/Deployment/pinned'))).toHaveLength(code ? 0 : 1)
})

test('a pod that has just started, and crashes by itself, stops nothing', async () => {
  const { world, deploy, reboot } = await shop()
  deploy({ name: 'new', ready: ['c'] })
  const pod = world.objects.get('/api/v1/namespaces/shop/pods/new-0')
  const [container] = pod.status.containerStatuses
  const ownerReferences = [{ apiVersion: 'apps/v1', kind: 'Deployment', name: 'new', controller: true }]
  Object.assign(pod.metadata, {
    namespace: 'shop',
    ownerReferences,
    labels: { app: 'new', 'pod-template-hash': 'x' },
  })
  pod.spec.restartPolicy = 'Always'
  container.state.running.startedAt = new Date(Date.now() - 7_000).toISOString()
  world.objects.set('/api/v1/pods/new-0', pod)
  let lists = 0
  // It crashes once the first survey has seen it.
  world.refuse = (request) => {
    if (request !== 'GET /api/v1/pods' || ++lists !== 3) return undefined
    deploy({ name: 'new', ready: ['c'] })
    const lastState = { terminated: { exitCode: 1, finishedAt: new Date().toISOString() } }
    Object.assign(container, {
      restartCount: 1,
      lastState,
      state: { running: { startedAt: new Date().toISOString() } },
    })
    world.objects.set('/api/v1/namespaces/shop/pods/new-0', pod)
  }

  expect(await reboot(['a', 'b'])).toEqual({ patched: ['a', 'b'], error: undefined })
})

test("someone else's failed deployment or deletion is named, and stops nothing", async () => {
  const { world, deploy, reboot, warnings } = await shop()
  deploy({ name: 'old' })

  const done = await reboot(['a', 'b'], () => {
    deploy({ revision: '2', ready: [], failing: ['a', 'b'] })
    world.objects.delete('/apis/apps/v1/deployments/old')
  })

  expect(done.error).toBeUndefined()
  expect(warnings()).toEqual([
    expect.stringMatching(/redeployed.*shop\/Deployment\/web/),
    expect.stringMatching(/deleted.*shop\/Deployment\/old/),
  ])
})

test("once someone else's deployment has succeeded, it is compared again", async () => {
  const { deploy, reboot } = await shop()

  const { error } = await reboot(['a', 'b'], (node) =>
    deploy({ revision: '2', ...(node === 'b' && { ready: ['a'], failing: ['b'] }) }),
  )

  expect(error?.code).toBe('regression')
})

test('a webhook whose only pod waits for the cordoned node does not keep it cordoned', async () => {
  const { world, reboot, cordoned } = await shop()
  world.refuse = (request) =>
    /^POST .*pods$/.test(request) && cordoned().length > 0
      ? [500, 'failed calling webhook "w": refused']
      : undefined

  expect(await reboot(['a', 'b'])).toEqual({ patched: ['a', 'b'], error: undefined })
})

test('a webhook that stays unreachable stops the change', async () => {
  const { world, reboot } = await shop()

  const { patched, error } = await reboot(['a', 'b'], () => {
    world.refuse = (request) =>
      /^POST .*pods$/.test(request) ? [500, 'failed calling webhook "w": refused'] : undefined
  })

  expect(patched).toEqual(['a'])
  expect(error.message).toContain('webhook "w"')
})

test('a fault of the whole cluster cordons only the node that changed last', async () => {
  const { world, reboot, cordoned } = await shop()

  await reboot(['a', 'b', 'c'], (node) => {
    if (node === 'b') world.errorOf = (step) => (step === 'service' ? 'refused' : undefined)
  })

  expect(cordoned()).toEqual(['b'])
})

test('a node that joins during the change is tested, and cordoned if it fails', async () => {
  const { world, reboot, cordoned } = await shop()

  const { error } = await reboot(['a'], () => {
    world.nodes.push(readyNode('new'))
    world.errorOf = (step, node) => (step === 'dns' && node === 'new' ? 'refused' : undefined)
  })

  expect(error.message).toContain('Pods on new do not resolve names')
  expect(cordoned()).toEqual(['new'])
})

test('a policy that forbids test pods is named, and workloads are still compared', async () => {
  const { world, deploy, reboot, warnings } = await shop()
  world.refuse = (request) =>
    /^POST .*pods$/.test(request) ? [403, 'exceeded quota: none, requested: 1'] : undefined

  const { error } = await reboot(['a', 'b'], () => deploy({ ready: ['b'], failing: ['a'] }))

  expect(warnings()).toEqual([expect.stringContaining('exceeded quota: none')])
  expect(error?.code).toBe('regression')
})

test('workloads that cannot be listed at the end are not taken for deleted', async () => {
  const { world, reboot } = await shop()

  const { error } = await reboot(['a'], () => {
    world.refuse = (request) => (request.endsWith('/deployments') ? [500, 'etcd is slow'] : undefined)
  })

  expect(error).toMatchObject({
    code: 'cluster-incomplete',
    message: expect.stringContaining('etcd is slow'),
  })
})

test('a corrupt baseline stops a change before its first step, until it is reset', async () => {
  const { world, reboot } = await shop()
  world.objects.set(baselinePath, { metadata: {}, binaryData: { 'baseline.json.gz': 'AAAA' } })

  expect(await reboot(['a'])).toMatchObject({ patched: [], error: { code: 'record-broken' } })
  expect((await reboot(['a'], undefined, { comparison: { resetsBaseline: true } })).error).toBeUndefined()
})

test('--cloudonly compares nothing, and says so', async () => {
  const { world, reboot, warnings } = await shop()

  await reboot(['a'], undefined, { drain: { cloudOnly: true } })

  expect([world.created, warnings()]).toEqual([[], [expect.stringContaining('--cloudonly')]])
})
