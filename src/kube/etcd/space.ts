import { messageOf } from '../../base/errors.ts'
import { timeLimitMs } from '../../base/time-limit.ts'
import { isNearlyFull, toDefragment } from '../../core/quorum/space.ts'
import { type EtcdClient, EtcdError } from './client.ts'

/** etcd's default. Version 3.5 does not report its quota. */
export const defaultQuotaBytes = 2 * 2 ** 30

const mebibytes = (bytes: number): number => Math.round(bytes / 2 ** 20)

/** Skips unreachable members: removed seats keep their records, and other duties report real outages. */
async function reachableAmong(clients: readonly EtcdClient[]) {
  const answers = await Promise.allSettled(
    clients.map(async (client) => ({ client, ...(await client.status()) })),
  )
  return answers
    .flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value] : []))
    .map(({ client, dbSizeBytes, dbSizeInUseBytes, leaderId, memberId, revision }) => ({
      client,
      memberId,
      revision,
      sizeBytes: dbSizeBytes,
      inUseBytes: dbSizeInUseBytes,
      leads: leaderId === memberId,
    }))
}

/** Exists only while that member's disk is too full. A full etcd still allows deleting it. */
const lowDiskKey = (memberId: string): string => `/holdfast/low-disk/${memberId}`
/** The next WAL segment. */
const reserveBytes = 64 * 2 ** 20

/**
 * Defragmenting writes a second copy of the live data, and etcd does not report free disk space. So each master tells
 * the coordinating master through etcd if that copy would not fit.
 * @action keep-files
 */
export async function publishDiskSpace(own: EtcdClient, machine: string, freeBytes: number): Promise<void> {
  const { memberId, dbSizeInUseBytes } = await own.status()
  const key = lowDiskKey(memberId)
  const wanted = freeBytes < dbSizeInUseBytes + reserveBytes ? machine : undefined
  if ((await own.get(key))?.value !== wanted) await (wanted ? own.put(key, wanted) : own.delete(key))
}

/** Set when live data alone fills the quota. Another attempt is useless until one of the two has changed. */
export interface LastAttempt {
  revision?: number
  quotaBytes?: number
  reason?: string
}

interface AgentOptions {
  autoDefrag?: boolean | undefined
  /** Called after each member is defragmented. */
  report(what: string): void
}

type Member = Awaited<ReturnType<typeof reachableAmong>>[number]

export interface SpaceFindings {
  /** Why etcd stays full, or why a member is not defragmented. */
  obstacle?: string | undefined
  /** Undefined unless it can help. `act` throws if a member fails, after it has tried the others. */
  remedy?: { reason: string; cause: string; isUrgent: boolean; act(): Promise<void> } | undefined
}

/**
 * Finds the members to defragment. Once a database reaches the quota, etcd rejects writes until the alarm is
 * disarmed. In that case, the remedy compacts old revisions first. Changes nothing.
 * @param agent omitted by a restore, whose data says nothing about the current disks
 */
export async function findWastedSpace(
  clients: readonly EtcdClient[],
  quotaBytes: number,
  last: LastAttempt,
  agent?: AgentOptions,
): Promise<SpaceFindings> {
  const answering = await reachableAmong(clients)
  const leader = answering.find(({ leads }) => leads)
  if (!leader) return {}
  const alarms = (await leader.client.alarms()).filter(({ type }) => type === 'NOSPACE')
  const isFull = alarms.length > 0
  if (isFull && last.revision === leader.revision && last.quotaBytes === quotaBytes)
    return { obstacle: last.reason }
  // Only a deletion changes the revision of a full etcd.
  const full = { reason: 'it is full', cause: `${leader.revision} ${quotaBytes}`, isUrgent: true }
  const compact = (): Promise<void> =>
    leader.client.compact(leader.revision, { physical: true }).catch((error: unknown) => {
      if (!(error instanceof EtcdError && error.kind === 'compacted')) throw error
    })
  if (agent?.autoDefrag === false) {
    const reason = 'writes are rejected, and etcd.autoDefrag is false. Run `holdfast etcd defrag`'
    const act = async (): Promise<void> => {
      await compact()
      Object.assign(last, { revision: leader.revision, quotaBytes, reason })
    }
    return isFull ? { obstacle: reason, remedy: { ...full, act } } : {}
  }
  const { members } = await leader.client.memberList()
  const due = toDefragment(answering, { members: members.length, isFull })
  const lowDisks = await Promise.all(
    due.map(({ memberId }) => agent && leader.client.get(lowDiskKey(memberId))),
  )
  const machine = lowDisks.find(Boolean)?.value
  const obstacle = machine && `${machine} has too little free disk space to defragment its member`
  // One full member would raise the alarm again, so blocking the others gains nothing.
  if (isFull && obstacle) return { obstacle: `writes are rejected: ${obstacle}` }
  // A member with a full or failing disk must not become the leader.
  const followers = answering.filter((one) => !one.leads && !lowDisks[due.indexOf(one)])
  const ready = due.filter(({ leads }, at) => !lowDisks[at] && (isFull || !leads || followers.length > 0))
  const why = isFull ? 'it was full' : 'much of its database was unused'

  async function defragment({ client, memberId, sizeBytes }: Member): Promise<number> {
    await client.defragment(timeLimitMs(sizeBytes))
    const { dbSizeBytes } = await client.status()
    agent?.report(
      `defragmented member ${memberId} from ${mebibytes(sizeBytes)} to ${mebibytes(dbSizeBytes)} MiB: ${why}`,
    )
    return dbSizeBytes
  }

  const shrink = async (): Promise<void> => {
    const failures = new Map<Member, string>()
    for (const member of ready) {
      const follower = followers.find((one) => !failures.has(one))
      if (!follower || (await reachableAmong(clients)).length < members.length) break
      // Defragmenting the leader would block writes.
      if (member.leads) await member.client.moveLeader(follower.memberId)
      await defragment(member).catch((error: unknown) =>
        failures.set(member, `member ${member.memberId}: ${messageOf(error)}`),
      )
    }
    if (failures.size > 0) throw new Error([...failures.values()].join('; '))
  }

  const unblock = async (): Promise<void> => {
    await compact()
    for (const member of ready) {
      const sizeBytes = await defragment(member)
      if (!isNearlyFull(sizeBytes, quotaBytes)) continue
      const [size, quota] = [sizeBytes, quotaBytes].map(mebibytes)
      const reason = `writes are rejected: ${size} of ${quota} MiB are in use. Delete objects, or raise the quota`
      return void Object.assign(last, { revision: leader.revision, quotaBytes, reason })
    }
    for (const alarm of alarms) await leader.client.disarm(alarm)
  }

  if (ready.length === 0) return { obstacle }
  if (isFull) return { remedy: { ...full, act: unblock } }
  // A member that keeps failing is tried again once it has doubled.
  const sizes = ready.map(({ memberId, sizeBytes }) => `${memberId} ${Math.floor(Math.log2(sizeBytes))}`)
  return {
    obstacle,
    remedy: {
      reason: 'much of its database is unused',
      cause: sizes.sort().join(),
      isUrgent: false,
      act: shrink,
    },
  }
}

/** Frees space once. @returns why etcd is still full */
export async function freeSpace(
  clients: readonly EtcdClient[],
  quotaBytes: number,
): Promise<string | undefined> {
  const last: LastAttempt = {}
  const { obstacle, remedy } = await findWastedSpace(clients, quotaBytes, last)
  await remedy?.act()
  return last.reason ?? obstacle
}
