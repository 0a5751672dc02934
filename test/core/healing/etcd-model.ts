import { emptyRecord, type HealingRecord, type HostReport } from '../../../src/core/healing/pool.ts'

/** etcd's rules for members and writes. Source: `mayAddMember` and its neighbours in etcdserver/server.go. */

export interface Member {
  id: string
  host: string
  isLearner: boolean
  isStarted: boolean
}

/** One generation of etcd. */
export interface Etcd {
  generation: number
  members: Member[]
  /** How many IDs it has given out. */
  ids: number
  leader?: Member | undefined
  term: number
  /** The members that run and are connected to the leader. */
  connected: Member[]
  /** How many writes it has acknowledged. */
  acknowledged: number
  record: HealingRecord
  recordRevision: number
  reports: Map<string, { report: HostReport; atMs: number }>
}

/** A member's folder. */
export interface Data {
  etcd: Etcd
  id: string
  writes: number
}

/** A member that runs. It reaches those on the same side of a partition. */
export interface Process {
  data: Data
  side: number
}

const majority = (count: number): number => Math.floor(count / 2) + 1
const voting = (members: readonly Member[]): Member[] => members.filter(({ isLearner }) => !isLearner)
export const votersOf = ({ members }: Etcd): Member[] => voting(members)
export const hasQuorum = (etcd: Etcd, members: readonly Member[]): boolean =>
  voting(members).length >= majority(votersOf(etcd).length)

export const newEtcd = (generation: number, hosts: readonly string[], writes: number): Etcd => ({
  generation,
  members: hosts.map((host, at) => ({ id: `${generation}.${at}`, host, isLearner: false, isStarted: true })),
  ids: hosts.length,
  term: 0,
  connected: [],
  acknowledged: writes,
  record: emptyRecord,
  recordRevision: 0,
  reports: new Map(),
})

/** Keeps or elects a leader, which then acknowledges one write. A removed member takes no part. */
export function runRaft(etcd: Etcd, processOn: (host: string) => Process | undefined): void {
  const running = etcd.members.flatMap((member) => {
    const process = processOn(member.host)
    return process?.data.id === member.id ? { member, ...process } : []
  })
  const onSide = (side: number) => running.filter((one) => one.side === side)
  const connected =
    [0, 1].map(onSide).find((some) =>
      hasQuorum(
        etcd,
        some.map(({ member }) => member),
      ),
    ) ?? []
  const leader =
    connected.find(({ member }) => member === etcd.leader) ??
    connected.filter(({ member }) => !member.isLearner).sort((x, y) => y.data.writes - x.data.writes)[0]
  if (leader?.member !== etcd.leader) etcd.term += 1
  etcd.leader = leader?.member
  etcd.connected = connected.map(({ member }) => member)
  if (!leader) return
  if (leader.data.writes < etcd.acknowledged)
    throw new Error(`${leader.member.host} leads without all writes`)
  etcd.acknowledged += 1
  for (const { member, data } of connected) {
    member.isStarted = true
    data.writes = etcd.acknowledged
  }
}

/**
 * These three return false if etcd refuses.
 * @param needsAllVoters older releases accept no member while any voter is silent
 */
export function addLearner(etcd: Etcd, host: string, needsAllVoters: boolean): boolean {
  const voters = votersOf(etcd).length
  const needed = needsAllVoters || voters === 1 ? voters : majority(voters + 1)
  if (voting(etcd.connected).length < needed) return false
  if (etcd.members.some((member) => member.isLearner || member.host === host)) return false
  etcd.members.push({ id: `${etcd.generation}.${etcd.ids++}`, host, isLearner: true, isStarted: false })
  return true
}

/** A learner that has caught up is promoted even if it has died since. */
export function promote(etcd: Etcd, id: string): boolean {
  const member = etcd.members.find((one) => one.id === id)
  if (!member?.isLearner || !member.isStarted) return false
  member.isLearner = false
  return true
}

export function remove(etcd: Etcd, id: string): boolean {
  const member = etcd.members.find((one) => one.id === id)
  if (!member) return false
  const active = voting(etcd.connected)
  if (active.includes(member) && active.length - 1 < majority(votersOf(etcd).length - 1)) return false
  etcd.members = etcd.members.filter((one) => one !== member)
  return true
}
