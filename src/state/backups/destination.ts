import { randomUUID } from 'node:crypto'
import { mkdir, readdir, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type BucketOptions, parseBucketUrl } from '../../base/aws/bucket.ts'
import type { Credentials } from '../../base/aws/sign.ts'
import { HoldfastError, isErrno, messageOf } from '../../base/errors.ts'
import { jsonFormat } from '../../base/format.ts'
import { object, optional, string } from '../../base/shape.ts'
import { timeLimitMs } from '../../base/time-limit.ts'
import type { DestinationSpec } from '../../spec/backups.ts'
import { keys } from '../store/keys.ts'
import { readRecord, type StateStore } from '../store/store.ts'
import { backupsInBucket } from './bucket.ts'
import { bucketObjects, DeletionDeniedError } from './bucket-objects.ts'
import { backupsInFolder, diskFullError } from './folder.ts'
import type { BackupStore } from './store.ts'

type AccessKey = Pick<Credentials, 'accessKeyId' | 'secretAccessKey'>

/** Where backups are copied. `update cluster` records it after testing it; until then the spec has no effect. */
export interface Destination extends DestinationSpec {
  /** Without it, machines use their role, and operators their own credentials. */
  accessKey?: AccessKey
}

export const destinationFormat = jsonFormat(
  object<Destination>({
    url: string,
    endpoint: optional(string),
    region: optional(string),
    ca: optional(string),
    accessKey: optional(object<AccessKey>({ accessKeyId: string, secretAccessKey: string })),
  }),
)

export async function readDestination(store: StateStore, cluster: string): Promise<Destination | undefined> {
  return readRecord(store, keys.backupDestination(cluster), destinationFormat)
}

/** This process's default S3 settings, which a destination can override. */
type UsualAws = Pick<BucketOptions, 'credentials' | 'endpoint' | 'region'>

export interface DestinationStore extends BackupStore {
  /** Tests writing, listing and deleting. @throws HoldfastError `backups-unavailable`, `backups-full` */
  prepare(cluster: string): Promise<{ allowsDeletion: boolean }>
  /** The names of a cluster's files, such as `UUID/ID.json`. */
  files(cluster: string): Promise<string[]>
}

/** @param scratch a directory for downloaded snapshots */
export function openDestination(destination: Destination, aws: UsualAws, scratch: string): DestinationStore {
  const { url, endpoint, region, ca, accessKey } = destination
  const place = parseBucketUrl(url)
  if (!place) return inFolder(url)
  const objects = bucketObjects(
    {
      ...place,
      ca,
      endpoint: endpoint ?? aws.endpoint,
      region: region ?? (endpoint ? undefined : aws.region),
      credentials: accessKey ? async () => accessKey : aws.credentials,
    },
    { isAws: endpoint === undefined },
  )
  const backups = backupsInBucket(objects, scratch)
  return {
    ...backups,
    files: async (cluster) =>
      (await objects.list(`${cluster}/`)).map(({ name }) => name.slice(cluster.length + 1)),
    async prune(...which) {
      await isAllowed(backups.prune(...which))
    },
    async prepare(cluster) {
      const probe = `${cluster}/probe-${randomUUID()}`
      await objects.list(`${cluster}/probe-`)
      await objects.create(probe, 'probe')
      await objects.text(probe)
      return { allowsDeletion: await isAllowed(objects.remove(probe)) }
    },
  }
}

/** A destination may deny deletion on purpose, and expire backups with a lifecycle rule instead. */
export const isAllowed = (deletion: Promise<void>): Promise<boolean> =>
  deletion.then(
    () => true,
    (error: unknown) => (error instanceof DeletionDeniedError ? false : Promise.reject(error)),
  )

const responseTimeoutMs = 10_000
/** Directories with a hung call. Each such call blocks one of Node's four file system threads. */
const hanging = new Set<string>()

/** The directory is probably a mount. Without the cluster's subdirectory, it counts as unmounted and is not written. */
function inFolder(root: string): DestinationStore {
  const folder = backupsInFolder(root)
  const unavailable = (reason: string, remedy = 'Check that it is mounted and writable by root.') =>
    new HoldfastError('backups-unavailable', `The backups in ${root} cannot be used: ${reason}`, { remedy })

  function within<T>(limitMs: number, action: () => Promise<T>): Promise<T> {
    if (hanging.has(root)) return Promise.reject(unavailable('it is not responding'))
    return new Promise<T>((resolve, reject) => {
      const timer = setTimeout(() => {
        hanging.add(root)
        reject(unavailable(`no response within ${Math.round(limitMs / 1000)} s`))
      }, limitMs)
      action()
        .then(resolve, (error: unknown) =>
          reject(
            error instanceof HoldfastError
              ? error
              : (diskFullError(root, error) ?? unavailable(messageOf(error))),
          ),
        )
        .finally(() => {
          clearTimeout(timer)
          hanging.delete(root)
        })
    })
  }

  async function refuseMissing(path: string): Promise<void> {
    await stat(path).catch((error: unknown) => {
      throw isErrno(error, 'ENOENT') ? unavailable(`${path} does not exist`, 'Mount or create it.') : error
    })
  }

  async function ifMounted<T>(cluster: string, sizeBytes: number, action: () => Promise<T>): Promise<T> {
    await within(responseTimeoutMs, () => refuseMissing(join(root, cluster)))
    return within(timeLimitMs(sizeBytes), action)
  }

  return {
    ...folder,
    list: (cluster, ...rest) => ifMounted(cluster, 0, () => folder.list(cluster, ...rest)),
    add: (backup, ...rest) => ifMounted(backup.cluster, backup.sizeBytes, () => folder.add(backup, ...rest)),
    files: (cluster) => ifMounted(cluster, 0, () => readdir(join(root, cluster), { recursive: true })),
    remove: (backup) => ifMounted(backup.cluster, 0, () => folder.remove(backup)),
    prune: (cluster, uuid) => ifMounted(cluster, 0, () => folder.prune(cluster, uuid)),
    prepare: (cluster) =>
      within(responseTimeoutMs, async () => {
        await refuseMissing(root)
        await mkdir(join(root, cluster), { recursive: true, mode: 0o700 })
        const probe = join(root, cluster, `.probe-${randomUUID()}`)
        await writeFile(probe, 'probe', { flush: true }).finally(() => rm(probe, { force: true }))
        return { allowsDeletion: true }
      }),
  }
}
