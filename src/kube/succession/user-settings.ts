import type { MachineSettings } from '../../core/user-data.ts'
import { valueAt } from '../../spec/value-at.ts'
import type { Node, Taint } from '../api/objects.ts'
import type { NodeSettings } from '../kubeadm/former-nodes.ts'
import { excludedLabel } from '../kubeadm/nodes.ts'

/** Tells the labels and taints that users gave a node from those of the spec, the machine and controllers. Pure. */

export type DeclaredSettings = Pick<MachineSettings, 'nodeLabels' | 'taints'>

/** The keys that a node got from its group. Taints are one atomic list, so managedFields cannot tell who set each. */
export const declaredAnnotation = 'holdfast.dev/declared'

export const declaredKeys = ({ nodeLabels, taints }: DeclaredSettings): string[] => [
  ...Object.keys(nodeLabels).map((key) => `label:${key}`),
  ...taints.map((taint) => `taint:${parseTaint(taint).key}`),
]

export function parseTaint(text: string): Taint {
  const [pair = '', effect = ''] = text.split(':')
  const [key = '', value] = pair.split('=')
  return { key, effect: effect as Taint['effect'], ...(value ? { value } : {}) }
}

export const formatTaint = ({ key, value, effect }: Taint): string =>
  `${key}${value ? `=${value}` : ''}:${effect}`

/** The labels and taints of Holdfast, autoscalers, node-feature-discovery and tools that drain or repair nodes. */
const managedKeys = [
  /^node-role\.kubernetes\.io\/(control-plane|master)$/,
  /^([^/]+\.)?(holdfast\.dev|feature\.node\.kubernetes\.io|cluster-autoscaler\.kubernetes\.io)\//,
  /^([^/]+\.)?(karpenter\.sh|karpenter\.k8s\.aws|cluster\.x-k8s\.io|medik8s\.io|aws-node-termination-handler)\//,
  /^weave\.works\/kured/,
]
/** These describe the machine, so they never move, even if a user set them. */
const machineLabels = [
  /^(beta\.)?kubernetes\.io\/(hostname|os|arch)$/,
  /^(beta|node)\.kubernetes\.io\/instance-type$/,
  /^(topology|failure-domain\.beta)\.kubernetes\.io\/zone$/,
  /^topology\.([^/]*\bcsi\b[^/]*|k8s\.aws)\//,
]
/** These describe its condition. A driver removes its startup taint once, so a copy would stay forever. */
const conditionTaints = [
  /^(node|node\.cloudprovider)\.kubernetes\.io\//,
  /^readiness\.k8s\.io\//,
  /not-?ready$/i,
  /ClusterAutoscaler$/,
]
/** Field managers. `manager` is the name of every program that Kubebuilder has scaffolded. */
const controllers =
  /^(kubelet|kubeadm|manager|longhorn-manager)$|controller|operator|autoscaler|karpenter|nfd|discovery|csi|device-plugin|labell?er/
/** These apply what users have written. */
const deployers = /^(argocd|kustomize|helm)-controller$/

function isSetByController({ metadata }: Node, key: string): boolean {
  const managers = (metadata?.managedFields ?? []).flatMap(({ manager = '', fieldsV1 }) =>
    valueAt(fieldsV1, ['f:metadata', 'f:labels', `f:${key}`]) ? manager : [],
  )
  const isController = (manager: string): boolean =>
    (controllers.test(manager) && !deployers.test(manager)) ||
    (manager === 'holdfast' && key === excludedLabel)
  return managers.length > 0 && managers.every(isController)
}

/** @param declared its group's settings, past or present. The node's own annotation is added to them. */
export function userSettingsOf(node: Node, ...declared: (DeclaredSettings | undefined)[]): NodeSettings {
  const { name, labels = {}, annotations } = node.metadata ?? {}
  const ofSpec = [
    ...(annotations?.[declaredAnnotation]?.split(',') ?? []),
    ...declared.flatMap((one) => (one ? declaredKeys(one) : [])),
  ]
  const isAmong = (patterns: readonly RegExp[], key: string): boolean =>
    [...managedKeys, ...patterns].some((pattern) => pattern.test(key))
  const isOwnLabel = ([key, value]: [string, string]): boolean =>
    !ofSpec.includes(`label:${key}`) &&
    !isAmong(machineLabels, key) &&
    !isSetByController(node, key) &&
    value !== name
  return {
    labels: Object.fromEntries(Object.entries(labels).filter(isOwnLabel)),
    taints: (node.spec?.taints ?? [])
      .filter(({ key }) => !ofSpec.includes(`taint:${key}`) && !isAmong(conditionTaints, key))
      .map(({ timeAdded: _, ...taint }) => taint),
  }
}

/** Such as `label disk=ssd`. Empty if there is nothing to move. */
export const describeSettings = ({ labels, taints }: NodeSettings): string[] => [
  ...Object.entries(labels).map(([key, value]) => `label ${key}=${value}`),
  ...taints.map((taint) => `taint ${formatTaint(taint)}`),
]

export const hasSettings = (settings: NodeSettings): boolean => describeSettings(settings).length > 0
