import { stat } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { ignoreErrno } from '../../base/errors.ts'
import { listIfThere } from '../../base/system/files.ts'
import { tailOf } from '../settings/log-tail.ts'

/** What etcd 3.6 and 3.7 log when the data is corrupt, usually right before they exit. */
const corruptionPatterns = [
  // The write-ahead log.
  /walpb: crc mismatch/,
  /wal: (crc mismatch|slice bounds out of range|max entry size|file not found|conflicting metadata|snapshot mismatch)/,
  /failed to (recover|read) (v3 backend|WAL)/i,
  /(discovery|bootstrap) failed.*(\bproto:\s|unexpected block type)|unmarshal should never fail/,
  // etcd truncated what looked like a torn write and left the WAL empty, without its member ID.
  /cannot use none as id/,
  /tocommit\(\d+\) is out of range/,
  // The database. The last two patterns indicate a truncated file.
  /invalid database|database checksum|freelist|version mismatch.*bolt|panic: assertion failed|page \d+ already freed/i,
  /freepages: |failed to unmarshal mvccpb/,
  /fatal error: fault|unexpected fault address/,
  // Snapshots, and files that do not match each other.
  /failed to find .* snapshot|missing consistent index|consistent_index\(\d+\) is older/i,
  /database file .*(does not match with snapshot|is missing)/,
  // The snapshot lists newer members than its raft configuration, which therefore never learns about them. The member
  // runs, but raft drops responses from unknown members. See `member-flags.ts`.
  /Validation on configuration change failed.{0,40}membership: ID exists/,
]

/**
 * OS errors, which do not indicate corruption. etcd also reports them as a WAL that "cannot be repaired", because it
 * preallocates the rest of the file after reading it (ReadAll in server/storage/wal/wal.go).
 */
const systemErrors =
  /no space left on device|disk quota exceeded|cannot allocate memory|too many open files|read-only file system|permission denied/

/** etcd 3.7 crashes when its write-ahead log has no valid snapshot record. */
const crash = /nil pointer dereference(\n.*){0,8}etcdserver\.bootstrap\(/

/** Garbage in a page can cause any of Go's runtime errors. */
const crashInPages = /panic: runtime error: .*out of range.*(\n.*){1,4}go\.etcd\.io\/bbolt\b/

/**
 * Finds the line in the newest etcd log that reports corruption; undefined if there is none. Logs older than the
 * disk's stamp belong to an earlier member.
 * @param name the part of the pod name after `etcd-`
 */
export async function findCorruption(
  name: string,
  stampFile: string,
  podLogs = '/var/log/pods',
): Promise<string | undefined> {
  // An unreadable log is no evidence of corruption, and must not stop the caller's loop.
  return searchLogs(name, stampFile, podLogs).catch(() => undefined)
}

async function searchLogs(name: string, stampFile: string, podLogs: string): Promise<string | undefined> {
  const folders = (await listIfThere(podLogs)).filter((folder) =>
    folder.startsWith(`kube-system_etcd-${name}`),
  )
  const files = await Promise.all(
    folders.map(async (folder) => {
      const names = await listIfThere(join(podLogs, folder, 'etcd'))
      return names
        .filter((name) => /^\d+\.log$/.test(name))
        .map((name) => join(podLogs, folder, 'etcd', name))
    }),
  )
  const times = await Promise.all(files.flat().map(async (path) => ({ path, time: await changedAt(path) })))
  // If two logs were written at the same moment, the one that started later is newer.
  const startOf = (path: string): number => Number.parseInt(basename(path), 10)
  const newest = times
    .sort((one, other) => one.time - other.time || startOf(one.path) - startOf(other.path))
    .at(-1)
  if (!newest || newest.time < (await changedAt(stampFile))) return undefined
  const text = await tailOf(newest.path)
  if (crash.test(text)) return 'etcd crashes while reading its write-ahead log'
  if (crashInPages.test(text)) return 'etcd crashes while reading the pages of its database'
  const line = text
    .split('\n')
    .findLast(
      (one) =>
        /"level":"(fatal|panic|error)"|^.{0,60}(panic|fatal error):/.test(one) &&
        !systemErrors.test(one) &&
        corruptionPatterns.some((sign) => sign.test(one)),
    )
  return line?.slice(0, 300)
}

/** In milliseconds since 1970; 0 if the file does not exist. */
const changedAt = async (path: string): Promise<number> =>
  (await stat(path).catch(ignoreErrno('ENOENT')))?.mtimeMs ?? 0
