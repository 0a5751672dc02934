import { createReadStream } from 'node:fs'
import { rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { setFlagsFromString } from 'node:v8'
import { HoldfastError } from '../../base/errors.ts'
import { timeLimitMs } from '../../base/time-limit.ts'
import type { EtcdClient, EtcdStatus } from '../../kube/etcd/client.ts'
import { indexFormat, indexSnapshot } from '../../kube/etcd/snapshot-index.ts'
import type { EtcdName } from '../../spec/types.ts'
import { type Backup, backupId, etcdChecksumBytes, type TakenBackup } from '../../state/backups/backup.ts'
import { command } from '../command.ts'
import { folders } from '../context.ts'
import type { EtcdFiles } from '../etcd/client-pki.ts'
import { saveSnapshot, testRestore } from '../etcd/standalone.ts'

export interface ScheduledBackup extends Backup {
  /** The IDs of the backups that were deleted to free space for it. */
  evicted?: string[]
}

/** The backup metadata that comes from etcd itself. */
export type Snapshot = Omit<TakenBackup, 'cluster' | 'uuid' | 'generation' | 'kubernetesVersion' | 'manual'>

type Send = (file: string) => Promise<void> | undefined

interface Member {
  seat: string
  url: string
  client: EtcdClient
  /** The client's files, for external etcd. */
  external?: EtcdFiles | undefined
}

/**
 * Provides a verified snapshot of one of these members, and closes their clients.
 * @param send receives the file during verification, and again if the snapshot is retaken
 * @throws HoldfastError `backup-not-taken`, `backup-damaged`
 */
export async function withSnapshot<T>(
  members: readonly Member[],
  etcd: EtcdName,
  use: (snapshot: Snapshot, file: string) => Promise<T>,
  send: Send = () => undefined,
): Promise<T> {
  // A large snapshot would load V8's top-tier compiler, which takes 5 MB, and indexes it no faster than Maglev does.
  setFlagsFromString('--no-turbofan')
  const chosen = await chooseMember(members, etcd)
  const { client, seat, status } = chosen
  const file = join(folders.state, `backup-${etcd}.db`)
  try {
    const verified = await takeVerified(chosen, file, timeLimitMs(status.dbSizeBytes), send)
    // The index only speeds up searches, so a backup is worth keeping without it.
    const snapshotIndex =
      etcd === 'main' ? await indexSnapshot(file).then(indexFormat.write, () => undefined) : undefined
    const at = new Date()
    const { raftTerm: term, raftAppliedIndex: index, version: etcdVersion } = status
    return await use(
      {
        id: backupId(etcd, at),
        etcd,
        takenAt: at.toISOString(),
        seat,
        term,
        index,
        ...verified,
        etcdVersion,
        snapshotIndex,
      },
      file,
    )
  } finally {
    client.close()
    await rm(file, { force: true })
  }
}

interface Chosen extends Member {
  status: EtcdStatus
}

/** Prefers a follower, which is less busy than the leader. */
async function chooseMember(members: readonly Member[], etcd: EtcdName): Promise<Chosen> {
  const asked = members.map(async (member): Promise<Chosen[]> => {
    const { client } = member
    // Only a member that serves linearizable reads has everything that was acknowledged.
    const status = await client.memberList().then(
      () => client.status(),
      () => undefined,
    )
    if (status && !status.isLearner) return [{ ...member, status }]
    client.close()
    return []
  })
  const leads = ({ status }: Chosen): number => Number(status.leaderId === status.memberId)
  const [best, ...others] = (await Promise.all(asked)).flat().sort((one, other) => leads(one) - leads(other))
  for (const { client } of others) client.close()
  if (!best) throw notTaken(etcd, 'no member is serving')
  return best
}

export const notTaken = (etcd: EtcdName, why: string) =>
  new HoldfastError('backup-not-taken', `etcd ${etcd} cannot be backed up: ${why}`)

/** The member may be compacted between its hash and the start of the snapshot. */
const attempts = 3

/**
 * Takes a snapshot and test-restores it: its keys must have the same hash as the member's. The member is hashed first,
 * because an apiserver compacts it every five minutes. It is hashed at its newest revision, because at the revision of
 * a compaction it would return the pre-compaction hash (etcd server/storage/mvcc/hash.go, HashByRev).
 * @throws HoldfastError `backup-damaged`
 */
async function takeVerified({ client, url, external }: Member, file: string, timeoutMs: number, send: Send) {
  for (let attempt = 1; attempt <= attempts; attempt++) {
    const own = await client.hashKv(0, timeoutMs)
    await saveSnapshot(url, file, timeoutMs, external)
    const passes = [
      describe(file, timeoutMs),
      testRestore(file, own.hashRevision, timeoutMs, external !== undefined),
      send(file),
    ] as const
    // If one fails, the others still have to clean up.
    await Promise.allSettled(passes)
    const [described, { hash, keys, ms }] = await Promise.all(passes)
    if (hash?.compactRevision !== own.compactRevision) continue
    if (hash.hash !== own.hash) break
    return { ...described, keys, restoreMs: ms }
  }
  throw new HoldfastError('backup-damaged', 'the snapshot differs from the member that it was taken from')
}

/** `snapshot status` also checks the structure of the database. */
async function describe(
  file: string,
  timeoutMs: number,
): Promise<Pick<Backup, 'sizeBytes' | 'sha256' | 'revision' | 'storageVersion'>> {
  const status = await command('etcdutl', ['snapshot', 'status', file, '--write-out=json'], { timeoutMs })
  const { revision, version } = JSON.parse(status) as { revision: number; version?: string }
  return { ...(await describeSnapshot(file)), revision, ...(version && { storageVersion: version }) }
}

/** Reads only etcd's own checksum. The test restore verifies it, and so does the process that encrypts the file. */
export async function describeSnapshot(file: string): Promise<Pick<TakenBackup, 'sizeBytes' | 'sha256'>> {
  const { size } = await stat(file)
  const checksum = await buffer(createReadStream(file, { start: size - etcdChecksumBytes }))
  return { sizeBytes: size, sha256: checksum.toString('hex') }
}
