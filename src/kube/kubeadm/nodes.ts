import { isIPv4 } from 'node:net'
import { retry } from '../../base/until.ts'
import { type HostNode, masterManifests } from '../../core/plan/host-node.ts'
import { isKubeReason, type KubeApi } from '../api/api.ts'
import type { Node } from '../api/objects.ts'

export const masterLabel = 'node-role.kubernetes.io/control-plane'
export const excludedLabel = 'node.kubernetes.io/exclude-from-external-load-balancers'
/** A new node has this taint until its network is ready. */
const notReadyTaint = 'node.kubernetes.io/not-ready'

export const nodePath = (name: string): string => `/api/v1/nodes/${name}`

export async function listNodes(api: KubeApi): Promise<Node[]> {
  const nodes: Node[] = []
  await api.each<Node>('/api/v1/nodes', (node) => nodes.push(node))
  return nodes
}

export const nameOf = ({ metadata }: Node): string => metadata?.name ?? ''

/** A dual-stack node has one of each family. */
export function addressOfType({ status }: Node, wanted: 'InternalIP' | 'ExternalIP'): string | undefined {
  const all = (status?.addresses ?? []).filter(({ type }) => type === wanted).map(({ address }) => address)
  return all.find(isIPv4) ?? all[0]
}

export function whyNotReady({ status }: Node): string | undefined {
  const ready = status?.conditions?.find(({ type }) => type === 'Ready')
  return ready?.status === 'True' ? undefined : (ready?.message ?? 'it has not reported yet')
}

export function marksOf(
  { metadata, spec }: Node,
  isMember: boolean,
): Pick<HostNode, 'isMarked' | 'isTainted' | 'isReserved'> {
  const taints = (spec?.taints ?? [])
    .filter(({ effect }) => effect !== 'PreferNoSchedule')
    .map(({ key }) => key)
  const isTainted = taints.includes(masterLabel)
  return {
    isMarked: masterLabel in (metadata?.labels ?? {}) && (isTainted || isMember),
    isTainted,
    isReserved: !!spec?.unschedulable || taints.some((key) => key !== masterLabel && key !== notReadyTaint),
  }
}

/** Sets or removes the master label and taint. Unlike kubeadm, keeps a new master in load balancers, for its pods. */
export const markNode = (
  api: KubeApi,
  name: string,
  { isMaster, isTainted }: Record<'isMaster' | 'isTainted', boolean>,
): Promise<unknown> =>
  retry(
    async () => {
      const { metadata, spec } = await api.get<Node>(nodePath(name))
      const others = (spec?.taints ?? []).filter(({ key }) => key !== masterLabel)
      const labels = { [masterLabel]: isMaster ? '' : null, ...(!isTainted && { [excludedLabel]: null }) }
      return api.patch(nodePath(name), {
        metadata: { resourceVersion: metadata?.resourceVersion, labels },
        spec: { taints: isTainted ? [...others, { key: masterLabel, effect: 'NoSchedule' }] : others },
      })
    },
    { timeoutMs: 30_000, everyMs: 200 },
    (error) => isKubeReason(error, 'NotFound', 'Forbidden'),
  )

const missedDowngradeMark = 'holdfast.dev/missed-downgrade'

export const hasMissedDowngrade = ({ metadata }: Node): boolean =>
  !!metadata?.annotations?.[missedDowngradeMark]

/** The mark is on the Node, because its host is unreachable. */
export const markMissedDowngrade = (api: KubeApi, name: string, isMissed: boolean): Promise<unknown> =>
  api.patch(nodePath(name), {
    metadata: { annotations: { [missedDowngradeMark]: isMissed ? 'true' : null } },
  })

/** Sets or removes the master label. The taint is kept, because a spare also holds the cluster's keys. */
export const relabelNode = (api: KubeApi, name: string, isMaster: boolean): Promise<unknown> =>
  api.patch(nodePath(name), { metadata: { labels: { [masterLabel]: isMaster ? '' : null } } })

/**
 * Removes the label and mirror pods from an old master, whose kubelet may be down. `kubeadm upgrade` fails if a master
 * is NotReady, and discovers etcd members through those pods.
 * @action fail-over
 */
export async function demoteNode(api: KubeApi, name: string): Promise<void> {
  const mirrorPod = (component: string): string => `/api/v1/namespaces/kube-system/pods/${component}-${name}`
  const hasLabel = masterLabel in ((await api.tryGet<Node>(nodePath(name)))?.metadata?.labels ?? {})
  // A learner has a mirror pod before it gets the label.
  if (!hasLabel && !(await api.tryGet(mirrorPod('etcd')))) return
  for (const component of masterManifests) await api.delete(mirrorPod(component), { gracePeriodSeconds: 0 })
  if (hasLabel) await relabelNode(api, name, false)
}
