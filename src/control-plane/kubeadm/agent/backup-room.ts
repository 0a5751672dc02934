import { stat, statfs } from 'node:fs/promises'
import { notTaken } from '../../../agent/tasks/backup.ts'
import { fillsDisk, freeBytes, makeFolder } from '../../../base/system/files.ts'
import type { Backup } from '../../../state/backups/backup.ts'
import { backupsInFolder } from '../../../state/backups/folder.ts'
import { planRoom, type Shortage } from '../../../state/backups/make-room.ts'

/** Where a backup is taken and verified, which needs its size twice, and where it is kept. */
type Folders = Record<'scratch' | 'kept', string>

/** Encryption adds a little, and so does the copy of the state. */
const storedBytes = (sizeBytes: number): number => 1.01 * sizeBytes + 10e6

/**
 * Deletes old automatic backups until one of this size fits. Yields each one that it has deleted.
 * @throws HoldfastError `backup-not-taken` if that would not be enough. It has deleted nothing then.
 */
export async function* makeRoom(
  { scratch, kept }: Folders,
  sizeBytes: number,
  shortage: Pick<Shortage, 'cluster' | 'listCopies'>,
): AsyncGenerator<Backup> {
  makeFolder(kept)
  const [disk, keptFreeBytes] = [await statfs(scratch), await freeBytes(kept)]
  const isOneDisk = (await stat(scratch)).dev === (await stat(kept)).dev
  const scratchFits = (freedBytes: number): boolean =>
    !fillsDisk({ ...disk, bavail: disk.bavail + freedBytes / disk.bsize }, 2 * sizeBytes)
  const fitsAfter = (freedBytes: number): boolean =>
    isOneDisk
      ? scratchFits(freedBytes)
      : scratchFits(0) && keptFreeBytes + freedBytes > storedBytes(sizeBytes)
  const backups = backupsInFolder(kept)
  const evicted = await planRoom({ ...shortage, backups, fitsAfter }, Date.now())
  if (!evicted) {
    const lack = scratchFits(0)
      ? `the disk of ${kept} is full`
      : `less than a fifth of the disk of ${scratch} would be free`
    throw notTaken('main', `${lack}, and deleting old backups would not help. Free some space there`)
  }
  for (const backup of evicted) {
    await backups.remove(backup)
    yield backup
  }
}
