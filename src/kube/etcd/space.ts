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
 */
export async function publishDiskSpace(own: EtcdClient, machine: string, freeBytes: number): Promise<void> {
  const { memberId, dbSizeInUseBytes } = await own.status()
  const key = lowDiskKey(memberId)
  const wanted = freeBytes < dbSizeInUseBytes + reserveBytes ? machine : undefined
  if ((await own.get(key))?.value !== wanted) await (wanted ? own.put(key, wanted) : own.delete(key))
}

/** The last failed attempts to free space. */
export interface LastAttempt {
  /** These three are set when live data alone fills the quota. */
  revision?: number
  quotaBytes?: number
  reason?: string
  /** Consecutive failed defragmentations, by member ID. */
  failures?: Record<string, { count: number; atMs: number; reason: string }>
}

/** A full etcd rejects writes, so it is retried sooner. */
const backoffMs = (failures: number, isFull: boolean): number =>
  60_000 * (isFull ? Math.min(2 ** failures, 15) : Math.min(15 * 2 ** failures, 24 * 60))

interface AgentOptions {
  autoDefrag?: boolean | undefined
  /** Called after each member is defragmented. */
  report(what: string): void
}

/**
 * Defragments the members that need it. Once a database reaches the quota, etcd rejects writes until the alarm is
 * disarmed. In that case, this compacts old revisions first.
 * @param last defragmenting blocks a member, so errors back off, and a useless attempt waits for other data or quota
 * @param agent omitted by a restore, whose data says nothing about the current disks
 * @returns why etcd is still full, or why a member is not defragmented
 */
export async function freeSpace(
  clients: readonly EtcdClient[],
  quotaBytes: number,
  last: LastAttempt = {},
  agent?: AgentOptions,
): Promise<string | undefined> {
  const answering = await reachableAmong(clients)
  const leader = answering.find(({ leads }) => leads)
  if (!leader) return undefined
  const alarms = (await leader.client.alarms()).filter(({ type }) => type === 'NOSPACE')
  const isFull = alarms.length > 0
  if (isFull && last.revision === leader.revision && last.quotaBytes === quotaBytes) return last.reason
  if (isFull)
    await leader.client.compact(leader.revision, { physical: true }).catch((error: unknown) => {
      if (!(error instanceof EtcdError && error.kind === 'compacted')) throw error
    })
  if (agent?.autoDefrag === false)
    return isFull
      ? 'writes are rejected, and etcd.autoDefrag is false. Run `holdfast etcd defrag`'
      : undefined
  const { members } = await leader.client.memberList()
  const due = toDefragment(answering, { members: members.length, isFull })
  last.failures ??= {}
  const { failures } = last
  const obstacles = await Promise.all(
    due.map(async ({ memberId }) => {
      const failure = failures[memberId]
      if (failure && performance.now() - failure.atMs < backoffMs(failure.count, isFull))
        return failure.reason
      const lowDisk = agent && (await leader.client.get(lowDiskKey(memberId)))
      return lowDisk && `${lowDisk.value} has too little free disk space to defragment its member`
    }),
  )
  const obstacle = obstacles.find(Boolean)
  // One full member would raise the alarm again, so blocking the others gains nothing.
  if (isFull && obstacle) return `writes are rejected: ${obstacle}`
  // A member with a full or failing disk must not become the leader.
  const follower = answering.find((one) => !one.leads && !obstacles[due.indexOf(one)])
  const ready = due.filter(({ leads }, at) => !obstacles[at] && (isFull || !leads || follower))
  for (const { client, leads, memberId, sizeBytes } of ready) {
    if (!isFull && (await reachableAmong(clients)).length < members.length) return undefined
    // Defragmenting the leader would block writes. If leadership has already moved, this throws; the next call resumes.
    if (!isFull && leads && follower) await client.moveLeader(follower.memberId)
    await client.defragment(timeLimitMs(sizeBytes)).catch((error: unknown) => {
      const reason = `defragmenting member ${memberId} failed: ${messageOf(error)}`
      failures[memberId] = { count: (failures[memberId]?.count ?? 0) + 1, atMs: performance.now(), reason }
      throw error
    })
    delete failures[memberId]
    const { dbSizeBytes } = await client.status()
    const why = isFull ? 'it was full' : 'much of its database was unused'
    agent?.report(
      `defragmented member ${memberId} from ${mebibytes(sizeBytes)} to ${mebibytes(dbSizeBytes)} MiB: ${why}`,
    )
    if (isFull && isNearlyFull(dbSizeBytes, quotaBytes)) {
      const [size, quota] = [dbSizeBytes, quotaBytes].map(mebibytes)
      Object.assign(last, { revision: leader.revision, quotaBytes })
      last.reason = `writes are rejected: ${size} of ${quota} MiB are in use. Delete objects, or raise the quota`
      return last.reason
    }
  }
  for (const alarm of alarms) await leader.client.disarm(alarm)
  return obstacle
}
