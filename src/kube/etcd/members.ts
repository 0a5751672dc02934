import { ports } from '../../base/constants.ts'
import { exitCodes } from '../../base/error-codes.ts'
import { HoldfastError } from '../../base/errors.ts'
import type { Host } from '../../base/exec/host.ts'
import { timeLimitMs } from '../../base/time-limit.ts'
import { untilClear } from '../../base/until.ts'
import { isNearlyFull } from '../../core/quorum/space.ts'
import type { EtcdName } from '../../spec/types.ts'
import { type EtcdClient, EtcdError, type EtcdMember, type EtcdStatus } from './client.ts'
import { type EtcdAccess, type EtcdClients, type EtcdMaster, etcdClients } from './view.ts'

const responseTimeoutMs = 5_000
const pollMs = 500
/** etcd refuses to remove a member while another has been connected for less than five seconds. */
const settleTimeoutMs = 60_000

export interface Defragmented {
  etcd: EtcdName
  machine: string
  beforeBytes: number
  afterBytes: number
}

/** Manages a cluster's etcd members remotely. */
export interface EtcdMembers {
  /** Versions of the reachable members. */
  versions(): Promise<{ machine: string; version: string }[]>
  /** Transfers leadership away from this machine. Simply stopping a leader would force an election. */
  moveLeaders(machineId: string): Promise<void>
  /**
   * Makes a seat's member the leader.
   * @throws HoldfastError `leader-not-moved`.
   */
  lead(etcd: EtcdName, seat: string): Promise<void>
  /**
   * Returns the unused space in each member's database to the disk, one member at a time. A member serves no requests
   * while it is defragmented, so the leader transfers leadership first.
   * @throws HoldfastError `not-defragmented` if a member is unreachable, because blocking another could break quorum.
   */
  defragment(etcd: EtcdName, progress: (detail: string) => void): Promise<Defragmented[]>
  /**
   * Removes a seat's members while they are still running, once there are `voters` voters and the others are reachable.
   * @param hostOf runs commands on a master.
   * @throws HoldfastError `member-not-removed`.
   */
  remove(
    seat: string,
    voters: number,
    hostOf: (machine: string) => Promise<Host>,
    progress: (detail: string) => void,
  ): Promise<void>
  /** Disarms `NOSPACE` if every master's database is well below its quota, such as after a quota increase. */
  disarmIfBelowQuota(): Promise<void>
  close(): void
}

export interface MemberResponse<Master = EtcdMaster> {
  client: EtcdClient
  machine: Master
  status: EtcdStatus
}

/** Asks all members for their status in parallel, and omits the unreachable ones. */
export async function askMembers<Master extends Pick<EtcdMaster, 'address'>>(
  clients: EtcdClients,
  masters: readonly Master[],
  etcd: EtcdName,
): Promise<MemberResponse<Master>[]> {
  const asked = masters.map(async (machine) => {
    const client = clients.of(machine, etcd)
    const status = await client.status().catch(() => undefined)
    return status ? [{ client, machine, status }] : []
  })
  return (await Promise.all(asked)).flat()
}

const isLeader = ({ status }: MemberResponse): boolean => status.memberId === status.leaderId

/** Returns the seats of the unreachable members. */
const unreachableAmong = (members: readonly EtcdMember[], answers: readonly MemberResponse[]): string[] =>
  members
    .filter(({ id }) => !answers.some(({ status }) => status.memberId === id))
    .map(({ id, name }) => name || id)

/** The caller closes it. */
export function etcdMembers({ names, identity, masters }: EtcdAccess): EtcdMembers {
  const clients = etcdClients(identity, responseTimeoutMs)
  const ask = (etcd: EtcdName): Promise<MemberResponse[]> => askMembers(clients, masters, etcd)

  /** Returns what it is still waiting for. */
  async function tryRemove(
    etcd: EtcdName,
    seat: string,
    voters: number,
    hostOf: (machine: string) => Promise<Host>,
  ): Promise<string | undefined> {
    const answers = await ask(etcd)
    const via = answers.find(isLeader)
    if (!via) return `etcd ${etcd} has no leader`
    const { members } = await via.client.memberList()
    const member = members.find(({ name }) => name === seat)
    if (!member) return undefined
    const others = members.filter(({ id }) => id !== member.id)
    const unreachable = unreachableAmong(others, answers)
    if (unreachable.length > 0) return `no response from ${unreachable.join(', ')}`
    const learner = members.find(({ isLearner }) => isLearner)
    if (learner) return `${learner.name || learner.id} is still a learner`
    if (members.length < voters) return `etcd ${etcd} has ${members.length} of ${voters} voters`
    const address = masters.find((master) => master.seat === seat)?.address
    const hangs = !answers.some(({ status }) => status.memberId === member.id)
    if (hangs && address) await killPeerConnections(await hostOf(via.machine.id), etcd, address)
    await via.client.memberRemove(member.id)
    return undefined
  }

  return {
    async versions() {
      const answers = (await Promise.all(names.map(ask))).flat()
      return answers.map(({ machine, status }) => ({ machine: machine.id, version: status.version }))
    },
    async moveLeaders(machineId) {
      for (const etcd of names) {
        const answers = await ask(etcd)
        const leader = answers.find(isLeader)
        // Masters are replaced in order, so the last one can stay the leader longest.
        const next = answers.findLast(({ status }) => status !== leader?.status && !status.isLearner)
        if (leader?.machine.id === machineId && next) await leader.client.moveLeader(next.status.memberId)
      }
    },
    async lead(etcd, seat) {
      const seats = masters.flatMap((master) => master.seat ?? []).sort()
      if (!seats.includes(seat)) {
        throw new HoldfastError('leader-not-moved', `Master "${seat}" not found`, {
          remedy: `Valid masters: ${seats.join(', ')}.`,
          exitCode: exitCodes.badInput,
        })
      }
      const answers = await ask(etcd)
      const leader = answers.find(isLeader)
      const next = answers.find(({ machine }) => machine.seat === seat)
      if (!leader || !next || next.status.isLearner) {
        const reason = !leader ? 'there is no leader' : next ? 'it is still a learner' : 'it is unreachable'
        throw new HoldfastError('leader-not-moved', `Master ${seat} cannot lead etcd ${etcd}: ${reason}`, {
          remedy: 'Check `holdfast etcd status`.',
        })
      }
      if (next !== leader) await leader.client.moveLeader(next.status.memberId)
    },
    async defragment(etcd, progress) {
      const done: Defragmented[] = []
      for (;;) {
        const answers = await ask(etcd)
        const rest = answers.filter(({ machine }) => !done.some((one) => one.machine === machine.id))
        const next = rest.find((one) => !isLeader(one)) ?? rest[0]
        const members = (await answers.find(isLeader)?.client.memberList())?.members
        const unreachable = members ? unreachableAmong(members, answers) : ['a leader']
        if (unreachable.length > 0) throw notDefragmented(etcd, unreachable)
        if (!next) {
          // A member that is still full raises the alarm again on the next write.
          const leader = answers.find(isLeader)?.client
          if (leader) await disarmNoSpace(leader)
          return done
        }
        const { client, machine, status } = next
        progress(machine.id)
        const follower = answers.find((one) => one !== next && !one.status.isLearner)
        if (isLeader(next) && follower) await client.moveLeader(follower.status.memberId)
        await client.defragment(timeLimitMs(status.dbSizeBytes))
        const { dbSizeBytes: afterBytes } = await client.status()
        done.push({ etcd, machine: machine.id, beforeBytes: status.dbSizeBytes, afterBytes })
      }
    },
    async remove(seat, voters, hostOf, progress) {
      // Remove `main` last, so that the master keeps serving until then.
      for (const etcd of names.toReversed()) {
        const attempt = (): Promise<string | undefined> =>
          tryRemove(etcd, seat, voters, hostOf).catch((error: unknown) => {
            if (error instanceof EtcdError) return error.message
            throw error
          })
        const reason = await untilClear(attempt, { timeoutMs: settleTimeoutMs, everyMs: pollMs, progress })
        if (reason !== undefined) throw notRemoved(seat, reason)
      }
    },
    async disarmIfBelowQuota() {
      for (const etcd of names) {
        const answers = await ask(etcd)
        const belowQuota = answers.filter(
          ({ machine, status }) => !isNearlyFull(status.dbSizeBytes, machine.quotaBytes?.[etcd] ?? 0),
        )
        const leader = answers.find(isLeader)?.client
        if (!leader || belowQuota.length < (await leader.memberList()).members.length) continue
        await disarmNoSpace(leader)
      }
    },
    close: clients.close,
  }
}

export async function disarmNoSpace(leader: EtcdClient): Promise<void> {
  for (const alarm of await leader.alarms()) if (alarm.type === 'NOSPACE') await leader.disarm(alarm)
}

/**
 * When a leader removes a member, it first closes the peer connections, and TLS sends a message on each one. A hung
 * member no longer reads, so once the buffers are full, this blocks all writes for up to five seconds.
 */
export async function killPeerConnections(leader: Host, etcd: EtcdName, address: string): Promise<void> {
  const port = `:${ports.etcd[etcd].peer}`
  const which = ['dst', address, 'and', '(', 'dport', '=', port, 'or', 'sport', '=', port, ')']
  await leader.run(['ss', '--kill', '--tcp', '--numeric', ...which])
}

const notDefragmented = (etcd: EtcdName, unreachable: readonly string[]) =>
  new HoldfastError(
    'not-defragmented',
    `Cannot defragment etcd ${etcd}: no response from ${unreachable.join(', ')}`,
    { remedy: 'Wait until `holdfast validate cluster` reports no problems, then rerun the command.' },
  )

const notRemoved = (seat: string, reason: string) =>
  new HoldfastError('member-not-removed', `Cannot remove master ${seat} from etcd: ${reason}`, {
    remedy: 'Check `holdfast validate cluster`, then rerun the command.',
  })
