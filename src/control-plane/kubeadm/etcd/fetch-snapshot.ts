import { appendFile } from 'node:fs/promises'
import type { Host } from '../../../base/exec/host.ts'
import { sha256OfFile } from '../../../base/exec/local.ts'
import { download } from '../../../base/exec/remote-files.ts'
import { derivedKey } from '../../../state/backups/age.ts'
import { sealedSuffix } from '../host/leftovers.ts'
import { recoverySnapshot } from '../host/paths.ts'
import { readSnapshotKeys, unsealFile } from '../pki/snapshot-key.ts'
import type { StepContext } from '../steps/step-context.ts'

/**
 * Turns the etcd data in a directory on a host into a snapshot on this workstation. A worker's sealed data is decrypted
 * here, so that neither a key nor the plain data gets to the worker.
 * @param file in a temporary directory
 * @param backupKey the operator's, in case the masters no longer have the key, as after a restore from before a rotation
 */
export async function fetchSnapshot(
  { agents, masters }: Pick<StepContext, 'agents' | 'masters'>,
  host: Host,
  folder: string,
  file: string,
  backupKey?: string,
): Promise<void> {
  const sealed = await agents.run(host, 'snapshot-data', { folder })
  if (!sealed) {
    await download(host, recoverySnapshot, file)
    await host.run(['rm', '-f', recoverySnapshot]).catch(() => {})
    return
  }
  await download(host, sealed.path, file + sealedSuffix, { compresses: false })
  const keys = (await readSnapshotKeys(masters)).map(({ secret }) => derivedKey(secret))
  await unsealFile(keys.concat(backupKey ?? []), file + sealedSuffix, sealed.sizeBytes, file)
  // A snapshot is a database followed by its SHA-256.
  await appendFile(file, await sha256OfFile(file), 'hex')
}
