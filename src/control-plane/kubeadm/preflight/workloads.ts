import { error, type Problem, warning } from '../../../base/errors.ts'
import { isObject } from '../../../base/shape.ts'
import { type HostNode, isMaster } from '../../../core/plan/host-node.ts'
import { type KubeApi, KubeApiError, type KubeObject } from '../../../kube/api/api.ts'
import { collect } from '../../../kube/api/collect.ts'
import type { DaemonSet } from '../../../kube/api/objects.ts'
import { noProxyIn, usesProxy } from '../../../kube/network/no-proxy.ts'
import { isInRange } from '../../../spec/cidr.ts'
import type { ObservedCluster } from '../observe/observe.ts'

/** Read-only checks for objects that depend on the cluster's current masters or endpoint. */

type Reader = Pick<KubeApi, 'each'>

const fullName = ({ metadata }: KubeObject): string =>
  [metadata?.namespace, metadata?.name].filter(Boolean).join('/')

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

/** By kind. Calico and Cilium have their own. */
const policyPaths = {
  NetworkPolicy: 'networking.k8s.io/v1/networkpolicies',
  'Calico NetworkPolicy': 'crd.projectcalico.org/v1/networkpolicies',
  GlobalNetworkPolicy: 'crd.projectcalico.org/v1/globalnetworkpolicies',
  CiliumNetworkPolicy: 'cilium.io/v2/ciliumnetworkpolicies',
  CiliumClusterwideNetworkPolicy: 'cilium.io/v2/ciliumclusterwidenetworkpolicies',
}

/** The destinations that a policy of any of those kinds allows. */
function egressRanges(value: unknown, key = ''): string[] {
  if (typeof value === 'string') return /^(cidr|nets|toCIDR)$/.test(key) ? [value] : []
  if (Array.isArray(value)) return value.flatMap((one) => egressRanges(one, key))
  if (!isObject(value) || value['action'] === 'Deny' || /^(metadata|ingress.*|egressDeny|source)$/.test(key))
    return []
  return Object.entries(value).flatMap(([name, inner]) => egressRanges(inner, name))
}

/** The `kubernetes` Service is about to route to every master. */
export async function policyProblems(
  api: Reader,
  { nodes }: ObservedCluster,
  joining: readonly HostNode[],
): Promise<Problem[]> {
  function problemsOf(kind: string, policy: KubeObject): Problem[] {
    const ranges = egressRanges(policy)
    const isAllowed = ({ address }: HostNode): boolean => ranges.some((range) => isInRange(address, range))
    const lacking = joining.filter((node) => !isAllowed(node)).map(({ address }) => address)
    if (lacking.length === 0 || !nodes.filter(isMaster).some(isAllowed)) return []
    const name = fullName(policy)
    const message = `${kind} ${name} lets pods reach an existing master, but not ${lacking.join(', ')}`
    return [warning(name, message, 'If they use the API, add these addresses first.')]
  }
  const found = Object.entries(policyPaths).map(([kind, path]) =>
    collect(api, `/apis/${path}`, (policy: KubeObject) => problemsOf(kind, policy)).catch(
      (failure: unknown) =>
        failure instanceof KubeApiError && failure.status === 404 ? [] : Promise.reject(failure),
    ),
  )
  return (await Promise.all(found)).flat()
}
