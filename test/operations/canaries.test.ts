import { expect, onTestFinished, test } from 'vitest'
import { uncordon } from '../../src/kube/drain/cordon.ts'
import { drainNode } from '../../src/kube/drain/drain.ts'
import { guardSteps } from '../../src/operations/baseline/for-plan.ts'
import { runSteps } from '../../src/operations/run-steps.ts'
import { readyNode, standInApi } from '../kube/smoke-test/stand-in-api.ts'
import { declare, testOperation } from './support.ts'

/** A Deployment without a disruption budget, whose controller and scheduler act at once. */
async function shop(placed: string[], { nodes = ['a', 'b'], ...spec } = {}) {
  const { api, world, caPem } = await standInApi()
  const { operation, remove } = testOperation()
  onTestFinished(remove)
  world.nodes = nodes.map((name) => readyNode(name))
  const cluster = {
    name: 'try',
    declaration: declare(),
    controlPlane: async () => ({ administrator: async () => ({ server: api.server, caPem }) }),
  }
  /** The nodes on which its pods crash, and those on which the scheduler finds no room for them. */
  const [crashes, full] = [new Set<string>(), new Set<string>()]
  const pods = new Map(placed.map((node, at) => [`web-${at}`, node]))
  const counts: number[] = []
  const cordoned = () =>
    world.nodes.flatMap(({ metadata, spec }) => (spec.unschedulable ? metadata.name : []))
  const works = (node) => node !== undefined && !crashes.has(node)

  function reconcile() {
    for (const path of world.objects.keys()) if (path.includes('/pods/web-')) world.objects.delete(path)
    for (const name of pods.keys()) {
      const nodeName = pods.get(name) ?? nodes.find((one) => !cordoned().includes(one) && !full.has(one))
      pods.set(name, nodeName)
      const ready = works(nodeName)
      const state = ready ? { running: {} } : { terminated: { exitCode: 7, reason: 'Error' } }
      const pod = {
        metadata: {
          name,
          namespace: 'shop',
          uid: name,
          labels: { app: 'web', 'pod-template-hash': 'x' },
          ownerReferences: [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'web-x', controller: true }],
        },
        spec: { nodeName, containers: [], ...spec },
        status: {
          conditions: [
            { type: 'Ready', status: ready ? 'True' : 'False' },
            ...(nodeName ? [] : [{ type: 'PodScheduled', status: 'False', message: 'Insufficient cpu' }]),
          ],
          containerStatuses: nodeName ? [{ name: 'app', ready, state }] : [],
        },
      }
      for (const list of ['/api/v1/pods', '/api/v1/namespaces/shop/pods'])
        world.objects.set(`${list}/${name}`, pod)
    }
    const [replicas, readyReplicas] = [pods.size, [...pods.values()].filter(works).length]
    world.objects.set('/apis/apps/v1/deployments/web', {
      metadata: {
        namespace: 'shop',
        name: 'web',
        uid: 'web',
        resourceVersion: String(counts.push(readyReplicas)),
      },
      spec: { replicas, selector: { matchLabels: { app: 'web' } } },
      status: { replicas, updatedReplicas: replicas, readyReplicas },
    })
  }
  reconcile()
  world.evict = (name) => {
    if (pods.delete(name)) pods.set(`${name}x`, undefined)
    reconcile()
  }

  /** @param batches the nodes that are drained and patched at the same time */
  async function reboot(
    batches: string[][],
    patch = (_node: string) => {},
    { action = 'reboot-host', ...change } = {},
  ) {
    const steps = batches.flatMap((batch) =>
      batch.map((node, at) => ({
        action,
        where: `node ${node}`,
        nodes: [node],
        beside: at > 0,
      })),
    )
    const { guard, drain } = guardSteps(operation, cluster, steps, { drain: {}, timeoutMs: 0, ...change })
    const patched = []
    const act = async ({ nodes: [node] }, progress) => {
      await drainNode(api, node, { ...drain, progress })
      patched.push(node)
      patch(node)
      if (await drain.admits(node)) await uncordon(api, node)
      reconcile()
    }
    const error = await runSteps(operation, steps, act, { guard }).catch((thrown) => thrown)
    reconcile()
    return { patched, error }
  }
  return { world, crashes, full, reboot, cordoned, fewest: () => Math.min(...counts) }
}

test('a harmless change moves replicas that share a node', async () => {
  const { reboot, cordoned } = await shop(['a', 'b'])

  expect(await reboot([['a'], ['b']])).toEqual({ patched: ['a', 'b'], error: undefined })
  expect(cordoned()).toEqual([])
})

test('an application that cannot run on a patched node keeps a replica on the next one', async () => {
  const { reboot, crashes, cordoned, fewest } = await shop(['a', 'b'])

  const { patched, error } = await reboot([['a'], ['b']], (node) => crashes.add(node))

  expect([patched, cordoned(), fewest()]).toEqual([['a'], ['a'], 1])
  expect(error.message).toMatch(/"Reboot node a".*web has 1 of 2 replicas ready: pod \S+ on a: .*code 7/s)
  expect(error.remedy).toMatch(/^b was not drained.* a stays cordoned.*host reboot a /)
})

test('a rerun stops too, and the way back runs', async () => {
  const { reboot, crashes, cordoned, fewest } = await shop(['a', 'b'])
  await reboot([['a'], ['b']], (node) => crashes.add(node))

  const again = await reboot([['b']], (node) => crashes.add(node))
  const back = await reboot([['a']], (node) => crashes.delete(node))

  expect([again.patched, again.error.code]).toEqual([[], 'regression'])
  expect([back, cordoned(), fewest()]).toEqual([{ patched: ['a'], error: undefined }, [], 1])
})

test('a patched node that has no room for the application any more stops the change, and its rerun', async () => {
  const { reboot, full, fewest } = await shop(['a', 'b'])

  const { patched, error } = await reboot([['a'], ['b']], (node) => full.add(node))
  const again = await reboot([['b']], (node) => full.add(node))

  expect([patched, again.patched, fewest()]).toEqual([['a'], [], 1])
  expect(error.message).toContain('Insufficient cpu')
})

test('replicas that only one node can run do not stop its reboot', async () => {
  const { reboot, full } = await shop(['b', 'b'])
  full.add('a')

  expect(await reboot([['a'], ['b']])).toEqual({ patched: ['a', 'b'], error: undefined })
})

test('nodes that are drained together move one replica between them', async () => {
  const { reboot, crashes, cordoned, fewest } = await shop(['b', 'c'], { nodes: ['a', 'b', 'c'] })

  const { patched } = await reboot([['a'], ['b', 'c']], (node) => crashes.add(node))

  expect([patched, cordoned(), fewest()]).toEqual([['a'], ['a'], 1])
})

test.each([
  ['ReadWriteOnce', ['a']],
  ['ReadWriteMany', []],
])('replicas that share a %s volume drain %j', async (mode, drained) => {
  const { world, reboot, crashes } = await shop(['a', 'a'], {
    volumes: [{ persistentVolumeClaim: { claimName: 'data' } }],
  })
  world.objects.set('/api/v1/namespaces/shop/persistentvolumeclaims/data', { spec: { accessModes: [mode] } })
  crashes.add('b')

  expect((await reboot([['a']], () => crashes.clear())).patched).toEqual(drained)
})

test('a repair does not wait for a canary', async () => {
  const { reboot, crashes } = await shop(['a', 'a'])
  crashes.add('b')

  expect((await reboot([['a']], undefined, { isRepair: true })).patched).toEqual(['a'])
})

test('an error of the API only delays the canary', async () => {
  const { world, reboot, crashes, fewest, cordoned } = await shop(['a', 'a'])
  crashes.add('b')
  let refusals = 1
  world.refuse = (request) =>
    request === 'GET /api/v1/pods' && cordoned().length > 0 && refusals-- > 0 ? [403, 'not yet'] : undefined

  expect([(await reboot([['a']])).error.code, fewest()]).toEqual(['regression', 1])
})

test('a refused eviction is retried, unless a budget refuses it', async () => {
  const { world, reboot, crashes, fewest } = await shop(['a', 'a'])
  crashes.add('b')
  let refusals = 1
  world.refuse = (request) =>
    request.endsWith('/eviction') && refusals-- > 0 ? [500, 'webhook timed out'] : undefined

  expect([(await reboot([['a']])).error.code, fewest()]).toEqual(['regression', 1])
})

test('a host is not removed while it has the only place for an application', async () => {
  const { reboot, full, fewest, cordoned } = await shop(['b', 'b'])
  full.add('a')

  const { patched, error } = await reboot([['b']], undefined, { action: 'remove-host' })

  expect([patched, error.code, fewest(), cordoned()]).toEqual([[], 'regression', 1, []])
})

test('replicas that have to follow another pod do not stop the change', async () => {
  const affinity = {
    podAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: 'host' }] },
  }
  const { reboot, full } = await shop(['a', 'a'], { affinity })

  expect(await reboot([['a'], ['b']], (node) => node === 'a' && full.add(node))).toEqual({
    patched: ['a', 'b'],
    error: undefined,
  })
})

test("another workload's pod that matches the selector is no replica", async () => {
  const { world, reboot, crashes, fewest } = await shop(['a', 'a'])
  crashes.add('b')
  world.objects.set('/api/v1/namespaces/shop/pods/worker', {
    metadata: { name: 'worker', labels: { app: 'web' }, ownerReferences: [{ kind: 'Job', name: 'worker' }] },
    spec: { nodeName: 'b', containers: [] },
    status: { conditions: [{ type: 'Ready', status: 'True' }] },
  })

  expect([(await reboot([['a']])).error.code, fewest()]).toEqual(['regression', 1])
})
