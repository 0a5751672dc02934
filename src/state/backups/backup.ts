import { HoldfastError } from '../../base/errors.ts'
import { refuseNewer } from '../../base/format.ts'
import { byCodePoints } from '../../base/order.ts'
import { isObject } from '../../base/shape.ts'
import { ETCD_NAMES, type EtcdName, type Retention } from '../../spec/types.ts'

/** The metadata of one etcd snapshot. */
export interface Backup {
  /** `main-20261217t193005z`: the etcd cluster and the time. Never reused. */
  id: string
  cluster: string
  /** Identifies the running cluster. A later one with the same name has a different one, also if it was restored. */
  uuid: string
  etcd: EtcdName
  /** RFC 3339. */
  takenAt: string
  /** The master that it was taken from. */
  seat: string
  generation: number
  /** A lower bound for that member's raft log position. */
  term: number
  index: number
  revision: number
  keys: number
  /** The duration of the test restore. */
  restoreMs: number
  sizeBytes: number
  /** The snapshot's checksum, in hexadecimal. */
  sha256: string
  etcdVersion: string
  /** The etcd version that the snapshot needs. During an upgrade, it is older than the member's. */
  storageVersion?: string
  kubernetesVersion: string
  /** The names of the encryption keys that its Secrets may need. Older backups do not record them. */
  secretsKeys?: string[]
  /** Taken by a command, so the retention does not apply. */
  manual: boolean
  /** The retention that the cluster declared. The newest backup's applies too, if it keeps this one longer. */
  retention?: Retention
  /** The stored snapshot. Missing in version 1, whose snapshots are not encrypted. */
  encrypted?: Encrypted
  /** The backup destination that has a copy. Set only in lists. */
  copiedTo?: string
  /** The cluster's own location does not have it, so another cluster may have taken it. Set only in lists. */
  onlyAtDestination?: true
  /** Why it was not copied to the backup destination. Set only on a manual backup that has just been taken. */
  copyError?: string
  /** The master whose disk has it, if this workstation has no copy. Set only in lists. */
  onMaster?: string
}

/** etcd ends a snapshot with the SHA-256 of the bytes before it (etcdutl/snapshot/v3_snapshot.go). */
export const etcdChecksumBytes = 32

/** A backup that has not been stored yet. */
export interface TakenBackup extends Backup {
  /** etcd's own checksum at the end of the snapshot. Older agents send that of the whole file, which is stored. */
  sha256: string
  /** The serialized `SnapshotIndex`. It has names in it, so it is only stored encrypted. */
  snapshotIndex?: string | undefined
}

export interface Encrypted {
  sizeBytes: number
  sha256: string
  /** The name of the encryption key that can also decrypt it. */
  secretsKey?: string
  /** How the snapshot was compressed before it was encrypted. Missing before version 3. */
  compression?: 'zstd'
}

export function filesOf({ id, encrypted }: Backup): Record<'snapshot' | 'state' | 'record', string> {
  const ending = encrypted ? '.age' : ''
  const snapshot = `${id}.db${encrypted?.compression ? '.zst' : ''}${ending}`
  return { snapshot, state: `${id}.state${ending}`, record: `${id}.json` }
}

/** The path of the record that a snapshot or a state store copy belongs to. Other paths are returned unchanged. */
export const recordOfFile = (path: string): string =>
  path.replace(/(?<=(^|\/)(main|events)-\d{8}t\d{6}z)\.(db|db\.zst|state)(\.age)?$/, '.json')

const version = 3
const versionOf = (encrypted: Encrypted | undefined): number =>
  encrypted?.compression ? 3 : encrypted ? 2 : 1
const sha256Form = /^[0-9a-f]{64}$/

const forms: Record<string, RegExp> = {
  id: /^(main|events)-\d{8}t\d{6}z$/,
  uuid: /^[0-9a-f-]{36}$/,
  seat: /^[a-z\d][a-z\d.-]{0,252}$/,
  sha256: sha256Form,
  etcdVersion: /^[\w.+-]{1,40}$/,
  kubernetesVersion: /^[\w.+-]{1,40}$/,
}
const counts = ['generation', 'term', 'index', 'revision', 'keys', 'restoreMs', 'sizeBytes'] as const

/**
 * Machines write these records, so nothing in them is trusted. Returns undefined if it is not a backup of this
 * cluster.
 * @param where the record's file, for errors
 * @throws HoldfastError `format-too-new`
 */
export function parseBackup(
  cluster: string,
  value: unknown,
  where = `A backup of ${cluster}`,
): Backup | undefined {
  const given = isObject(value) ? value : {}
  refuseNewer(where, given.version, version)
  const etcd = ETCD_NAMES.find((name) => name === given.etcd)
  const takenAt = new Date(String(given.takenAt))
  const texts = Object.entries(forms).map(([name, form]) => [name, form.test(String(given[name]))] as const)
  const isWhole = texts.every(([, fits]) => fits) && counts.every((name) => Number.isSafeInteger(given[name]))
  if (!etcd || !isWhole || Number.isNaN(takenAt.getTime()) || !String(given.id).startsWith(etcd))
    return undefined
  const { storageVersion, secretsKeys } = given
  const [encrypted, retention] = [parseEncrypted(given.encrypted), parseRetention(given.retention)]
  if (Number(given.version) > versionOf(encrypted)) return undefined
  const known = [...Object.keys(forms), ...counts].map((name) => [name, given[name]])
  return {
    ...(Object.fromEntries(known) as Omit<Backup, 'cluster' | 'etcd' | 'takenAt' | 'manual'>),
    cluster,
    etcd,
    takenAt: takenAt.toISOString(),
    manual: given.manual === true,
    ...(/^\d+\.\d+\.\d+$/.test(String(storageVersion)) && { storageVersion: String(storageVersion) }),
    ...(Array.isArray(secretsKeys) && { secretsKeys: secretsKeys.map(String) }),
    ...(retention && { retention }),
    ...(encrypted && { encrypted }),
  }
}

const isCount = (value: unknown): value is number => Number.isSafeInteger(value) && Number(value) >= 0

function parseEncrypted(value: unknown): Encrypted | undefined {
  const { sizeBytes, sha256, secretsKey, compression } = isObject(value) ? value : {}
  if (!isCount(sizeBytes) || !sha256Form.test(String(sha256))) return undefined
  return {
    sizeBytes,
    sha256: String(sha256),
    ...(typeof secretsKey === 'string' && { secretsKey }),
    ...(compression === 'zstd' && { compression }),
  }
}

function parseRetention(value: unknown): Retention | undefined {
  const { hourly, daily, weekly } = isObject(value) ? value : {}
  return isCount(hourly) && isCount(daily) && isCount(weekly) ? { hourly, daily, weekly } : undefined
}

/** The text of `ID.json`. */
export const writeBackup = (backup: Backup): string =>
  `${JSON.stringify({ version: versionOf(backup.encrypted), ...backup }, undefined, 2)}\n`

/** A backup that a newer release took, or whose record cannot be read. */
export interface UnreadableBackup {
  id: string
  /** Undefined if its record does not specify one. */
  cluster: string | undefined
  error: HoldfastError
}

/** Decides how a listing handles an unreadable backup: throw, warn, or skip. */
export type OnUnreadable = (backup: UnreadableBackup) => void

export const failOnUnreadable: OnUnreadable = ({ error }) => {
  throw error
}

export const failIfUnreadable =
  (id: string): OnUnreadable =>
  (backup) => {
    if (backup.id === id) throw backup.error
  }

/** For masters and for pruning, which only deal with backups that this release can restore. */
export const ignoreUnreadable: OnUnreadable = () => {}

/**
 * Like `parseBackup`, for one entry of a list. Returns undefined for an unreadable backup.
 * @param value undefined if the record cannot be read as JSON, null if it has just been pruned
 */
export function parseListed(
  cluster: string,
  id: string,
  value: unknown,
  where: string,
  onUnreadable: OnUnreadable,
): Backup | undefined {
  try {
    const backup = parseBackup(cluster, value, where)
    if (backup || value === null || !forms.id?.test(id)) return backup
    throw new HoldfastError('backup-damaged', `${where} is unreadable or corrupt`, {
      remedy: 'Check its permissions and content, or specify another backup.',
    })
  } catch (error) {
    if (!(error instanceof HoldfastError)) throw error
    const named = isObject(value) && typeof value.cluster === 'string' ? value.cluster : undefined
    // A directory can contain other JSON files with a version.
    if (ETCD_NAMES.some((etcd) => id.startsWith(`${etcd}-`))) onUnreadable({ id, cluster: named, error })
    return undefined
  }
}

export const backupId = (etcd: EtcdName, at: Date): string =>
  `${etcd}-${at.toISOString().slice(0, 19).replaceAll(/[-:]/g, '').toLowerCase()}z`

/** Newest first. */
export const byAge = (one: Pick<Backup, 'takenAt'>, other: Pick<Backup, 'takenAt'>): number =>
  byCodePoints(other.takenAt, one.takenAt)
