import { HoldfastError } from '../../base/errors.ts'
import type { Backup, OnUnreadable } from './backup.ts'

/**
 * Where backups are kept. They are separate from the cluster and its state store, and survive its deletion.
 * `CLUSTER/UUID` has three files for each; see `filesOf`. A store neither encrypts nor decrypts them.
 */
export interface BackupStore {
  /** Human-readable. */
  readonly location: string
  /**
   * Backups of every cluster that ever had this name, newest first.
   * @throws HoldfastError `format-too-new` for a backup of a newer release and `backup-damaged` for an unreadable
   * record, unless `onUnreadable` is given.
   */
  list(cluster: string, onUnreadable?: OnUnreadable, needed?: NeededBackups): Promise<Backup[]>
  /**
   * Stores a local file as the backup's snapshot. The caller may remove the file afterwards, but not change it.
   * @param state the encrypted copy of the state store, see `state.ts`. Without it, the backup cannot restore a
   * cluster whose state store is lost.
   * @param hashed the file's SHA-256, if the caller has just computed it. The store then need not read the file again.
   * @throws HoldfastError `backup-damaged` unless the checksum is right, `backup-exists`, `backups-full`; and
   * `NotCopiedError` if it is stored, but its copy at the destination is not
   */
  add(backup: Backup, file: string, state?: string, hashed?: string): Promise<void>
  /** Removes the record first, so that an interruption leaves no corrupt backup. */
  remove(backup: Backup): Promise<void>
  /**
   * Removes expired backups, except those from a newer release. It may leave some for the next call.
   * @param uuid leaves the backups of other clusters with this name alone
   */
  prune(cluster: string, uuid?: string): Promise<void>
  /**
   * Verifies the snapshot's checksum.
   * @returns `unread` if it exists, but only a long download would show more. `withSnapshot` does that.
   * @throws HoldfastError `backup-damaged`
   */
  // biome-ignore lint/suspicious/noConfusingVoidType: most stores always read it
  verify(backup: Backup): Promise<'unread' | void>
  /** Provides the verified snapshot, as stored, in a local file. @throws HoldfastError `backup-damaged` */
  withSnapshot<T>(backup: Backup, use: (file: string) => Promise<T>): Promise<T>
  /** The encrypted copy of the state store; undefined for backups of clusters that have none. */
  state(backup: Backup): Promise<string | undefined>
}

/** One backup, or a cluster's recent ones. A store may omit the others if each of them costs a request. */
export type NeededBackups = { id: string } | { uuid: string; since?: Date }

/** What restoring needs. Copies of backups can be read in the same way. */
export type BackupSource = Pick<BackupStore, 'verify' | 'withSnapshot' | 'state'>

/** After this time, files without a record have been abandoned. */
export const abandonedMs = 24 * 3_600_000

export const backupExists = ({ id, cluster }: Backup): HoldfastError =>
  new HoldfastError('backup-exists', `Backup ${id} of ${cluster} already exists`)

export const backupCorrupt = (
  { id, cluster }: Backup,
  at: string,
  what = 'is corrupt: its checksum does not match',
): HoldfastError =>
  new HoldfastError('backup-damaged', `Backup ${id} of ${cluster} ${what} (${at})`, {
    remedy: `Use another backup. List them with \`holdfast backup list ${cluster}\`.`,
  })

/** @param found the checksum of the stored file, which may be encrypted; undefined if there is none */
export function refuseDamagedFile(backup: Backup, found: string | undefined, at: string): void {
  if (found === undefined) throw backupCorrupt(backup, at, 'has no snapshot')
  if (found !== (backup.encrypted ?? backup).sha256) throw backupCorrupt(backup, at)
}
