import { type Problem, warning } from '../../../base/errors.ts'
import type { HostNode } from '../../../core/plan/host-node.ts'
import { isExpiring } from '../../../core/plan/recycle-bin.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import { collect } from '../../../kube/api/collect.ts'
import type { PersistentVolume, Pod, Service } from '../../../kube/api/objects.ts'
import { hasEnded, workloadName } from '../../../kube/kubeadm/pod-clients.ts'
import { hostIn } from '../../../kube/kubeadm/static-pod.ts'
import { andList, truncated } from '../../../spec/nearest.ts'
import { addressesOf } from '../host/facts.ts'
import type { ObservedCluster } from '../observe/observe.ts'

type Reader = Pick<KubeApi, 'each'>

const maxListed = 10

/**
 * What still fails with the only master once others have joined. Other checks cover CoreDNS, static pods, and pods that
 * reach the API at its address. Changes nothing.
 */
export async function firstMasterProblems(
  api: Reader,
  { facts, server, endpoint }: Pick<ObservedCluster, 'facts' | 'server' | 'endpoint'>,
  { name, address, internalIp }: HostNode,
): Promise<Problem[]> {
  const own = [name, address, internalIp, ...addressesOf(facts.get(name) ?? { networks: [] })]
  const list = (what: string, names: readonly string[], remedy: string): Problem[] => {
    const listed = andList(truncated(names.toSorted(), maxListed))
    return names.length > 0
      ? [warning(`nodes.${name}`, `${what} will still depend on ${name}: ${listed}`, remedy)]
      : []
  }
  const [workloads, claims, services] = await Promise.all([
    workloadsOnlyOn(api, name),
    collect(api, '/api/v1/persistentvolumes', (volume: PersistentVolume) => claimOn(volume, own)),
    // With IPVS, every node has all external IPs, so only the node's main addresses count.
    collect(api, '/api/v1/services', ({ metadata, spec }: Service) =>
      spec?.externalIPs?.length && spec.externalIPs.every((one) => [address, internalIp].includes(one))
        ? [`${metadata?.namespace}/${metadata?.name}`]
        : [],
    ),
  ])
  return [
    ...list(
      'workloads with no pod elsewhere',
      workloads,
      'Run replicas on other nodes. Afterwards, `holdfast inspect` shows what stops with each node.',
    ),
    ...list('the data of these PVCs', claims, 'Move it to replicated storage, or back it up.'),
    ...list(
      'the external IPs of these Services',
      services,
      "Add other nodes' addresses, or use a load balancer.",
    ),
    ...list(
      'kubeconfigs outside the cluster with this server',
      !endpoint.existing && own.includes(hostIn(server)) ? [server] : [],
      "While that host is down, use another master's address. For an address that fails over, see --balancer.",
    ),
  ]
}

async function workloadsOnlyOn(api: Reader, node: string): Promise<string[]> {
  const [here, elsewhere] = [new Set<string>(), new Set<string>()]
  await api.each<Pod>('/api/v1/pods', (pod) => {
    const { labels, ownerReferences: [owner] = [] } = pod.metadata ?? {}
    const isIgnored =
      ['Node', 'DaemonSet', 'Job', 'Namespace'].includes(owner?.kind ?? '') ||
      labels?.['k8s-app'] === 'kube-dns'
    if (isIgnored || hasEnded(pod) || !pod.spec?.nodeName) return
    const names = pod.spec.nodeName === node ? here : elsewhere
    names.add(workloadName(pod))
  })
  return [...here].filter((name) => !elsewhere.has(name))
}

/** @param own the host's name and addresses */
function claimOn(volume: PersistentVolume, own: readonly string[]): string[] {
  const { claimRef, nfs, nodeAffinity } = volume.spec ?? {}
  const nodes = (nodeAffinity?.required?.nodeSelectorTerms ?? [])
    .flatMap(({ matchExpressions = [], matchFields = [] }) => [...matchExpressions, ...matchFields])
    .flatMap(({ operator, values = [] }) => (operator === 'In' ? values : []))
  const places = nfs ? [nfs.server] : nodes
  const isOnlyThere = places.length > 0 && places.every((place) => own.includes(place))
  return claimRef && isOnlyThere && !isExpiring(volume) ? [`${claimRef.namespace}/${claimRef.name}`] : []
}
