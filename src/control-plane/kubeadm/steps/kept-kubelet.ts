import { isDeepStrictEqual } from 'node:util'
import { HoldfastError, succeeds } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { jsonFormat } from '../../../base/format.ts'
import { listOf, object, optional, string } from '../../../base/shape.ts'
import type { KubeletUpgrade } from '../../../core/plan/revert-kubelet.ts'
import { compareVersions } from '../../../spec/kubernetes-version.ts'
import { keptKubeletsFolder as folder, keptRuntimeFolder } from '../host/paths.ts'
import { readFiles } from '../host/read-files.ts'
import { kubeletFiles } from '../observe/installation.ts'

/*
 * A node keeps the kubelet that it ran before its last upgrade. A copy of the binary works however kubelet was installed,
 * and after the package repository has moved on to the next minor version.
 */

interface ConfigFile {
  path: string
  text: string
}

export interface KeptKubelet extends KubeletUpgrade {
  before: ConfigFile[]
  /** As kubeadm left them. */
  after?: ConfigFile[] | undefined
}

const configFiles = listOf(object<ConfigFile>({ path: string, text: string }))
const recordFormat = jsonFormat(
  object<KeptKubelet>({ from: string, to: string, before: configFiles, after: optional(configFiles) }),
)

const recordFile = `${folder}/previous.json`
const nameOf = (version: string): string => `kubelet-${version}`

export async function readKeptKubelet(host: Host): Promise<KeptKubelet | undefined> {
  const text = (await readFiles(host, [recordFile])).get(recordFile)
  return text ? recordFormat.parse(text, `${recordFile} on ${host.name}`) : undefined
}

/** The binaries stay, for a later upgrade or downgrade. */
export async function forgetKeptKubelet(host: Host): Promise<void> {
  await host.run(['rm', '-f', recordFile])
}

async function readConfig(host: Host): Promise<ConfigFile[]> {
  const paths = [kubeletFiles.config, kubeletFiles.flags]
  const found = await readFiles(host, paths)
  return paths.flatMap((path) => (found.has(path) ? { path, text: found.get(path) ?? '' } : []))
}

const installedPath = async (host: Host): Promise<string> =>
  (await host.run(['sh', '-c', 'readlink -e "$(command -v kubelet)"'])).stdout.trim()

/** The installed binary may be the new one already. */
async function runningPath(host: Host): Promise<string> {
  const { stdout } = await host.run(['systemctl', 'show', 'kubelet', '--property=MainPID', '--value'])
  return Number(stdout) > 0 ? `/proc/${Number(stdout)}/exe` : installedPath(host)
}

/** @throws HoldfastError `host-command-failed` */
async function versionOf(host: Host, path: string): Promise<string> {
  const version = /^Kubernetes v(\d+\.\d+\.\d+)/.exec((await host.run([path, '--version'])).stdout)?.[1]
  if (version) return version
  throw new HoldfastError('host-command-failed', `${path} on ${host.name} is not a kubelet`)
}

/** Atomic, and works while the destination is running. @param check gets the copy before it takes effect */
export async function copyBinary(
  host: Host,
  from: string,
  to: string,
  check?: (path: string) => Promise<unknown>,
): Promise<void> {
  const draft = `${to}.partial`
  try {
    await host.run(['install', '--mode=755', from, draft])
    await host.run(['sync', draft])
    await check?.(draft)
  } catch (error) {
    await succeeds(host.run(['rm', '-f', draft]))
    throw error
  }
  await host.run(['mv', '-f', draft, to])
}

/** Call before kubeadm changes the kubelet's files. A resumed upgrade keeps the first copy. */
export async function keepKubelet(host: Host, to: string): Promise<void> {
  const source = await runningPath(host)
  const [from, kept] = [await versionOf(host, source), await readKeptKubelet(host)]
  if (compareVersions(from, to) >= 0 || (kept?.from === from && kept.to === to)) return
  await host.run(['mkdir', '-p', folder])
  await host.run(['rm', '-rf', keptRuntimeFolder])
  await host.run(['find', folder, '-type', 'f', '!', '-name', nameOf(to), '-delete'])
  await copyBinary(host, source, `${folder}/${nameOf(from)}`)
  await host.writeFile(recordFile, recordFormat.write({ from, to, before: await readConfig(host) }))
}

/** Call after kubeadm, so that a revert can tell its changes from later ones. */
export async function noteUpgradedConfig(host: Host, to: string): Promise<void> {
  const kept = await readKeptKubelet(host)
  if (kept?.to === to)
    await host.writeFile(recordFile, recordFormat.write({ ...kept, after: await readConfig(host) }))
}

/** Replaces the installed binary with a kept one, unless it has that version. Restarts nothing. */
export async function installKeptKubelet(host: Host, version: string): Promise<void> {
  const path = await installedPath(host)
  const present = await versionOf(host, path).catch(() => undefined)
  if (present === version) return
  // dnf would not install it a second time. A full disk must not stop a revert.
  if (present) await succeeds(copyBinary(host, path, `${folder}/${nameOf(present)}`))
  await copyBinary(host, `${folder}/${nameOf(version)}`, path, (draft) => versionOf(host, draft))
  // Only hosts with SELinux have it.
  await succeeds(host.run(['restorecon', path]))
}

/**
 * The files depend on each other, because kubeadm moves flags into the configuration. So if either was edited after
 * the upgrade, both stay as they are.
 * @returns whether they were restored
 */
export async function restoreKubeletConfig(host: Host, { before, after }: KeptKubelet): Promise<boolean> {
  const isKnown = (file: ConfigFile): boolean =>
    !after || [...before, ...after].some((one) => isDeepStrictEqual(one, file))
  if (!(await readConfig(host)).every(isKnown)) return false
  for (const { path, text } of before) await host.writeFile(path, text)
  return true
}

/** An older kubelet exits if it cannot read a newer one's CPU, memory, DRA or resize checkpoint. kubelet must be stopped. */
export async function setCheckpointsAside(host: Host): Promise<void> {
  const names = ['(', '-name', '*_manager_state', '-o', '-name', '*_pods_state', ')']
  await host.run([
    'find',
    '/var/lib/kubelet/',
    '-maxdepth',
    '1',
    ...names,
    '-exec',
    'mv',
    '-ft',
    folder,
    '{}',
    '+',
  ])
}
