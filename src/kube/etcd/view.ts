import { ports } from '../../base/constants.ts'
import type { RunningEtcd } from '../../core/healing/cluster.ts'
import { generationOf } from '../../core/quorum/records.ts'
import type { EtcdName } from '../../spec/types.ts'
import { type EtcdClient, type EtcdIdentity, type EtcdMember, type EtcdStatus, etcdClient } from './client.ts'

/** A machine that runs etcd members. */
export interface EtcdMaster {
  id: string
  address: string
  /** The name of its members. */
  seat?: string | undefined
  quotaBytes?: Record<EtcdName, number> | undefined
}

/** How an operator reaches the members of a cluster. */
export interface EtcdAccess {
  names: readonly EtcdName[]
  /** Contains a private key, so keep it in memory only. */
  identity: EtcdIdentity & { proxy?: string | undefined }
  /** Sorted by name. */
  masters: readonly EtcdMaster[]
}

export interface EtcdClients {
  of(master: Pick<EtcdMaster, 'address'>, etcd: EtcdName): EtcdClient
  close(): void
}

/** A request waits this long for the connection of another. Either one may fail alone. */
const sharesConnectionMs = 300

/** One lazily created client per member. */
export function etcdClients(identity: EtcdAccess['identity'], timeoutMs: number): EtcdClients {
  const clients = new Map<string, EtcdClient>()
  return {
    of({ address }, etcd) {
      const endpoint = `https://${address}:${ports.etcd[etcd].client}`
      const client =
        clients.get(endpoint) ??
        etcdClient({ endpoints: [endpoint], ...identity, timeoutMs, sharesConnectionMs })
      clients.set(endpoint, client)
      return client
    },
    close() {
      for (const client of clients.values()) client.close()
    },
  }
}

/** One etcd cluster, seen from outside. */
export interface EtcdView<Master = EtcdMaster> {
  members: EtcdMember[]
  /** One per machine. `status` is undefined if it is unreachable. `serves`: it served a linearizable member list. */
  statuses: {
    machine: Master
    status: EtcdStatus | undefined
    serves: boolean
    list?: { members: EtcdMember[] } | undefined
  }[]
}

/** Queries all members in parallel. Works without quorum. */
export async function viewEtcd<Master extends EtcdMaster>(
  clients: EtcdClients,
  masters: readonly Master[],
  etcd: EtcdName,
): Promise<EtcdView<Master>> {
  const statuses = await Promise.all(
    masters.map(async (machine) => {
      const client = clients.of(machine, etcd)
      const [status, list] = await Promise.all([
        client.status().catch(() => undefined),
        client.memberList({ linearizable: true }).catch(() => undefined),
      ])
      return { machine, status, serves: list !== undefined, list }
    }),
  )
  const agreed = statuses.find(({ list }) => list !== undefined)?.list
  if (agreed) return { members: agreed.members, statuses }
  const leader = statuses.find(({ status }) => status && status.leaderId === status.memberId)
  const answering = leader ?? statuses.find(({ status }) => status !== undefined)
  if (!answering) return { members: [], statuses }
  const { members } = await clients.of(answering.machine, etcd).memberList({ linearizable: false })
  return { members, statuses }
}

/** Why a member is not a healthy voter; undefined if it is one. Pure. */
export function memberError(member: EtcdMember, { statuses }: EtcdView): string | undefined {
  const name = member.name || member.id
  if (member.isLearner) return `${name} is still a learner`
  if (member.name === '') return `${name} has not started`
  const reported = statuses.find(({ status }) => status?.memberId === member.id)
  if (!reported) return `${name} is unreachable`
  // In an asymmetric partition, a member hears from the leader but cannot reach it.
  const isAlone = !reported.serves && statuses.some(({ serves }) => serves)
  return isAlone ? `${name} is reachable but cannot serve linearizable reads` : undefined
}

/** Alarms, and a missing leader. Pure. */
export const clusterErrors = ({ statuses }: EtcdView): string[] => [
  ...statuses.flatMap(({ machine, status }) =>
    (status?.errors ?? []).map((error) => `${machine.id}: ${error}`),
  ),
  ...(statuses.some(({ status }) => status && status.leaderId === status.memberId) ? [] : ['no leader']),
]

export interface MemberStatus {
  etcd: EtcdName
  /** Empty until the member has started once. */
  seat: string
  id: string
  /** `silent`: unreachable. `stuck`: reachable, but not serving requests. */
  state: 'leader' | 'follower' | 'learner' | 'silent' | 'stuck'
  machine?: string
  sizeBytes?: number
  quotaBytes: number
  revision?: number
  /** The member's alarms, such as `NOSPACE` or `CORRUPT`. */
  errors: string[]
  /** Only on existing hosts. */
  url?: string
}

/** Pure. */
export const memberStatuses = (
  etcd: EtcdName,
  { members, statuses }: EtcdView,
  quotaBytes: number,
): MemberStatus[] =>
  members.map(({ id, name: seat, isLearner }) => {
    const common = { etcd, seat, id, quotaBytes }
    const reported = statuses.find(({ status }) => status?.memberId === id)
    if (!reported?.status) return { ...common, state: 'silent', errors: [] }
    const { leaderId, dbSizeBytes: sizeBytes, revision, errors } = reported.status
    const state = isLearner ? 'learner' : !reported.serves ? 'stuck' : leaderId === id ? 'leader' : 'follower'
    return { ...common, state, machine: reported.machine.id, sizeBytes, revision, errors }
  })

export const runningEtcd = ({
  name: host,
  status,
  members,
}: {
  name: string
  status?: EtcdStatus
  members?: readonly { isLearner: boolean }[]
}): RunningEtcd | undefined =>
  status && {
    host,
    clusterId: status.clusterId,
    memberId: status.memberId,
    generation: generationOf(status.revision),
    isAlone: members?.filter(({ isLearner }) => !isLearner).length === 1,
  }
