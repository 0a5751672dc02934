import { HoldfastError, hasCode, messageOf } from '../../base/errors.ts'
import { isTooNew } from '../../base/format.ts'
import { type Backup, byAge } from './backup.ts'
import type { BackupStore } from './store.ts'

/** The backup is stored in the cluster's own location, but not at its destination. */
export class NotCopiedError extends HoldfastError {
  constructor({ id }: Backup, destination: string, cause: unknown) {
    const known = cause instanceof HoldfastError ? cause : undefined
    const message = `Backup ${id} was taken, but not copied to ${destination}. ${messageOf(cause)}`
    super(known?.code === 'backups-full' ? known.code : 'backups-unavailable', message, {
      remedy: known?.remedy,
      cause,
    })
  }
}

/**
 * A cluster's own backups and their copies at its backup destination, as one store. Reads still work if that is
 * down.
 * @param onUnreadable is called once if the destination cannot be listed
 */
export function mirrored(
  own: BackupStore,
  destination: BackupStore | undefined,
  onUnreadable: (error: unknown) => void = () => {},
): BackupStore {
  if (!destination) return own
  let isReadable = true

  const copies: BackupStore['list'] = async (...asked) => {
    try {
      return isReadable ? await destination.list(...asked) : []
    } catch (error) {
      if (isTooNew(error)) throw error
      isReadable = false
      onUnreadable(error)
      return []
    }
  }

  /** If the copy fails too, the first error is thrown. */
  const orCopy = <T>(attempt: Promise<T>, fromCopy: () => Promise<T>, hasBegun = () => false): Promise<T> =>
    attempt.catch((error: unknown) => {
      if (hasBegun() || !hasCode(error, 'backup-damaged')) throw error
      return fromCopy().catch((later: unknown) => Promise.reject(hasBegun() ? later : error))
    })

  return {
    location: `${own.location} or ${destination.location}`,
    async list(...asked) {
      const [kept, copied] = await Promise.all([own.list(...asked), copies(...asked)])
      const all = new Map(kept.map((backup) => [`${backup.uuid}/${backup.id}`, backup]))
      for (const backup of copied) {
        const key = `${backup.uuid}/${backup.id}`
        all.set(key, {
          ...backup,
          copiedTo: destination.location,
          ...(!all.has(key) && { onlyAtDestination: true }),
        })
      }
      return [...all.values()].sort(byAge)
    },
    async add(backup, ...rest) {
      await own.add(backup, ...rest)
      await destination.add(backup, ...rest).catch((cause: unknown) => {
        throw new NotCopiedError(backup, destination.location, cause)
      })
    },
    async remove(backup) {
      await own.remove(backup)
      await destination.remove(backup)
    },
    async prune(cluster, uuid) {
      await own.prune(cluster)
      // Other running clusters may share the destination.
      if (uuid !== undefined) await destination.prune(cluster, uuid)
    },
    verify: (backup) => orCopy(own.verify(backup), () => destination.verify(backup)),
    withSnapshot(backup, use) {
      let hasBegun = false
      const begin: typeof use = (file) => {
        hasBegun = true
        return use(file)
      }
      return orCopy(
        own.withSnapshot(backup, begin),
        () => destination.withSnapshot(backup, begin),
        () => hasBegun,
      )
    },
    state: async (backup) =>
      (await own.state(backup)) ?? (backup.copiedTo ? destination.state(backup) : undefined),
  }
}
