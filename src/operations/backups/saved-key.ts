import { open, readFile, realpath, rm, stat } from 'node:fs/promises'
import { dirname, relative } from 'node:path'
import {
  HoldfastError,
  InvalidInputError,
  ignoreErrno,
  isErrno,
  messageOf,
  succeeds,
} from '../../base/errors.ts'
import { warn } from '../../base/events.ts'
import { syncPath } from '../../base/system/files.ts'
import type { Home } from '../../base/system/home.ts'
import { outputFailed } from '../../base/system/output-files.ts'
import { readSpecCache } from '../../control-plane/kubeadm/host/revision.ts'
import { parseKeyFile, publicHalfOf, writeKeyFile } from '../../state/backups/age.ts'
import { ignoreUnreadable } from '../../state/backups/backup.ts'
import { backupFolder } from '../../state/backups/folder.ts'
import {
  backupPrivateKey,
  isRevoked,
  markSaved,
  tryBackupPublicKey,
} from '../../state/backups/operator-key.ts'
import { unsealState } from '../../state/backups/state.ts'
import { declaredClusters, tryReadDeclared } from '../../state/declared.ts'
import { keys } from '../../state/store/keys.ts'
import { localHomeFormat } from '../../state/store/marks.ts'
import { readRecord } from '../../state/store/store.ts'
import type { Operation } from '../operation.ts'

// Saving the private backup key outside the workstation. Nothing here creates a key, or contacts a machine.

type Workstation = Pick<Operation, 'home' | 'store' | 'report'>

/** The public keys that a cluster's new backups are encrypted to, as far as this workstation knows them. */
export async function recipientsOf({ home, store }: Workstation, cluster: string): Promise<string[]> {
  const declared = await tryReadDeclared(store, cluster)
  if (!declared) return []
  const stored = (await store.get(keys.backupKey(cluster)))?.value ?? []
  const recorded = [stored, (await readSpecCache(store, cluster)).base?.backupKeys ?? []].flat()
  const local = await readRecord(store, keys.localHome(cluster), localHomeFormat)
  const own = !local || local.home === home.dir ? await tryBackupPublicKey(home) : undefined
  const all = recorded.length > 0 && !local ? recorded : own ? [own] : []
  return all.filter((pem) => !isRevoked(declared.declaration.cluster.spec, pem))
}

/** A replaced key still opens the older backups. */
async function opensBackups(workstation: Workstation, cluster: string, key: string): Promise<boolean> {
  if ((await recipientsOf(workstation, cluster)).includes(publicHalfOf(key))) return true
  const folder = backupFolder(workstation.home)
  for (const backup of await folder.list(cluster, ignoreUnreadable))
    if (await succeeds(unsealState((await folder.state(backup)) ?? '', backup, key))) return true
  return false
}

export interface KeyRequest {
  /** Default: any cluster in the state store. */
  cluster?: string | undefined
  /** A copy of the key, to use instead of the one in HOLDFAST_HOME. */
  keyFile?: string | undefined
}

/** @throws HoldfastError `backup-key-wrong` */
async function refuseUseless(workstation: Workstation, key: string, { cluster }: KeyRequest): Promise<void> {
  const { store, report } = workstation
  const others: string[] = []
  let names = cluster === undefined ? [] : [cluster]
  try {
    if (cluster === undefined) names = await declaredClusters(store)
    for (const name of names) if (!(await opensBackups(workstation, name, key))) others.push(name)
  } catch (error) {
    if (cluster !== undefined) throw error
    // The key is needed most when the state store is lost.
    return warn(report, `Not checked whether this key opens any cluster's backups: ${messageOf(error)}`)
  }
  if (others.length === 0) return
  const message = `This key does not open the backups of ${others.join(', ')}`
  const remedy = 'Export the key on the workstation that created the cluster.'
  if (others.length === names.length) throw new HoldfastError('backup-key-wrong', message, { remedy })
  warn(report, `${message}. ${remedy}`)
}

/**
 * The private key, if it opens backups.
 * @throws HoldfastError `backup-key-missing`, `backup-key-wrong`
 */
export async function exportableKey(workstation: Workstation, request: KeyRequest): Promise<string> {
  const { home } = workstation
  if (request.keyFile === undefined && (await tryBackupPublicKey(home)) === undefined)
    throw new HoldfastError('backup-key-missing', `${home.dir} has no backup key`, {
      remedy:
        'Export it on the workstation that created or protected the cluster. To check a copy, add `--key FILE`.',
    })
  const key = await backupPrivateKey(home, request.keyFile)
  await refuseUseless(workstation, key, request)
  await noteCopy(home, key, request.keyFile)
  return key
}

/** Records that a file outside HOLDFAST_HOME has the key. */
export async function noteCopy(
  home: Pick<Home, 'dir'>,
  key: string,
  file: string | undefined,
): Promise<void> {
  if (file !== undefined && !(await isInHome(home, file))) await markSaved(home, key)
}

async function isInHome({ dir }: Pick<Home, 'dir'>, file: string): Promise<boolean> {
  const real = (path: string): Promise<string | undefined> => realpath(path).catch(() => undefined)
  const [own, target] = [await real(dir), (await real(file)) ?? (await real(dirname(file)))]
  return own !== undefined && target !== undefined && !/^\.\.(\/|$)/.test(relative(own, target))
}

export const notACopy = ({ dir }: Pick<Home, 'dir'>): InvalidInputError =>
  new InvalidInputError(
    `A file in ${dir} would be lost together with the backup key`,
    [],
    'The key is unchanged. Save it somewhere else.',
  )

/**
 * Writes the key to a new file. If the file exists, only verifies that it has this key.
 * @returns whether it was written
 * @throws InvalidInputError; HoldfastError `output-failed`, and those of `exportableKey`
 */
export async function saveKey(
  workstation: Workstation,
  file: string,
  request: KeyRequest,
  owner?: { uid: number; gid: number },
): Promise<boolean> {
  const { home } = workstation
  if (await isInHome(home, file)) throw notACopy(home)
  const present = await readKey(file)
  const wanted = request.keyFile
    ? publicHalfOf(await backupPrivateKey(home, request.keyFile))
    : await tryBackupPublicKey(home)
  if (present && publicHalfOf(present) === wanted) {
    await exportableKey(workstation, { ...request, keyFile: file })
    return false
  }
  const key = await exportableKey(workstation, request)
  await writeNewFile(file, await writeKeyFile(key), owner)
  await markSaved(home, key)
  return true
}

/** Reading a pipe or a device could block. */
async function readKey(file: string): Promise<string | undefined> {
  const isFile = (await stat(file).catch(() => undefined))?.isFile()
  return isFile ? parseKeyFile(await readFile(file)) : undefined
}

/** Removable drives have no hard links, so the file is created in place. */
async function writeNewFile(file: string, text: string, owner?: { uid: number; gid: number }): Promise<void> {
  const handle = await open(file, 'wx', 0o600).catch((error: unknown) => {
    if (!isErrno(error, 'EEXIST')) throw outputFailed(file, error)
    const remedy = 'It was not changed. Specify a new file.'
    throw new InvalidInputError(`${file} exists, and does not contain this backup key`, [], remedy)
  })
  try {
    await handle.writeFile(text)
    if (owner) await handle.chown(owner.uid, owner.gid).catch(ignoreErrno('EPERM', 'ENOTSUP', 'EINVAL'))
    await handle.sync()
    await syncPath(dirname(file)).catch(ignoreErrno('EACCES', 'ENOTSUP', 'EINVAL'))
  } catch (error) {
    await rm(file, { force: true })
    throw outputFailed(file, error)
  } finally {
    await handle.close()
  }
}
