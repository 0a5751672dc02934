import type { Machine } from '../clouds/cloud.ts'
import { ports } from '../common/constants.ts'
import { type EtcdClient, type EtcdConnection, type EtcdIdentity, etcdClient } from '../etcd/client.ts'
import type { EtcdName } from '../spec/types.ts'

/** One member of an etcd cluster, as reported by itself and its peers. */
export interface EtcdMember {
  id: string
  name: string
  voter: boolean
  /** The machine that runs it; undefined if no machine reported this id. */
  machine?: string
  /** Number of log entries applied; undefined if it did not answer. */
  appliedIndex?: number
  /** It answers, but hears no leader. */
  isCutOff?: boolean
}

export interface EtcdStatus {
  members: EtcdMember[]
  /** The leader's machine; undefined while there is no leader. */
  leaderMachine?: string
  /** The highest log index reported by any member. */
  highestIndex: number
}

/** Asks the given machines about both etcd clusters. A cluster without any answer is left out. */
export type EtcdProbe = (machines: readonly Machine[]) => Promise<Partial<Record<EtcdName, EtcdStatus>>>

/** Asks each machine at its own address, so that a dead member hides no other. */
export function etcdProbe(identity: EtcdIdentity & Pick<EtcdConnection, 'proxy'>): EtcdProbe {
  // A tunnel first checks that its machine still answers.
  const timeoutMs = identity.proxy ? 3000 : 1000
  const clients = new Map<string, EtcdClient>()
  const clientAt = (endpoint: string): EtcdClient => {
    const client = clients.get(endpoint) ?? etcdClient({ ...identity, endpoints: [endpoint], timeoutMs })
    clients.set(endpoint, client)
    return client
  }
  const probe = async (machines: readonly Machine[], etcd: EtcdName): Promise<EtcdStatus | undefined> => {
    const answers = await Promise.all(
      machines.map(async ({ id, address }) => {
        const client = clientAt(`https://${address}:${ports.etcd[etcd].client}`)
        const status = await client.status().catch(() => undefined)
        return status && { machine: id, client, status }
      }),
    )
    return combine(answers.filter((answer) => answer !== undefined))
  }
  return async (machines) => {
    const [main, events] = await Promise.all([probe(machines, 'main'), probe(machines, 'events')])
    return { ...(main ? { main } : {}), ...(events ? { events } : {}) }
  }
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
    const isMember = (id: string | undefined): boolean => list.members.some((member) => member.id === id)
    return {
      members: list.members.map(({ id, name, isLearner }) => {
        const own = answers.find(({ status }) => status.memberId === id)
        const said = own && { machine: own.machine, appliedIndex: own.status.raftAppliedIndex }
        const isCutOff = leader !== undefined && own !== undefined && !isMember(own.status.leaderId)
        return { id, name, voter: !isLearner, ...said, ...(isCutOff ? { isCutOff } : {}) }
      }),
      ...(leader ? { leaderMachine: leader.machine } : {}),
      highestIndex: Math.max(...answers.map(({ status }) => status.raftIndex)),
    }
  }
  return undefined
}
