import { setTimeout as sleep } from 'node:timers/promises'
import type { Cloud, Machine } from '../clouds/cloud.ts'
import type { Defragmented } from '../clouds/own-etcd.ts'
import { ports } from '../common/constants.ts'
import { HoldfastError } from '../common/errors.ts'
import { timeLimitMs } from '../common/time-limit.ts'
import { type EtcdClient, EtcdError, type EtcdMember, type EtcdStatus, etcdClient } from '../etcd/client.ts'
import type { Host } from '../hosts/host.ts'
import { ETCD_NAMES, type EtcdName } from '../spec/types.ts'
import { type OperatorCredentials, operatorCredentials } from './credentials.ts'
import type { Operation } from './operation.ts'

const answerTimeoutMs = 5_000
const pollMs = 500
/** etcd refuses to remove a member while another one was connected for less than five seconds. */
const settleTimeoutMs = 60_000
/** A database that takes more of its quota would soon be full again. */
const fullShare = 0.9

/** Changes the members of both etcd clusters from outside. */
export interface EtcdMembers {
  /** Versions of the members that answer. */
  versions(): Promise<{ machine: string; version: string }[]>
  /** If this machine leads, another voter takes over. Just stopping a leader would cost an election. */
  moveLeaders(machineId: string): Promise<void>
  /**
   * Makes a seat's member the leader.
   * @throws HoldfastError `leader-not-moved`.
   */
  lead(etcd: EtcdName, seat: string): Promise<void>
  /**
   * Gives unused space of every member's file back to the disk, one member after the other. Each serves nothing
   * meanwhile, so a leader hands over first.
   * @throws HoldfastError `not-defragmented` if a member does not answer: then the next one could cost the quorum.
   */
  defragment(etcd: EtcdName, progress: (detail: string) => void): Promise<Defragmented[]>
  /**
   * Removes a seat's members while they still run, once there are `voters` and all others answer.
   * @param hostOf runs commands on a master.
   * @throws HoldfastError `member-not-removed`.
   */
  remove(
    seat: string,
    voters: number,
    hostOf: Cloud['host'],
    progress: (detail: string) => void,
  ): Promise<void>
  /** Ends the alarm `NOSPACE` if every master's quota has room for its database, as after the quota was raised. */
  disarmIfRoomy(): Promise<void>
  close(): void
}

interface Answer {
  client: EtcdClient
  machine: Machine
  status: EtcdStatus
}

const leads = ({ status }: Answer): boolean => status.memberId === status.leaderId

/** Returns the seats of the members that did not answer. */
const silentAmong = (members: readonly EtcdMember[], answers: readonly Answer[]): string[] =>
  members
    .filter(({ id }) => !answers.some(({ status }) => status.memberId === id))
    .map(({ id, name }) => name || id)

/** Lets `action` change the members of a cluster whose masters run agents. */
export async function withEtcdMembers<T>(
  { operation, cloud, cluster }: { operation: Operation; cloud: Cloud; cluster: string },
  action: (members: EtcdMembers) => Promise<T>,
): Promise<T> {
  const { machines } = await cloud.observe(cluster)
  const masters = machines.filter(({ role }) => role === 'master')
  const members = etcdMembers(
    await operatorCredentials(operation, cluster),
    masters.sort((one, other) => one.id.localeCompare(other.id)),
  )
  try {
    return await action(members)
  } finally {
    members.close()
  }
}

/** @param masters in the order of their names. */
export function etcdMembers(
  { etcd: pair, etcdCaPem, proxy }: OperatorCredentials,
  masters: readonly Machine[],
): EtcdMembers {
  const clients = new Map<string, EtcdClient>()
  const clientOf = ({ address }: Machine, etcd: EtcdName): EtcdClient => {
    const endpoint = `https://${address}:${ports.etcd[etcd].client}`
    const known = clients.get(endpoint)
    if (known) return known
    const identity = { ca: etcdCaPem, cert: pair.certPem, key: pair.keyPem, proxy }
    const made = etcdClient({ endpoints: [endpoint], ...identity, timeoutMs: answerTimeoutMs })
    clients.set(endpoint, made)
    return made
  }
  const ask = async (etcd: EtcdName): Promise<Answer[]> => {
    const asked = masters.map(async (machine): Promise<Answer[]> => {
      const client = clientOf(machine, etcd)
      const status = await client.status().catch(() => undefined)
      return status ? [{ client, machine, status }] : []
    })
    return (await Promise.all(asked)).flat()
  }

  /** Returns what it is still waiting for. */
  async function tryRemove(
    etcd: EtcdName,
    seat: string,
    voters: number,
    hostOf: Cloud['host'],
  ): Promise<string | undefined> {
    const answers = await ask(etcd)
    const via = answers.find(leads)
    if (!via) return `etcd ${etcd} has no leader`
    const { members } = await via.client.memberList()
    const member = members.find(({ name }) => name === seat)
    if (!member) return undefined
    const others = members.filter(({ id }) => id !== member.id)
    const silent = silentAmong(others, answers)
    if (silent.length > 0) return `${silent.join(', ')} does not answer`
    const learner = members.find(({ isLearner }) => isLearner)
    if (learner) return `${learner.name || learner.id} does not vote yet`
    if (members.length < voters) return `etcd ${etcd} has ${members.length} of ${voters} voters`
    const address = masters.find(({ userData }) => userData?.seat === seat)?.address
    const hangs = !answers.some(({ status }) => status.memberId === member.id)
    if (hangs && address) await endConnections(await hostOf(via.machine.id), etcd, address)
    await via.client.memberRemove(member.id)
    return undefined
  }

  return {
    async versions() {
      const answers = (await Promise.all(ETCD_NAMES.map(ask))).flat()
      return answers.map(({ machine, status }) => ({ machine: machine.id, version: status.version }))
    },
    async moveLeaders(machineId) {
      for (const etcd of ETCD_NAMES) {
        const answers = await ask(etcd)
        const leader = answers.find(leads)
        // Masters are replaced in order, so the last one can lead for the longest time.
        const next = answers.findLast(({ status }) => status !== leader?.status && !status.isLearner)
        if (leader?.machine.id === machineId && next) await leader.client.moveLeader(next.status.memberId)
      }
    },
    async lead(etcd, seat) {
      const seats = masters.flatMap(({ userData }) => userData?.seat ?? []).sort()
      if (!seats.includes(seat)) {
        throw new HoldfastError('leader-not-moved', `There is no master in seat ${seat}`, {
          remedy: `Choose one of: ${seats.join(', ')}.`,
          exitCode: 2,
        })
      }
      const answers = await ask(etcd)
      const leader = answers.find(leads)
      const next = answers.find(({ machine }) => machine.userData?.seat === seat)
      if (!leader || !next || next.status.isLearner) {
        const reason = !leader ? 'there is no leader' : next ? 'it does not vote yet' : 'it does not answer'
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
        const next = rest.find((one) => !leads(one)) ?? rest[0]
        const members = (await answers.find(leads)?.client.memberList())?.members
        const silent = members ? silentAmong(members, answers) : ['a leader']
        if (silent.length > 0) throw notDefragmented(etcd, silent)
        if (!next) {
          // A member that is still full raises it again at the next write.
          const leader = answers.find(leads)?.client
          for (const alarm of (await leader?.alarms()) ?? [])
            if (alarm.type === 'NOSPACE') await leader?.disarm(alarm)
          return done
        }
        const { client, machine, status } = next
        progress(machine.id)
        const follower = answers.find((one) => one !== next && !one.status.isLearner)
        if (leads(next) && follower) await client.moveLeader(follower.status.memberId)
        await client.defragment(timeLimitMs(status.dbSizeBytes))
        const { dbSizeBytes: afterBytes } = await client.status()
        done.push({ etcd, machine: machine.id, beforeBytes: status.dbSizeBytes, afterBytes })
      }
    },
    async remove(seat, voters, hostOf, progress) {
      const deadline = performance.now() + settleTimeoutMs
      // `main` comes last, because the master works until then.
      for (const etcd of ETCD_NAMES.toReversed()) {
        for (;;) {
          const waiting = await tryRemove(etcd, seat, voters, hostOf).catch((error: unknown) => {
            if (error instanceof EtcdError) return error.message
            throw error
          })
          if (waiting === undefined) break
          progress(waiting)
          if (performance.now() > deadline) throw notRemoved(seat, waiting)
          await sleep(pollMs)
        }
      }
    },
    async disarmIfRoomy() {
      for (const etcd of ETCD_NAMES) {
        const answers = await ask(etcd)
        const roomy = answers.filter(
          ({ machine, status }) =>
            status.dbSizeBytes < fullShare * (machine.userData?.settings?.etcdQuotaBytes?.[etcd] ?? 0),
        )
        const leader = answers.find(leads)?.client
        if (!leader || roomy.length < (await leader.memberList()).members.length) continue
        for (const alarm of await leader.alarms()) if (alarm.type === 'NOSPACE') await leader.disarm(alarm)
      }
    },
    close() {
      for (const client of clients.values()) client.close()
    },
  }
}

/**
 * Before a leader removes a member, it closes its connections, and TLS sends a message on each of them. A hanging
 * member no longer reads, so once the buffers are full, this blocks all writes for up to five seconds.
 */
async function endConnections(leader: Host, etcd: EtcdName, address: string): Promise<void> {
  const port = `:${ports.etcd[etcd].peer}`
  const which = ['dst', address, 'and', '(', 'dport', '=', port, 'or', 'sport', '=', port, ')']
  await leader.run(['ss', '--kill', '--tcp', '--numeric', ...which])
}

const notDefragmented = (etcd: EtcdName, silent: readonly string[]) =>
  new HoldfastError(
    'not-defragmented',
    `Members of etcd ${etcd} were not defragmented: no answer from ${silent.join(', ')}`,
    { remedy: 'Wait until `holdfast validate cluster` reports no problem, then run the same command again.' },
  )

const notRemoved = (seat: string, reason: string) =>
  new HoldfastError('member-not-removed', `Master ${seat} could not leave etcd: ${reason}`, {
    remedy: 'Check `holdfast validate cluster`, then run the same command again.',
  })
