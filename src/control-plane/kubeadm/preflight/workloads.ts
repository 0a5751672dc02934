import { error, type Problem, warning } from '../../../base/errors.ts'
import { type HostNode, isMaster } from '../../../core/plan/host-node.ts'
import { isExpiring } from '../../../core/plan/recycle-bin.ts'
import type { KubeApi, KubeObject } from '../../../kube/api/api.ts'
import { collect } from '../../../kube/api/collect.ts'
import type { DaemonSet, NetworkPolicy, PersistentVolume } from '../../../kube/api/objects.ts'
import { noProxyIn, usesProxy } from '../../../kube/network/no-proxy.ts'
import { isInRange } from '../../../spec/cidr.ts'
import type { ObservedCluster } from '../observe/observe.ts'

/** Read-only checks for objects that depend on the cluster's current masters or endpoint. */

type Reader = Pick<KubeApi, 'each'>

const fullName = ({ metadata }: KubeObject): string => `${metadata?.namespace}/${metadata?.name}`

/** kubeadm passes its own proxy environment variables to kube-proxy. */
export function kubeProxyProblems(
  api: Reader,
  { endpoint, usingOldAddress }: ObservedCluster,
): Promise<Problem[]> {
  return collect<DaemonSet, Problem>(api, '/apis/apps/v1/namespaces/kube-system/daemonsets', (object) => {
    const variables = object.spec?.template.spec?.containers.flatMap(({ env = [] }) => env) ?? []
    const isChanged = object.metadata?.name === 'kube-proxy' && usingOldAddress.includes('kube-proxy')
    if (!isChanged || !usesProxy(noProxyIn(variables), endpoint.name)) return []
    return [
      error(
        fullName(object),
        `kube-proxy would use its proxy to reach ${endpoint.name}`,
        'Add that name to NO_PROXY with `kubectl -n kube-system edit daemonset kube-proxy`.',
      ),
    ]
  })
}

/** The `kubernetes` Service is about to route to every master. */
export function policyProblems(
  api: Reader,
  { nodes }: ObservedCluster,
  joining: readonly HostNode[],
): Promise<Problem[]> {
  return collect<NetworkPolicy, Problem>(api, '/apis/networking.k8s.io/v1/networkpolicies', (policy) => {
    const ranges = (policy.spec?.egress ?? [])
      .flatMap(({ to = [] }) => to)
      .flatMap(({ ipBlock }) => ipBlock?.cidr ?? [])
    const isAllowed = ({ address }: HostNode): boolean => ranges.some((range) => isInRange(address, range))
    const lacking = joining.filter((node) => !isAllowed(node)).map(({ address }) => address)
    if (lacking.length === 0 || !nodes.filter(isMaster).some(isAllowed)) return []
    const name = fullName(policy)
    return [
      warning(
        name,
        `NetworkPolicy ${name} lets pods reach an existing master, but not ${lacking.join(', ')}`,
        'If they use the API, add these addresses first.',
      ),
    ]
  })
}

/** A pod with a local volume can run nowhere else. */
export const volumeProblems = (api: Reader, tainted: readonly string[]): Promise<Problem[]> =>
  collect<PersistentVolume, Problem>(api, '/api/v1/persistentvolumes', (volume) => {
    if (isExpiring(volume)) return []
    const { spec } = volume
    const terms = spec?.nodeAffinity?.required?.nodeSelectorTerms ?? []
    const places = terms
      .flatMap(({ matchExpressions = [] }) => matchExpressions)
      .flatMap(({ values = [] }) => values)
    if (!spec?.claimRef || places.length === 0 || !places.every((place) => tainted.includes(place))) return []
    const name = `${spec.claimRef.namespace}/${spec.claimRef.name}`
    return [
      warning(
        name,
        `PVC ${name} has its data on ${places.join(', ')}, which will get the control-plane taint`,
        'Add a toleration to its pods, remove the taint afterwards, or choose another master.',
      ),
    ]
  })
