import type { Machine } from '../../core/inventory.ts'
import type { EtcdConnection, EtcdIdentity } from '../../kube/etcd/client.ts'
import { askMembers, type MemberResponse } from '../../kube/etcd/members.ts'
import { type EtcdClients, etcdClients } from '../../kube/etcd/view.ts'
import { ETCD_NAMES, type EtcdName } from '../../spec/types.ts'

/** An etcd member, as reported by itself and its peers. */
export interface EtcdMember {
  id: string
  name: string
  voter: boolean
  /** The machine that runs it; undefined if no machine reported this id. */
  machine?: string
  /** Number of log entries applied; undefined if it did not respond. */
  appliedIndex?: number
  /** It responds, but is not connected to a leader. */
  isCutOff?: boolean
}

export interface EtcdStatus {
  members: EtcdMember[]
  /** The leader's machine; undefined while there is no leader. */
  leaderMachine?: string
  /** A member follows a leader that did not respond in time. */
  hasSilentLeader?: boolean
  /** The highest log index reported by any member. */
  highestIndex: number
  /** `NOSPACE` or `CORRUPT`. Either one makes etcd reject writes. */
  alarm?: string
}

/** Queries both etcd clusters on the given machines. A cluster is omitted if none of its members responds. */
type EtcdProbe = (machines: readonly Machine[]) => Promise<Partial<Record<EtcdName, EtcdStatus>>>

/** Queries each machine directly, so that a failed member does not hide the others. */
export function etcdProbe(identity: EtcdIdentity & Pick<EtcdConnection, 'proxy'>): EtcdProbe {
  // A tunnel first checks that its machine is still reachable.
  const timeoutMs = identity.proxy ? 3000 : 1000
  const clients = etcdClients(identity, timeoutMs)
  return (machines) => queryMembers(clients, machines, ETCD_NAMES)
}

export async function queryMembers(
  clients: EtcdClients,
  machines: readonly Machine[],
  etcds: readonly EtcdName[],
): ReturnType<EtcdProbe> {
  const probe = async (etcd: EtcdName): Promise<[EtcdName, EtcdStatus][]> => {
    const combined = await combine(await askMembers(clients, machines, etcd))
    return combined ? [[etcd, combined]] : []
  }
  return Object.fromEntries((await Promise.all(etcds.map(probe))).flat())
}

async function combine(answers: readonly MemberResponse<Machine>[]): Promise<EtcdStatus | undefined> {
  if (answers.length === 0) return undefined
  // A partitioned leader briefly keeps reporting itself as leader, so the highest term wins.
  const [leader] = answers
    .filter(({ status }) => status.leaderId === status.memberId)
    .sort((a, b) => b.status.raftTerm - a.status.raftTerm)
  // The leader's member list is the most current. A serializable read works even without a leader.
  for (const { client } of leader ? [leader, ...answers] : answers) {
    const list = await client.memberList({ linearizable: false }).catch(() => undefined)
    if (!list) continue
    const alarm = /alarm:\s*(\w+)/.exec(answers.flatMap(({ status }) => status.errors).join())?.[1]
    const isMember = (id: string | undefined): boolean => list.members.some((member) => member.id === id)
    return {
      members: list.members.map(({ id, name, isLearner }) => {
        const own = answers.find(({ status }) => status.memberId === id)
        const reported = own && { machine: own.machine.id, appliedIndex: own.status.raftAppliedIndex }
        const isCutOff = leader !== undefined && own !== undefined && !isMember(own.status.leaderId)
        return { id, name, voter: !isLearner, ...reported, ...(isCutOff ? { isCutOff } : {}) }
      }),
      leaderMachine: leader?.machine.id,
      ...(!leader && answers.some(({ status }) => isMember(status.leaderId))
        ? { hasSilentLeader: true }
        : {}),
      alarm,
      highestIndex: Math.max(...answers.map(({ status }) => status.raftIndex)),
    }
  }
  return undefined
}
