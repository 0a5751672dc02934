import type { ClusterView, ViewedMember } from '../../../core/quorum/member.ts'
import { type EtcdClient, type EtcdMember, type EtcdStatus, etcdClient } from '../../../kube/etcd/client.ts'
import { clientUrl } from '../../../kube/etcd/member-flags.ts'
import type { EtcdName } from '../../../spec/types.ts'
import { readEtcdClientPki } from '../../etcd/client-pki.ts'

/** The request timeout after which a member counts as unreachable. */
const statusTimeoutMs = { forming: 500, formed: 1_500 } as const

/** The members of one etcd cluster, seen from one machine. */
export interface EtcdWatch {
  /** Responses from the `expected` cluster take precedence over those from any other cluster. */
  view(expected?: string): Promise<
    | {
        view: ClusterView
        members: EtcdMember[]
        clusterId: string
        /** The highest applied index among the members that responded. */
        applied: number
        /** The size of their largest database. */
        sizeBytes: number
      }
    | undefined
  >
  /** Tries each member until one is reachable. Used for membership changes. */
  any: EtcdClient
  close(): void
}

interface ReachableMember {
  client: EtcdClient
  status: EtcdStatus
}

interface Listed {
  list: EtcdMember[]
  clusterId: string
  /** The IDs of the members that served a linearizable read. */
  served: ReadonlySet<string>
}

const hasLeader = ({ leaderId }: EtcdStatus): boolean => leaderId !== '0000000000000000'

/** Queries the `own` seat first, then the other `seats` in order. */
export async function watchEtcd(
  cluster: string,
  etcd: EtcdName,
  own: string,
  seats: string[],
  phase: 'forming' | 'formed',
): Promise<EtcdWatch> {
  const tls = await readEtcdClientPki()
  const url = (seat: string): string => clientUrl(cluster, etcd, seat)
  const others = seats.filter((seat) => seat !== own)
  const clients = new Map(
    [own, ...others].map((seat) => [
      seat,
      etcdClient({ ...tls, endpoints: [url(seat)], timeoutMs: statusTimeoutMs[phase] }),
    ]),
  )
  // Other members are tried first, because our own may be a learner, which rejects linearizable reads.
  const any = etcdClient({ ...tls, endpoints: [...others, own].map(url), timeoutMs: 10_000 })

  /** Finds the members that serve a linearizable read. Returns the first member list, linearizable if possible. */
  async function members(answering: readonly ReachableMember[]): Promise<Listed | undefined> {
    const asked = answering.map(async ({ client, status }) => {
      if (!hasLeader(status)) return undefined
      const list = await client.memberList({ linearizable: true }).catch(() => undefined)
      return list && { ...list, by: status.memberId }
    })
    const strong = (await Promise.all(asked)).flatMap((list) => list ?? [])
    const [first] = strong
    if (first) {
      const { members: list, clusterId } = first
      return { list, clusterId, served: new Set(strong.map(({ by }) => by)) }
    }
    for (const { client } of answering) {
      const answer = await client.memberList({ linearizable: false }).catch(() => undefined)
      if (answer) return { list: answer.members, clusterId: answer.clusterId, served: new Set() }
    }
    return undefined
  }

  return {
    any,
    close() {
      for (const client of [...clients.values(), any]) client.close()
    },
    async view(expected) {
      const asked = [...clients.values()].map(async (client): Promise<ReachableMember[]> => {
        const status = await client.status().catch(() => undefined)
        return status ? [{ client, status }] : []
      })
      const answering = (await Promise.all(asked)).flat()
      const isOther = ({ status }: ReachableMember): boolean =>
        expected !== undefined && status.clusterId !== expected
      const found = await members(answering.sort((a, b) => Number(isOther(a)) - Number(isOther(b))))
      if (!found) return undefined
      const states = answering
        .map(({ status }) => status)
        .filter(({ clusterId }) => clusterId === found.clusterId)
      const viewed = found.list.map((member): ViewedMember => {
        const state = states.find(({ memberId }) => memberId === member.id)
        // Having a leader is not enough: in a one-way partition, a member hears the leader but cannot reach it.
        const healthy = member.isLearner
          ? state !== undefined && hasLeader(state)
          : found.served.has(member.id)
        return {
          id: member.id,
          name: member.name,
          isLearner: member.isLearner,
          answers: state !== undefined,
          healthy,
          // etcd itself rejects a premature promotion.
          ...(member.isLearner ? { caughtUp: healthy } : {}),
        }
      })
      return {
        view: {
          clusterId: found.clusterId,
          quorum: found.served.size > 0,
          // An empty etcd is at revision 1, and nothing is written before the first apiserver starts.
          written: states.some(({ revision }) => revision > 1),
          members: viewed,
        },
        members: found.list,
        clusterId: found.clusterId,
        applied: Math.max(0, ...states.map(({ raftAppliedIndex }) => raftAppliedIndex)),
        sizeBytes: Math.max(0, ...states.map(({ dbSizeBytes }) => dbSizeBytes)),
      }
    },
  }
}
