import type { Machine } from '../../core/inventory.ts'
import type { EtcdClient, EtcdConnection, EtcdIdentity } from '../../kube/etcd/client.ts'
import { type EtcdClients, etcdClients } from '../../kube/etcd/view.ts'
import { ETCD_NAMES, type EtcdName } from '../../spec/types.ts'

/** One member of an etcd cluster, as reported by itself and its peers. */
export interface EtcdMember {
  id: string
  name: string
  voter: boolean
  /** The machine that runs it; undefined if no machine reported this id. */
  machine?: string
  /** Number of log entries applied; undefined if it did not answer. */
  appliedIndex?: number
  /** It answers, but is not connected to a leader. */
  isCutOff?: boolean
}

export interface EtcdStatus {
  members: EtcdMember[]
  /** The leader's machine; undefined while there is no leader. */
  leaderMachine?: string
  /** A member follows a leader that did not answer in time. */
  hasSilentLeader?: boolean
  /** The highest log index reported by any member. */
  highestIndex: number
  /** `NOSPACE` or `CORRUPT`. With either, it takes no writes. */
  alarm?: string
}

/** Asks the given machines about both etcd clusters. A cluster without any answer is left out. */
type EtcdProbe = (machines: readonly Machine[]) => Promise<Partial<Record<EtcdName, EtcdStatus>>>

/** Asks each machine at its own address, so that a dead member hides no other. */
export function etcdProbe(identity: EtcdIdentity & Pick<EtcdConnection, 'proxy'>): EtcdProbe {
  // A tunnel first checks that its machine still answers.
  const timeoutMs = identity.proxy ? 3000 : 1000
  const clients = etcdClients(identity, timeoutMs)
  return (machines) => askMembers(clients, machines, ETCD_NAMES)
}

export async function askMembers(
  clients: EtcdClients,
  machines: readonly Machine[],
  etcds: readonly EtcdName[],
): ReturnType<EtcdProbe> {
  const probe = async (etcd: EtcdName): Promise<[EtcdName, EtcdStatus][]> => {
    const answers = await Promise.all(
      machines.map(async (machine) => {
        const client = clients.of(machine, etcd)
        const status = await client.status().catch(() => undefined)
        return status && { machine: machine.id, client, status }
      }),
    )
    const combined = await combine(answers.filter((answer) => answer !== undefined))
    return combined ? [[etcd, combined]] : []
  }
  return Object.fromEntries((await Promise.all(etcds.map(probe))).flat())
}

interface Answer {
  machine: string
  client: EtcdClient
  status: Awaited<ReturnType<EtcdClient['status']>>
}

async function combine(answers: readonly Answer[]): Promise<EtcdStatus | undefined> {
  if (answers.length === 0) return undefined
  // A leader that was cut off claims to lead for a moment longer.
  const [leader] = answers
    .filter(({ status }) => status.leaderId === status.memberId)
    .sort((a, b) => b.status.raftTerm - a.status.raftTerm)
  // The leader's member list is the most current. Lists that need no quorum work even without a leader.
  for (const { client } of leader ? [leader, ...answers] : answers) {
    const list = await client.memberList({ linearizable: false }).catch(() => undefined)
    if (!list) continue
    const alarm = /alarm:\s*(\w+)/.exec(answers.flatMap(({ status }) => status.errors).join())?.[1]
    const isMember = (id: string | undefined): boolean => list.members.some((member) => member.id === id)
    return {
      members: list.members.map(({ id, name, isLearner }) => {
        const own = answers.find(({ status }) => status.memberId === id)
        const reported = own && { machine: own.machine, appliedIndex: own.status.raftAppliedIndex }
        const isCutOff = leader !== undefined && own !== undefined && !isMember(own.status.leaderId)
        return { id, name, voter: !isLearner, ...reported, ...(isCutOff ? { isCutOff } : {}) }
      }),
      leaderMachine: leader?.machine,
      ...(!leader && answers.some(({ status }) => isMember(status.leaderId))
        ? { hasSilentLeader: true }
        : {}),
      alarm,
      highestIndex: Math.max(...answers.map(({ status }) => status.raftIndex)),
    }
  }
  return undefined
}
