/** Which etcd cluster a master or spare takes its orders from. */

/** An etcd that answers at the address of a master or spare, with or without a quorum. */
export interface RunningEtcd {
  host: string
  clusterId: string
  memberId: string
  generation: number
  /** It has a quorum as the only voter. */
  isAlone: boolean
}

/** A cluster with a quorum, as one of its members describes it. */
export interface Membership extends RunningEtcd {
  members: readonly { id: string; isLearner: boolean }[]
}

export interface ServingCluster extends Membership {
  /** It has a record of Holdfast's recovery that names its own ID. A restored snapshot names another one. */
  isRecovered: boolean
  /** Healing has removed a voter there, and has not replaced it yet. */
  isSwapping: boolean
}

/** What a host remembers of the cluster that it followed last. */
export interface ClusterMemory {
  /** The latest generation of etcd that it has followed. */
  generation: number
  /** Undefined until it has followed a cluster, and again once an operator's command has given it a new role or new data. */
  clusterId?: string | undefined
  /** The cluster that it has left for a recovered one. */
  formerId?: string | undefined
  /** It stood by without a member, so an etcd that it runs now was started by someone else. */
  isSpare?: boolean | undefined
}

export type ClusterChoice<C> =
  | {
      cluster: C
      /** Describes an etcd on a master or spare that does not belong to this cluster. */
      rival: string | undefined
    }
  | {
      cluster?: undefined
      /** Why this host follows none of the clusters. Undefined if none has a quorum. */
      doubt: string | undefined
    }

interface Evidence<C> {
  self: string
  /** How many masters are declared. */
  masters: number
  memory: ClusterMemory | undefined
  running: readonly RunningEtcd[]
  serving: readonly C[]
}

const votersIn = ({ members }: Membership): number => members.filter(({ isLearner }) => !isLearner).length

/**
 * etcd derives the IDs of a cluster and of its founders from their addresses. So a snapshot that is restored on the first
 * master can get both IDs of the original, and only the member lists tell the two apart. With etcdutl's defaults, each
 * host that restores a snapshot even gets the same IDs and the same list as the others.
 */
export const belongsTo = (etcd: RunningEtcd, cluster: Membership): boolean =>
  etcd.clusterId === cluster.clusterId &&
  cluster.members.some(({ id }) => id === etcd.memberId) &&
  (!etcd.isAlone || etcd.host === cluster.host)

/**
 * The cluster whose data on this host a recovery has made obsolete, once the host follows `cluster`.
 * @param dataId the cluster ID in its data folder
 */
export function formerIdOf(
  memory: ClusterMemory | undefined,
  cluster: Pick<ServingCluster, 'clusterId' | 'isRecovered'>,
  dataId: string | undefined,
): string | undefined {
  const isLeaving = cluster.isRecovered && memory?.clusterId !== cluster.clusterId
  if (!isLeaving || (dataId !== undefined && dataId === memory?.formerId)) return memory?.formerId
  return memory?.clusterId ?? (dataId === cluster.clusterId ? undefined : dataId)
}

/**
 * Judges the data of a silent etcd. It is `outdated` if a former member wrote it, as on a disk that was reverted, and
 * `foreign` if it belongs to a cluster that this host has never followed.
 * @param own the cluster that this host follows, the one that it has left, and its member
 */
export function judgeData(
  owner: Pick<RunningEtcd, 'clusterId' | 'memberId'> | undefined,
  own: { clusterId: string; formerId: string | undefined; memberId: string | undefined },
): 'outdated' | 'foreign' | undefined {
  if (!owner) return undefined
  if (owner.clusterId !== own.clusterId) return owner.clusterId === own.formerId ? 'outdated' : 'foreign'
  return own.memberId !== undefined && owner.memberId !== own.memberId ? 'outdated' : undefined
}

/**
 * Chooses the cluster whose member list this host follows.
 *
 * A list that omits a master makes it stop its control plane, and anyone with a snapshot can produce such a list. So a
 * host stays with the cluster that it remembers, and a higher revision proves nothing. It changes to another cluster
 * only if Holdfast's recovery founded that one, or if an administrator has completed it and no other etcd runs.
 */
export function chooseCluster<C extends ServingCluster>(evidence: Evidence<C>): ClusterChoice<C> {
  const { serving, memory } = evidence
  const isLater = (cluster: C): boolean =>
    cluster.isRecovered && cluster.generation > (memory?.generation ?? 0)
  const [recovered] = serving.filter(isLater).sort((one, other) => other.generation - one.generation)
  const largestFirst = serving.toSorted((one, other) => votersIn(other) - votersIn(one))
  const cluster = recovered ?? largestFirst.find((one) => !whyNotFollowed(evidence, one))
  if (cluster) return { cluster, rival: rivalOf(evidence, cluster) }
  return { doubt: largestFirst[0] && whyNotFollowed(evidence, largestFirst[0]) }
}

function whyNotFollowed(evidence: Evidence<ServingCluster>, cluster: ServingCluster): string | undefined {
  const { self, masters, memory, running } = evidence
  const [voters, rival] = [votersIn(cluster), rivalOf(evidence, cluster)]
  const isAlone = voters === 1 && masters > 1
  if (cluster.clusterId === memory?.clusterId && !isAlone) return undefined
  if (cluster.generation < (memory?.generation ?? 0))
    return `the etcd on ${cluster.host} has data from before a recovery`
  if (rival) return rival
  if (cluster.clusterId === (memory?.clusterId ?? cluster.clusterId))
    return isAlone && !cluster.isSwapping && !cluster.isRecovered
      ? `the etcd on ${cluster.host} is the only voter, and healing did not remove the others`
      : undefined
  const isMember = running.some((etcd) => etcd.host === self && belongsTo(etcd, cluster))
  if (voters >= masters && (isMember || memory?.isSpare)) return undefined
  return `the etcd on ${cluster.host} is not the cluster that ${self} belongs to`
}

/**
 * A removed member runs on until one of its peers tells it. It has no quorum, so it is no rival, unless the list that
 * omits it has a single voter: that is what a restored snapshot looks like.
 */
export function rivalOf(
  { running, serving }: Pick<Evidence<Membership>, 'running' | 'serving'>,
  cluster: Membership,
): string | undefined {
  const isRemoved = (etcd: RunningEtcd): boolean =>
    etcd.clusterId === cluster.clusterId &&
    votersIn(cluster) > 1 &&
    !serving.some((other) => belongsTo(etcd, other))
  const rival = running.find((etcd) => !belongsTo(etcd, cluster) && !isRemoved(etcd))
  return rival && `${rival.host} and ${cluster.host} run different etcd clusters`
}
