import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { sha256OfFile } from '../../../src/base/exec/local.ts'
import { backupsByName } from '../../../src/operations/backups/store.ts'
import type { Operation } from '../../../src/operations/operation.ts'
import type { Backup } from '../../../src/state/backups/backup.ts'
import { keepBackup } from '../../../src/state/backups/keep.ts'
import { backupPublicKey } from '../../../src/state/backups/operator-key.ts'
import { sampleBackup } from './sample.ts'

/** Keeps a snapshot with this content, as a master does. */
export async function take(
  operation: Operation,
  at: Date,
  content: string | Buffer,
  change: Partial<Backup> = {},
) {
  const { home, store } = operation
  const { pem } = await backupPublicKey(home)
  const file = join(home.dir, 'taken.db')
  await writeFile(file, content)
  const taken = sampleBackup(at, { sizeBytes: content.length, sha256: await sha256OfFile(file), ...change })
  const backups = await backupsByName(operation, taken.cluster)
  return keepBackup({ backups, store, publicPems: [pem] }, taken, file).finally(() => rm(file))
}
