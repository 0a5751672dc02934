import { existsSync } from 'node:fs'
import { readdir, readFile, rm, stat, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { isRunning, killProcess, type ProcessIdentity } from '../../../base/exec/process.ts'
import { withHostLock } from '../../../base/system/host-lock.ts'
import type { EtcdConnection } from '../../../kube/etcd/gateway.ts'
import { etcdUrl } from './flags.ts'

/*
 * An open snapshot is a folder in `HOME/open` that only its user can read. It has etcd's data, throwaway credentials, and
 * the identities of three processes. No other release reads it.
 */

export const programs = ['keeper', 'etcd', 'apiserver'] as const
export type Program = (typeof programs)[number]

/** An open snapshot removes itself after this time without a command. */
export const idleMs = 5 * 60_000
/** Another command may be decrypting and restoring a large snapshot. */
const lockTimeoutMs = 15 * 60_000

/** Written last, so a folder without it is not usable. */
export interface Served {
  etcdPort: number
  apiPort: number
  /** That of the scratch apiserver. */
  kubernetesVersion: string
}

export const withOpenLock = <T>(parent: string, action: () => Promise<T>): Promise<T> =>
  withHostLock(join(parent, 'lock'), { timeoutMs: lockTimeoutMs }, action)

const readJson = <T>(file: string): Promise<T | undefined> =>
  readFile(file, 'utf8')
    .then((text) => JSON.parse(text) as T)
    .catch(() => undefined)

export const recordProcess = (folder: string, program: Program, identity: ProcessIdentity): Promise<void> =>
  writeFile(join(folder, `${program}.json`), JSON.stringify(identity))

export const processOf = (folder: string, program: Program) =>
  readJson<ProcessIdentity>(join(folder, `${program}.json`))

export const runs = async (folder: string, program: Program): Promise<boolean> =>
  isRunning(await processOf(folder, program))

export const recordServed = (folder: string, served: Served): Promise<void> =>
  writeFile(join(folder, 'served.json'), JSON.stringify(served))

/** Undefined unless all of its processes run. */
export async function readServed(folder: string): Promise<Served | undefined> {
  for (const program of programs) if (!(await runs(folder, program))) return undefined
  return readJson<Served>(join(folder, 'served.json'))
}

export const markUsed = (folder: string): Promise<void> => utimes(folder, new Date(), new Date())

export const unusedMs = async (folder: string): Promise<number> => Date.now() - (await stat(folder)).mtimeMs

export async function etcdConnection(
  folder: string,
  served: Pick<Served, 'etcdPort'>,
): Promise<EtcdConnection> {
  const read = (name: string): Promise<string> => readFile(join(folder, name), 'utf8')
  const [ca, cert, key] = await Promise.all([read('ca.crt'), read('server.crt'), read('server.key')])
  return { endpoints: [etcdUrl(served)], ca, cert, key, timeoutMs: 60_000 }
}

/** The caller has the lock. */
export async function closeFolder(folder: string): Promise<void> {
  for (const program of programs.toReversed()) {
    const identity = await processOf(folder, program)
    if (identity && identity.pid !== process.pid) await killProcess(identity)
  }
  await rm(folder, { recursive: true, force: true })
}

/** Removes what a killed command or a reboot has left. The caller has the lock. */
export async function closeBroken(parent: string): Promise<void> {
  for (const entry of existsSync(parent) ? await readdir(parent, { withFileTypes: true }) : []) {
    const folder = join(parent, entry.name)
    if (entry.isDirectory() && !(await readServed(folder))) await closeFolder(folder)
  }
}
