import { isCephCanary } from '../api/ceph.ts'
import { isCloudNativePg, isCloudNativePgPrimary, isSameCephMember } from './operators.ts'
import type { Volume } from './read.ts'
import { cached, type Replica } from './replica.ts'
import { indexBy, type Snapshot } from './snapshot.ts'

/** Other pods without which a pod stops working, wherever it runs. */
export interface Dependency {
  /** Such as `its NFS server`. */
  title: string
  /** The nodes of its ready pods, once for each. */
  nodes: string[]
  /** How many of them must remain. */
  needed: number
}

/** Whether it works now, and not without these nodes. Pure. */
export const stopsWith = ({ nodes, needed }: Dependency, lost: ReadonlySet<string>): boolean =>
  nodes.length >= needed && nodes.filter((node) => !lost.has(node)).length < needed

/** Finds the pods that serve a pod's storage, or that fail its database over. Pure. */
export function dependenciesIn(snapshot: Snapshot): (pod: Replica) => Dependency[] {
  const { services, select, volumesOf, nodeByName } = snapshot
  const on = (title: string, pods: readonly Replica[], needed = 1): Dependency => ({
    title,
    nodes: pods.flatMap(({ isReady, node }) => (isReady && !nodeByName.get(node)?.isUnreachable ? node : [])),
    needed,
  })
  const byAddress = indexBy(services, ({ namespace, name, clusterIP = '', addresses }) => [
    `${name}.${namespace}`,
    clusterIP,
    ...addresses,
  ])
  const shareManagers = indexBy(snapshot.pods, ({ owner }) =>
    owner.kind === 'ShareManager' ? [owner.name] : [],
  )
  const operators = snapshot.pods.filter(isCloudNativePg)
  const found = new Map<string, Dependency[]>()

  const ofServer = (server: string): Dependency[] =>
    cached(found, `server ${server}`, () =>
      (byAddress.get(server.replace(/\.svc(\..*)?$/, '')) ?? []).map(({ namespace, selector }) =>
        on('its NFS server', select(namespace, { matchLabels: selector })),
      ),
    )
  const ofCeph = (namespace: string): Dependency[] =>
    cached(found, `ceph ${namespace}`, () => {
      const pods = select(namespace, { matchLabels: { app: 'rook-ceph-mon' } }).filter(
        (pod) => !isCephCanary(pod),
      )
      const monitors = pods.filter((pod, at) => !pods.slice(0, at).some((one) => isSameCephMember(pod, one)))
      return [on('its Ceph cluster', pods, Math.floor(monitors.length / 2) + 1)]
    })
  const ofVolume = ({ nfsServer, cephCluster, longhornShare }: Volume): Dependency[] => [
    ...(nfsServer ? ofServer(nfsServer) : []),
    ...(cephCluster ? ofCeph(cephCluster) : []),
    ...(longhornShare ? [on('its Longhorn share manager', shareManagers.get(longhornShare) ?? [])] : []),
  ]
  /** Only the operator promotes a replica, so it or the primary must remain. */
  function ofDatabase({ namespace, labels }: Replica): Dependency[] {
    const name = labels['cnpg.io/cluster']
    if (!name || operators.length === 0) return []
    const primary = select(namespace, { matchLabels: { 'cnpg.io/cluster': name } }).filter(
      isCloudNativePgPrimary,
    )
    return [on("CloudNativePG's operator, which would promote a replica,", [...primary, ...operators])]
  }
  return (pod) => [
    ...pod.rules.nfsServers.flatMap(ofServer),
    ...volumesOf(pod).flatMap(ofVolume),
    ...ofDatabase(pod),
  ]
}
