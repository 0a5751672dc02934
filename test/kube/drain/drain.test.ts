import { beforeEach, describe, expect, test } from 'vitest'
import { KubeApiError } from '../../../src/kube/api/api.ts'
import { isCordonedByHoldfast, uncordon } from '../../../src/kube/drain/cordon.ts'
import { type DrainOptions, drainNode } from '../../../src/kube/drain/drain.ts'
import { drainedCluster } from './drained-cluster.ts'

let cluster: ReturnType<typeof drainedCluster>
beforeEach(() => {
  cluster = drainedCluster()
})

const drain = (options: Partial<DrainOptions> = {}) =>
  drainNode(cluster.api, 'old', { ...cluster.options, ...options })
const old = () => cluster.nodes[0] ?? {}
const taintTheOther = () =>
  Object.assign(cluster.nodes[1] ?? {}, { spec: { taints: [{ key: 'master', effect: 'NoSchedule' }] } })

function protect(app: string, budget = app): void {
  if (budget === app) cluster.add(`${app}-0`, { metadata: { labels: { app } } })
  const status = { currentHealthy: 1, desiredHealthy: 1 }
  cluster.budgets.push({ metadata: { name: budget }, spec: { selector: { matchLabels: { app } } }, status })
}

function refuse(what: RegExp, message: string): void {
  cluster.beforeRequest = (path) => {
    if (what.test(path)) throw new KubeApiError(500, 'InternalError', message)
  }
}

describe('a drain ends', () => {
  test('and leaves static pods, those of DaemonSets and finished ones', async () => {
    cluster.add('web')
    cluster.add('static', { metadata: { annotations: { 'kubernetes.io/config.mirror': 'x' } } })
    cluster.add('daemon', { metadata: { ownerReferences: [{ kind: 'DaemonSet' }] } })
    cluster.add('job', { status: { phase: 'Succeeded' } })

    await drain()

    expect(cluster.evicted).toEqual(['web'])
    expect(isCordonedByHoldfast(old())).toBe(true)
  })

  test('with a pod that comes back under the same name', async () => {
    cluster.add('db-0')
    cluster.onEviction = (pod) => {
      cluster.remove(pod)
      cluster.add('db-0')
    }

    await drain()

    expect(cluster.evicted).toEqual(['db-0'])
  })

  test('with a pod that tolerates the cordon, and so is replaced on the same node', async () => {
    const spec = { tolerations: [{ operator: 'Exists' }] }
    cluster.add('typha-0', { spec })
    cluster.onEviction = (pod) => {
      cluster.remove(pod)
      cluster.add(`typha-${cluster.evicted.length + 1}`, { spec })
    }

    await drain()

    expect(cluster.evicted).toEqual(['typha-0'])
  })

  test('as soon as a pod with a finalizer has stopped', async () => {
    const pod = cluster.add('web')
    cluster.onEviction = () => {}
    cluster.onSleep = () => Object.assign(pod, { status: { phase: 'Failed' } })

    await drain()

    expect(cluster.nowMs).toBe(500)
  })

  test('half a minute after the grace period of a pod that is stuck', async () => {
    cluster.add('web', { spec: { terminationGracePeriodSeconds: 120 } })
    cluster.onEviction = () => {}

    await drain()

    expect(cluster.nowMs).toBe(150_000)
  })

  test('immediately if the kubelet is down, whatever budgets say', async () => {
    cluster.add('web')
    protect('db')
    cluster.onEviction = () => {}
    cluster.setReady('Unknown')

    await drain({ isBroken: true })

    expect([cluster.nowMs, cluster.evicted]).toEqual([0, ['web']])
  })

  test('if the kubelet is dead and took a webhook with it', async () => {
    for (let index = 0; index < 50; index++) cluster.add(`web-${index}`)
    cluster.setReady('Unknown')
    refuse(/eviction/, 'failed calling webhook')

    await drain({ isBroken: true })

    expect(cluster.podsRead).toBeLessThan(60)
  })

  test('if the node stays not ready, but not if that lasts a moment', async () => {
    protect('db')
    cluster.onSleep = () =>
      cluster.setReady(cluster.nowMs < 10_000 || cluster.nowMs > 60_000 ? 'Unknown' : 'True')

    await drain()

    expect(cluster.nowMs).toBe(122_000)
  })

  test('if there is no node', async () => {
    cluster.add('web')
    cluster.nodes.shift()

    await drain()

    expect(cluster.evicted).toEqual([])
  })

  test('after its first request reached an apiserver that was just removed', async () => {
    cluster.add('web')
    refuse(/./, 'no answer')
    cluster.onSleep = () => refuse(/^$/, '')

    await drain()

    expect(cluster.evicted).toEqual(['web'])
  })

  test('without reading all pods in every round', async () => {
    for (let index = 0; index < 110; index++) cluster.add(`large-${index}`)
    cluster.onEviction = () => {}
    cluster.onSleep = () => {
      if (cluster.nowMs >= 10_000) cluster.pods = []
    }

    await drain()

    expect(cluster.evicted).toHaveLength(110)
    expect(cluster.podsRead).toBe(110 + 20)
  })
})

describe('a drain that cannot end', () => {
  test('names the budget, and gives up after 15 minutes', async () => {
    protect('db')

    await expect(drain()).rejects.toMatchObject({
      code: 'drain-not-finished',
      message: expect.stringMatching(/PodDisruptionBudget shop\/db protects shop\/db-0: .* has 1$/),
    })

    expect([cluster.nowMs, cluster.evicted]).toEqual([15 * 60_000, []])
  })

  test('says if no other node takes the pods, or if budgets overlap', async () => {
    protect('db')
    taintTheOther()
    await expect(drain({ timeoutMs: 1 })).rejects.toThrow('no other node can run its pods')

    protect('db', 'all')
    await expect(drain({ timeoutMs: 1 })).rejects.toThrow('(shop/db, shop/all)')
  })

  test.each([/eviction/, /nodes\/old/])('passes on why %s is refused', async (what) => {
    cluster.add('web')
    refuse(what, 'admission webhook "policy.example.com" denied the request')

    await expect(drain({ timeoutMs: 1 })).rejects.toThrow('policy.example.com')
  })

  test('stops at Ctrl-C', async () => {
    protect('db')
    const stop = new AbortController()
    cluster.onSleep = () => stop.abort()

    await expect(drain({ stop: stop.signal })).rejects.toMatchObject({ code: 'interrupted', exitCode: 130 })

    expect(cluster.nowMs).toBe(2_000)
  })
})

describe('pods that serve a webhook', () => {
  function register(resource: string, more: object = {}): void {
    const rules = [{ apiGroups: [''], operations: ['CREATE'], resources: [resource] }]
    const clientConfig = { service: { namespace: 'shop', name: 'hook' } }
    cluster.webhooks.push({ name: 'policy.example.com', rules, clientConfig, ...more })
  }

  test('go last, and the last of them only after another one is ready', async () => {
    register('pods')
    for (const name of ['hook-a', 'hook-b', 'web']) cluster.add(name)
    let early: string[] = []
    cluster.onSleep = () => {
      if (cluster.nowMs !== 90_000) return
      early = [...cluster.evicted]
      cluster.add('hook-c', { spec: { nodeName: 'new' } })
    }

    await drain()

    expect(early).toEqual(['web', 'hook-a'])
    expect(cluster.evicted).toEqual(['web', 'hook-a', 'hook-b'])
  })

  test('wait only a minute for each other if the webhook can recover automatically', async () => {
    register('secrets')
    for (const name of ['hook-a', 'hook-b']) cluster.add(name)

    await drain()

    expect(cluster.nowMs).toBeGreaterThanOrEqual(60_000)
    expect(cluster.evicted).toEqual(['hook-a', 'hook-b'])
  })

  test('keep all pods of the last worker there if no node could join afterwards', async () => {
    register('nodes')
    for (const name of ['hook-a', 'hook-b', 'web']) cluster.add(name)
    taintTheOther()

    await expect(drain()).rejects.toThrow(/webhook policy.example.com.*no node can join/)

    expect([cluster.nowMs, cluster.evicted]).toEqual([60_000, []])
  })

  test('move to a master if they tolerate its taint', async () => {
    register('nodes')
    cluster.add('hook-a', { spec: { tolerations: [{ key: 'master', operator: 'Exists' }] } })
    taintTheOther()

    await drain()

    expect(cluster.evicted).toEqual(['hook-a'])
  })

  test('stay if the only one would have to admit its own replacement', async () => {
    register('pods')
    cluster.add('hook-a')

    await expect(drain()).rejects.toThrow('its own replacement')
  })

  test.each([{ failurePolicy: 'Ignore' }, { namespaceSelector: { matchLabels: { checked: 'yes' } } }])(
    'go if the webhook has %o',
    async (more) => {
      register('pods', more)
      cluster.add('hook-a')

      await drain()

      expect(cluster.evicted).toEqual(['hook-a'])
    },
  )
})

describe('a cordon', () => {
  test('of Holdfast is lifted', async () => {
    await drain()

    await uncordon(cluster.api, 'old')

    expect(old().spec.unschedulable).toBeFalsy()
  })

  test('that the user made before the drain stays', async () => {
    old().spec.unschedulable = true
    await drain()

    await uncordon(cluster.api, 'old')

    expect(old().spec.unschedulable).toBe(true)
  })

  test('that the user made after lifting ours stays, although the mark is still there', async () => {
    await drain()
    old().metadata.managedFields[0].manager = 'kubectl'

    await uncordon(cluster.api, 'old')

    expect(old().spec.unschedulable).toBe(true)
  })
})
