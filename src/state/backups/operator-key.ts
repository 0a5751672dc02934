import { randomUUID } from 'node:crypto'
import { link, readFile, rm } from 'node:fs/promises'
import { HoldfastError, ignoreErrno, isErrno } from '../../base/errors.ts'
import type { Report } from '../../base/events.ts'
import { readIfThere, writeDurably } from '../../base/system/files.ts'
import type { Home } from '../../base/system/home.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import { createSealingKey, parseKeyFile, publicHalfOf, recipientOf, writeKeyFile } from './age.ts'
import { guardKeyFile, keyFile } from './key-files.ts'

const privateFile = (home: Pick<Home, 'dir'>): string => keyFile(home, 'private')
const publicFile = (home: Pick<Home, 'dir'>): string => keyFile(home, 'public')

/**
 * The backup key in the Holdfast home directory, created on first use. Afterwards, its owner may move the private
 * key elsewhere: only restores need it.
 * @param former an existing private key to use instead of generating one
 */
export async function backupPublicKey(
  home: Pick<Home, 'dir'>,
  former?: string,
): Promise<{ pem: string; created: boolean }> {
  const known = await tryBackupPublicKey(home)
  if (known !== undefined) return { pem: known, created: false }
  const draft = `${privateFile(home)}.${randomUUID()}`
  await writeDurably(draft, await writeKeyFile(former ?? createSealingKey()))
  try {
    // Another process may have created one at the same time. The first one wins.
    await link(draft, privateFile(home)).catch(ignoreErrno('EEXIST'))
  } finally {
    await rm(draft)
  }
  const pem = publicHalfOf(await backupPrivateKey(home))
  await writeDurably(publicFile(home), pem)
  guardKeyFile(home)
  return { pem, created: true }
}

/** Returns the public key. If the key or the cluster is new, tells the operator to save it. */
export async function announcedBackupKey(
  home: Pick<Home, 'dir'>,
  report: Report,
  isNewCluster: boolean,
): Promise<string> {
  const { pem, created } = await backupPublicKey(home)
  const message =
    'Cluster backups are encrypted. Save the backup key outside this workstation: holdfast export backup-key --file FILE'
  if (created || (isNewCluster && !(await isSaved(home)))) report({ type: 'note', message })
  return pem
}

/** The public key, if it exists. Never creates one. */
export const tryBackupPublicKey = (home: Pick<Home, 'dir'>): Promise<string | undefined> =>
  readIfThere(publicFile(home))

/**
 * The private key in PEM, from the Holdfast home directory or from a copy.
 * @throws HoldfastError `backup-key-missing`, `backup-key-wrong`
 */
export async function backupPrivateKey(home: Pick<Home, 'dir'>, copy?: string): Promise<string> {
  const file = copy ?? privateFile(home)
  const bytes = await readFile(file).catch((error: unknown) => {
    if (isErrno(error, 'EISDIR')) return new Uint8Array()
    if (!isErrno(error, 'ENOENT')) throw error

    throw new HoldfastError('backup-key-missing', `Private backup key not found at ${file}`, {
      remedy: 'Use --key to specify your saved copy.',
    })
  })
  const pem = await parseKeyFile(bytes)
  const reserve = copy === undefined ? await reserveKey(home) : undefined
  const found = reserve ?? pem
  if (found !== undefined) return found
  throw new HoldfastError('backup-key-wrong', `${file} contains no private backup key`, {
    remedy: 'Specify the file where you saved the key with `holdfast export backup-key`.',
  })
}

/** Undefined unless it belongs to the public key. */
async function reserveKey(home: Pick<Home, 'dir'>): Promise<string | undefined> {
  const pem = await readFile(keyFile(home, 'reserve')).then(parseKeyFile, () => undefined)
  return pem && publicHalfOf(pem) === (await tryBackupPublicKey(home)) ? pem : undefined
}

/** Whether the Holdfast home directory has the private key that belongs to its public key. */
export const hasOwnKey = (home: Pick<Home, 'dir'>): Promise<boolean> =>
  backupPrivateKey(home).then(
    async (pem) => !(await usesOtherKey(home, pem)),
    () => false,
  )

/** Whether the private key has been exported, or a copy of it verified. */
export async function isSaved(home: Pick<Home, 'dir'>): Promise<boolean> {
  const saved = await readIfThere(keyFile(home, 'saved'))
  return saved !== undefined && saved === (await tryBackupPublicKey(home))
}

/** Does nothing for another key than that of the Holdfast home directory. */
export async function markSaved(home: Pick<Home, 'dir'>, privatePem: string): Promise<void> {
  const pem = publicHalfOf(privatePem)
  if (pem === (await tryBackupPublicKey(home)) && !(await isSaved(home)))
    await writeDurably(keyFile(home, 'saved'), pem)
}

export const isRevoked = ({ backups }: ClusterSpec['spec'], publicPem: string): boolean =>
  backups?.revokedKeys?.includes(recipientOf(publicPem)) ?? false

/** Whether this private key differs from the backup key in the Holdfast home directory. */
export async function usesOtherKey(home: Pick<Home, 'dir'>, privatePem: string): Promise<boolean> {
  const known = await tryBackupPublicKey(home)
  return known !== undefined && known !== publicHalfOf(privatePem)
}
