import { setTimeout as sleep } from 'node:timers/promises'
import { HoldfastError, messageOf } from '../common/errors.ts'
import { isKubeReason, type KubeApi, KubeApiError, type KubeObject } from './api.ts'

interface Node extends KubeObject {
  spec?: { unschedulable?: boolean }
  status?: { conditions?: { type: string; status: string }[] }
}

interface Pod extends KubeObject {
  metadata?: KubeObject['metadata'] & { ownerReferences?: { kind: string }[] }
  status?: { phase?: string }
}

const pollMs = 500
const mirror = 'kubernetes.io/config.mirror'

/**
 * Evicts all pods from a node, as `kubectl drain` does. Pods of DaemonSets and static pods stay, and
 * PodDisruptionBudgets are respected. Does nothing if no other node can take the pods.
 * @throws HoldfastError `drain-not-finished`, with what it was waiting for
 */
export async function drainNode(
  api: Pick<KubeApi, 'list' | 'patch' | 'create'>,
  name: string,
  options: { timeoutMs: number; progress: (detail: string) => void },
): Promise<void> {
  let isCordoned = false
  const attempt = async () => {
    isCordoned ||= await cordon(api, name)
    return isCordoned ? evictAll(api, name) : undefined
  }
  const deadline = performance.now() + options.timeoutMs
  for (;;) {
    const waiting = await attempt().catch((error: unknown) => {
      // For example, an apiserver that has just stopped.
      if (error instanceof KubeApiError) return error.message
      throw error
    })
    if (waiting === undefined) return
    options.progress(waiting)
    if (performance.now() > deadline) throw notFinished(name, waiting)
    await sleep(pollMs)
  }
}

/** Returns false if there is no such node, or no other one for its pods. */
async function cordon(api: Pick<KubeApi, 'list' | 'patch'>, name: string): Promise<boolean> {
  const { items: nodes } = await api.list<Node>('/api/v1/nodes')
  if (!nodes.some(({ metadata }) => metadata?.name === name)) return false
  if (!nodes.some((node) => node.metadata?.name !== name && takesPods(node))) return false
  await api.patch(`/api/v1/nodes/${name}`, { spec: { unschedulable: true } })
  return true
}

/** Returns what it is still waiting for. */
async function evictAll(api: Pick<KubeApi, 'list' | 'create'>, node: string): Promise<string | undefined> {
  const left = await evictable(api, node)
  if (left.length === 0) return undefined
  const refused = (await Promise.all(left.map((pod) => evict(api, pod)))).flatMap((why) => why ?? [])
  const names = left.map(({ metadata }) => `${metadata?.namespace}/${metadata?.name}`)
  return refused[0] ?? `pods are terminating: ${names.join(', ')}`
}

const takesPods = ({ spec, status }: Node): boolean =>
  !spec?.unschedulable &&
  (status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True') ?? false)

async function evictable(api: Pick<KubeApi, 'list'>, node: string): Promise<Pod[]> {
  const selector = encodeURIComponent(`spec.nodeName=${node}`)
  const { items } = await api.list<Pod>(`/api/v1/pods?fieldSelector=${selector}`)
  return items.filter(
    ({ metadata, status }) =>
      !(mirror in (metadata?.annotations ?? {})) &&
      !metadata?.ownerReferences?.some(({ kind }) => kind === 'DaemonSet') &&
      !['Succeeded', 'Failed'].includes(status?.phase ?? ''),
  )
}

/** Returns why the pod cannot be evicted yet. */
async function evict(api: Pick<KubeApi, 'create'>, { metadata }: Pod): Promise<string | undefined> {
  if (metadata?.deletionTimestamp) return undefined
  const { name, namespace } = metadata ?? {}
  try {
    await api.create(`/api/v1/namespaces/${namespace}/pods/${name}/eviction`, {
      apiVersion: 'policy/v1',
      kind: 'Eviction',
      metadata: { name, namespace },
    })
    return undefined
  } catch (error) {
    if (isKubeReason(error, 'NotFound')) return undefined
    if (!(error instanceof KubeApiError)) throw error
    // The deadline ends any other problem, too.
    return error.status === 429
      ? `a PodDisruptionBudget protects ${namespace}/${name}`
      : `${namespace}/${name}: ${messageOf(error)}`
  }
}

const notFinished = (node: string, reason: string) =>
  new HoldfastError('drain-not-finished', `Pods are still on ${node}: ${reason}`, {
    remedy: 'Check their PodDisruptionBudgets, or delete the pods. Then run the same command again.',
  })
