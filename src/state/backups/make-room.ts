import { hasCode } from '../../base/errors.ts'
import { isNewerSeal } from '../legacy.ts'
import { type Backup, ignoreNewer } from './backup.ts'
import type { FolderStore } from './folder.ts'
import { evictions, lastOfGenerations } from './retention.ts'

export interface Shortage {
  backups: FolderStore
  cluster: string
  /** Whether the next backup fits once so much is freed. */
  fitsAfter(freedBytes: number): boolean
  /** The backups at the destination. They are listed only if some have to go. */
  listCopies(): Promise<readonly Backup[]>
}

/**
 * The backups to delete before their time so that the next one fits. Retention counts backups, so none would ever
 * expire once the disk is full.
 * @returns undefined if deleting would not make enough room
 */
export async function planRoom(
  { backups, cluster, fitsAfter, listCopies }: Shortage,
  nowMs: number,
): Promise<Backup[] | undefined> {
  if (fitsAfter(0)) return []
  const all: Backup[] = []
  for (const backup of await backups.list(cluster, ignoreNewer))
    if (backup.encrypted || !isNewerSeal(await backups.state(backup))) all.push(backup)
  const sizes = new Map(await Promise.all(all.map(async (one) => [one, await backups.bytesOf(one)] as const)))
  const fitsWithout = (gone: readonly Backup[]): boolean =>
    fitsAfter(gone.reduce((sum, one) => sum + (sizes.get(one) ?? 0), 0))
  const facts = { backups: all, damaged: [] as Backup[], copies: [], fitsWithout, nowMs }
  // This is repeated every minute while nothing helps, so it comes before any snapshot is read.
  if (!evictions(facts)) return undefined
  for (const whole = new Set<Backup>(); ; ) {
    const unchecked = lastOfGenerations(facts).find((one) => !whole.has(one))
    if (!unchecked) return evictions({ ...facts, copies: await listCopies() })
    if (await isWhole(backups, unchecked)) whole.add(unchecked)
    else facts.damaged.push(unchecked)
  }
}

const isWhole = (backups: FolderStore, backup: Backup): Promise<boolean> =>
  backups.verify(backup).then(
    () => true,
    (error: unknown) => (hasCode(error, 'backup-damaged') ? false : Promise.reject(error)),
  )
