import { isIP } from 'node:net'
import { hasCode } from '../../../../base/errors.ts'
import {
  belongsTo,
  type ClusterMemory,
  chooseCluster,
  isStray,
  type RunningEtcd,
  type ServingCluster,
} from '../../../../core/healing/cluster.ts'
import type { OwnState } from '../../../../core/healing/own.ts'
import {
  emptyRecord,
  type HealingRecord,
  type HostReport,
  type Pool,
  type PoolHost,
  type PoolMember,
  reportEveryMs,
  reportLastsMs,
} from '../../../../core/healing/pool.ts'
import type { EtcdClient, EtcdMember, EtcdStatus } from '../../../../kube/etcd/client.ts'
import { runningEtcd } from '../../../../kube/etcd/view.ts'
import { hostIn } from '../../../../kube/kubeadm/static-pod.ts'
import {
  healingFolder,
  healingRecordFormat,
  hostReportFormat,
  recordKey,
  recoveredIdIn,
  recoveryKey,
  reportKey,
} from '../../host/healing-records.ts'
import type { PoolAddress } from '../../host/settings.ts'
import { peerUrl } from '../../manifests/new-manifests.ts'

/** How masters and spares see each other: through the etcd member list and their reports. */

export type PoolEtcd = Pick<
  EtcdClient,
  | 'range'
  | 'get'
  | 'delete'
  | 'put'
  | 'putIfRevision'
  | 'memberAdd'
  | 'memberRemove'
  | 'memberPromote'
  | 'moveLeader'
>

/** One host's etcd, whatever cluster it belongs to. */
export interface Probe extends PoolAddress {
  client: PoolEtcd
  status?: EtcdStatus | undefined
  /** Its linearizable member list. Only a voter with quorum can return one. */
  members?: EtcdMember[] | undefined
}

export interface ObservedPool extends Pool {
  members: readonly EtcdMember[]
  /** The member that was queried. */
  client: PoolEtcd
  clusterId: string
  generation: number
  /** It has taken the place of the cluster that this host followed before. */
  isSuccessor: boolean
  ownEtcd: OwnState['etcd']
  /** @returns false if another agent has changed the record since this observation, or etcd is full */
  store(record: HealingRecord): Promise<boolean>
  report(report: HostReport): Promise<void>
}

/** `doubt` explains why this host follows none of the clusters that have quorum. */
export type PoolObservation = { isStray: boolean } & (
  | { pool: ObservedPool; doubt?: undefined }
  | { pool?: undefined; doubt: string | undefined }
)

interface ReadCluster extends ServingCluster {
  members: EtcdMember[]
  client: PoolEtcd
  raftIndex: number
  items: ReadonlyMap<string, { value: string; modRevision: number }>
  record: HealingRecord
}

/** @returns a function that observes once, and throws an EtcdError if a cluster stops responding midway */
export function poolObserver(
  { self, masters }: { self: string; masters: number },
  nowMs: () => number,
): (probes: readonly Probe[], memory: ClusterMemory | undefined) => Promise<PoolObservation> {
  const seen = new Map<
    string,
    { modRevision: number; value: string; atMs: number; report: HostReport | undefined }
  >()
  let written = { text: '', atMs: 0 }
  let isFull = false

  /** A full etcd still serves reads and changes its members. */
  function unlessFull(error: unknown): false {
    if (!hasCode(error, 'etcd-no-space')) throw error
    isFull = true
    return false
  }

  /** A report is recent if this agent saw it change recently, so no other host's clock matters. */
  function reportOf(
    host: string,
    { items, isFailingOver }: ReadCluster,
  ): Pick<PoolHost, 'report' | 'isReporting' | 'isFresh'> {
    const { value = '', modRevision = 0 } = items.get(reportKey(host)) ?? {}
    let last = seen.get(host)
    if (last?.modRevision !== modRevision) {
      const report = last?.value === value ? last.report : hostReportFormat.tryParse(value, reportKey(host))
      last = { modRevision, value, atMs: last ? nowMs() : Number.NEGATIVE_INFINITY, report }
      seen.set(host, last)
    }
    const ageMs = nowMs() - last.atMs
    // No host can write a newer report to a full etcd, and a failover must still finish.
    const isRecent = ageMs < reportLastsMs || (isFull && isFailingOver)
    return { report: last.report, isReporting: !!last.report && isRecent, isFresh: ageMs < reportEveryMs }
  }

  async function write(client: PoolEtcd, report: HostReport): Promise<void> {
    const text = hostReportFormat.write(report)
    if (text === written.text && nowMs() - written.atMs < reportEveryMs) return
    if ((await client.put(reportKey(self), text).catch(unlessFull)) === false) return
    isFull = false
    written = { text, atMs: nowMs() }
  }

  return async (probes, memory) => {
    const running = probes.flatMap((probe) => runningEtcd(probe) ?? [])
    const serving = await readClusters(self, probes)
    const evidence = { self, masters, memory, running, serving }
    const choice = chooseCluster(evidence)
    if (!choice.cluster) {
      seen.clear()
      return { doubt: choice.doubt, isStray: isStray(evidence, undefined) }
    }
    const { cluster, rival, isSuccessor } = choice
    const { client, members, clusterId, generation, items, record } = cluster
    const hosts = probes.map(
      (probe): PoolHost => ({
        name: probe.name,
        member: describeMember(probe, cluster),
        ...reportOf(probe.name, cluster),
      }),
    )
    const own = running.find(({ host }) => host === self)
    const pool: ObservedPool = {
      ...{ hosts, masters, rival, record, members, client, clusterId, generation, isSuccessor, isFull },
      stranger: unknownMemberProblem(probes, members),
      ownEtcd: describeOwn(own, hosts, cluster),
      store: (next) =>
        client
          .putIfRevision(
            recordKey,
            healingRecordFormat.write({ ...next, generation, clusterId, raftIndex: cluster.raftIndex }),
            items.get(recordKey)?.modRevision ?? 0,
          )
          .catch(unlessFull),
      report: (report) => write(client, report),
    }
    const isVoter = hosts.some(({ name, member }) => name === self && member?.state === 'voter')
    // A member that matches no host's name or address may be this host's.
    return { pool, isStray: isStray(evidence, { cluster, isVoter: isVoter || pool.stranger !== undefined }) }
  }
}

/** Reads each cluster that has quorum once, through the local member if possible. */
async function readClusters(self: string, probes: readonly Probe[]): Promise<ReadCluster[]> {
  const clusters: ReadCluster[] = []
  for (const probe of probes.toSorted(
    (one, other) => Number(other.name === self) - Number(one.name === self),
  )) {
    const [etcd, { members, client }] = [runningEtcd(probe), probe]
    if (!etcd || !members || clusters.some((cluster) => belongsTo(etcd, cluster))) continue
    const items = new Map((await client.range(healingFolder)).items.map((item) => [item.key, item]))
    const stored = items.get(recordKey)
    const isRecovered = recoveredIdIn(items.get(recoveryKey)) === etcd.clusterId
    const found = stored && healingRecordFormat.tryParse(stored.value, recordKey)
    const raftIndex = probe.status?.raftIndex ?? 0
    const isOwn =
      found?.generation === etcd.generation &&
      (found.clusterId ?? etcd.clusterId) === etcd.clusterId &&
      (found.raftIndex ?? 0) <= raftIndex
    // Healing completes a cluster that a recovery bootstrapped, unless it has a single voter.
    const first = isRecovered && members.length > 1 ? { ...emptyRecord, swap: [] } : emptyRecord
    // Older agents record no cluster ID, only the members that they removed.
    const isEarlierFailover = found && !found.clusterId && (found.removed?.length || found.rejoining)
    const record = isOwn ? { ...(isEarlierFailover && { swap: [] }), ...found } : first
    clusters.push({
      ...etcd,
      members,
      client,
      raftIndex,
      items,
      record,
      isRecovered,
      listsSelf: probes.some((host) => host.name === self && memberOf(host, members)),
      isFailingOver: record.swap !== undefined,
    })
  }
  return clusters
}

const memberOf = (host: PoolAddress, members: readonly EtcdMember[]): EtcdMember | undefined =>
  members.find(({ name, peerUrls }) => name === host.name || peerUrls.includes(peerUrl(host)))

function describeMember(host: Probe, cluster: ReadCluster): PoolMember | undefined {
  const [member, etcd] = [memberOf(host, cluster.members), runningEtcd(host)]
  if (!member) return undefined
  const { id, name, isLearner } = member
  const state = !isLearner ? 'voter' : name === '' ? 'unstarted' : 'learner'
  const isIt = etcd?.memberId === id && belongsTo(etcd, cluster)
  return {
    id,
    state,
    isAwaited: !isLearner && name === '',
    serves: isIt && (isLearner || host.members !== undefined),
  }
}

/**
 * A snapshot restored on the first master can have that member's IDs. The leader's heartbeats then crash it, so it is
 * removed like any corrupt member. Once the heartbeats stop, it would serve the snapshot as a second cluster.
 */
const isRemovedAsDamaged = (own: RunningEtcd, { clusterId, record }: ReadCluster): boolean =>
  own.clusterId === clusterId && record.rejoining === own.host && !!record.swap?.includes(own.memberId)

function describeOwn(
  own: RunningEtcd | undefined,
  hosts: readonly PoolHost[],
  cluster: ReadCluster,
): OwnState['etcd'] {
  if (!own) return 'silent'
  if (cluster.isRecovered && own.generation < cluster.generation) return 'outdated'
  const { state, serves } = hosts.find(({ name }) => name === own.host)?.member ?? {}
  if (!state && isRemovedAsDamaged(own, cluster)) return 'outdated'
  return state === 'voter' && serves ? 'serves' : 'answers'
}

function unknownMemberProblem(
  hosts: readonly PoolAddress[],
  members: readonly EtcdMember[],
): string | undefined {
  // A member that an administrator has moved to another address would look dead at its old one.
  const isAt = (host: PoolAddress, { clientUrls: urls }: EtcdMember): boolean =>
    urls.length === 0 || urls.map(hostIn).some((one) => one === host.address || !isIP(one))
  const stranger = members.find((one) => !hosts.some((host) => memberOf(host, [one]) && isAt(host, one)))
  return (
    stranger &&
    `the etcd member at ${stranger.peerUrls[0]} is not on a master or spare. Run \`holdfast update cluster\``
  )
}
