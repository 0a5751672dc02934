import { hasQuorum } from '../quorum/majority.ts'

/** What Ceph's pools and monitors tolerate, given where the daemons are. Pure. */

export interface CephPool {
  namespace: string
  /** Its Rook object, such as `CephBlockPool rook-ceph/fast`. File systems and object stores have several pools. */
  owner: string
  /** Replicas, or data and coding chunks. */
  copies: number
  /** With fewer copies, it blocks reads and writes. */
  minToServe: number
  /** With fewer copies, its data is lost. */
  minToSurvive: number
  /** The CRUSH level that separates its copies, such as `osd`, `host` or `zone`. */
  failureDomain: string
  copiesPerDomain: number
  deviceClass: string | undefined
}

export interface Osd {
  namespace: string
  name: string
  node: string
  /** Rook's labels, which have its device class and CRUSH location. */
  labels: Readonly<Record<string, string>>
  /** It is down, and Ceph may not have rebuilt its copies. */
  isMissing?: boolean
}

const domainOf = ({ failureDomain }: CephPool, { name, node, labels }: Osd): string =>
  failureDomain === 'osd' ? name : (labels[`topology-location-${failureDomain}`] ?? node)

/** The most copies of one object that these OSDs can hold. */
export function copiesOn(pool: CephPool, osds: readonly Osd[]): number {
  const { namespace, deviceClass, copies, copiesPerDomain } = pool
  const own = osds.filter(
    (osd) => osd.namespace === namespace && (!deviceClass || osd.labels['device-class'] === deviceClass),
  )
  const domains = [...Map.groupBy(own, (osd) => domainOf(pool, osd)).values()]
  const hostsIn = (some: readonly Osd[]): number => new Set(some.map(({ node }) => node)).size
  return Math.min(
    copies,
    domains.reduce((sum, some) => sum + Math.min(copiesPerDomain, hostsIn(some)), 0),
  )
}

/** The fewest copies of one object that remain without the OSDs of these nodes, and those that are missing. */
function copiesWithout(pool: CephPool, osds: readonly Osd[], lost: ReadonlySet<string>): number {
  const gone = osds.filter(({ node, isMissing }) => isMissing || lost.has(node))
  return copiesOn(pool, osds) - copiesOn(pool, gone)
}

/** Whether it serves all its data now, and not without these nodes. */
export const poolStopsWith = (pool: CephPool, osds: readonly Osd[], lost: ReadonlySet<string>): boolean =>
  copiesOn(pool, osds) >= pool.minToServe && copiesWithout(pool, osds, lost) < pool.minToServe

/**
 * Whether the other nodes may lack the copies from which Ceph rebuilds this node's, or the room for them.
 * @param leaving all nodes that go without a replacement
 */
export function losesDataWith(
  pool: CephPool,
  osds: readonly Osd[],
  node: string,
  leaving: readonly string[] = [],
): boolean {
  const staying = leaving.includes(node) ? osds.filter((osd) => !leaving.includes(osd.node)) : osds
  return (
    osds.some((osd) => osd.node === node && copiesOn(pool, [osd]) > 0) &&
    Math.min(copiesWithout(pool, osds, new Set([node])), copiesOn(pool, staying)) < pool.minToSurvive
  )
}

export interface Monitor {
  namespace: string
  node: string
  isReady: boolean
}

/** The namespaces of the Ceph clusters whose other monitors are too few to agree on replacing this node's. */
export const quorumsLostWith = (monitors: readonly Monitor[], node: string): string[] =>
  [...Map.groupBy(monitors, ({ namespace }) => namespace)].flatMap(([namespace, own]) => {
    const left = own.filter((one) => one.isReady && one.node !== node)
    return own.some((one) => one.node === node) && !hasQuorum(own.length, left.length) ? namespace : []
  })
