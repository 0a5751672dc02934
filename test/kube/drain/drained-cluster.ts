import { KubeApiError } from '../../../src/kube/api/api.ts'
import type { DrainOptions } from '../../../src/kube/drain/drain.ts'
import type { DrainApi } from '../../../src/kube/drain/pods.ts'

// biome-ignore lint/suspicious/noExplicitAny: objects of Kubernetes, which each test shapes itself
type Json = Record<string, any>

/** The part of an apiserver that a drain uses, with a clock that only moves while the drain sleeps. */
export function drainedCluster() {
  const nodes: Json[] = ['old', 'new'].map((name) => ({
    metadata: { name },
    spec: {},
    status: { conditions: [{ type: 'Ready', status: 'True' }] },
  }))
  const cluster = {
    nowMs: 0,
    nodes,
    pods: [] as Json[],
    budgets: [] as Json[],
    webhooks: [] as Json[],
    evicted: [] as string[],
    /** How many pods the drain has read. */
    podsRead: 0,
    said: [] as string[],
    /** May throw. */
    beforeRequest: (_path: string): void => {},
    /** What the kubelet and the controllers do about an eviction. */
    onEviction: (pod: Json): void => cluster.remove(pod),
    onSleep: (): void => {},
    remove(pod: Json): void {
      cluster.pods = cluster.pods.filter((other) => other !== pod)
    },
    add(name: string, { metadata, spec, ...rest }: Json = {}): Json {
      const pod = {
        metadata: { name, namespace: 'shop', uid: `${name}-${cluster.evicted.length}`, ...metadata },
        spec: { nodeName: 'old', terminationGracePeriodSeconds: 10, ...spec },
        ...rest,
      }
      cluster.pods.push(pod)
      return pod
    },
    setReady(status: string): void {
      Object.assign(nodes[0] ?? {}, { status: { conditions: [{ type: 'Ready', status }] } })
    },
  }
  const podAt = (path: string) => cluster.pods.find(({ metadata }) => metadata.name === path.split('/')[6])

  function list(path: string): { items: Json[]; next?: string } {
    const { pathname, searchParams } = new URL(path, 'https://api')
    if (pathname.endsWith('/nodes')) return { items: nodes }
    if (pathname.endsWith('/poddisruptionbudgets')) return { items: cluster.budgets }
    if (pathname.includes('/validating')) return { items: [{ webhooks: cluster.webhooks }] }
    if (pathname.includes('/mutating')) return { items: [] }
    if (pathname.endsWith('/endpointslices')) {
      const served = cluster.pods.filter(({ metadata }) => metadata.name.startsWith('hook'))
      const endpoints = served.map(({ metadata, spec }) => ({ targetRef: metadata, nodeName: spec.nodeName }))
      return { items: [{ endpoints }] }
    }
    const all = cluster.pods.filter(({ spec }) => spec.nodeName === 'old')
    const from = Number(searchParams.get('continue') ?? 0)
    const to = from + Number(searchParams.get('limit') ?? all.length)
    cluster.podsRead += all.slice(from, to).length
    return { items: all.slice(from, to), ...(to < all.length ? { next: String(to) } : {}) }
  }

  function get(path: string): Json | undefined {
    if (path.includes('/nodes/')) return nodes.find(({ metadata }) => path.endsWith(`/${metadata.name}`))
    if (!path.includes('/pods/')) return { metadata: { labels: {} } }
    cluster.podsRead += Number(podAt(path) !== undefined)
    return podAt(path)
  }

  function evict(path: string, { deleteOptions }: Json): void {
    const pod = podAt(path)
    if (!pod) throw new KubeApiError(404, 'NotFound', 'not found')
    if (cluster.budgets.some(({ spec }) => spec.selector.matchLabels.app === pod.metadata.labels?.app))
      throw new KubeApiError(429, 'TooManyRequests', "it would violate the pod's disruption budget.")
    if (deleteOptions.preconditions.uid !== pod.metadata.uid) throw new KubeApiError(409, 'Conflict', 'UID')
    cluster.evicted.push(pod.metadata.name)
    cluster.onEviction(pod)
  }

  function patch(path: string, { metadata, spec }: Json, { fieldManager }: Json): void {
    const node = get(path) ?? {}
    const managedFields = [{ manager: fieldManager, fieldsV1: { 'f:spec': { 'f:unschedulable': {} } } }]
    Object.assign(node.metadata, { annotations: metadata.annotations, managedFields })
    Object.assign(node.spec, spec)
  }

  const served =
    (answer: (path: string, body: Json, options: Json) => unknown) =>
    async (path: string, body: Json = {}, options: Json = {}) => {
      cluster.beforeRequest(path)
      return structuredClone(answer(path, body, options))
    }
  const api = { list: served(list), tryGet: served(get), create: served(evict), patch: served(patch) }
  const options: DrainOptions = {
    progress: (detail) => cluster.said.push(detail),
    clock: {
      nowMs: () => cluster.nowMs,
      async sleep(ms) {
        cluster.nowMs += ms
        cluster.onSleep()
      },
    },
  }
  return Object.assign(cluster, { api: api as unknown as DrainApi, options })
}
