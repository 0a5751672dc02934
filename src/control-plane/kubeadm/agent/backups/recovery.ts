import { existsSync, readFileSync, statSync } from 'node:fs'
import { appendFile, copyFile, rename, rm, rmdir } from 'node:fs/promises'
import { dirname } from 'node:path'
import { command, etcdToolsFolder } from '../../../../agent/command.ts'
import { snapshotOf } from '../../../../agent/etcd/standalone.ts'
import { readIfThere, writeIfChanged } from '../../../../agent/files.ts'
import { HoldfastError, hasCode } from '../../../../base/errors.ts'
import { sha256OfFile } from '../../../../base/exec/local.ts'
import { makeFolder, syncPath } from '../../../../base/system/files.ts'
import { timeLimitMs } from '../../../../base/time-limit.ts'
import { logFilesIn } from '../../../../kube/etcd/salvage/read-log.ts'
import { databaseIn } from '../../../../kube/etcd/salvage/salvage.ts'
import { readLogOwner } from '../../../../kube/etcd/wal.ts'
import { isWithin } from '../../../../kube/kubeadm/paths.ts'
import type { Component } from '../../../../kube/kubeadm/static-pod.ts'
import { sealedSuffix } from '../../host/leftovers.ts'
import * as paths from '../../host/paths.ts'
import { withoutBootstrap } from '../../manifests/etcd-guard.ts'
import { forgetCluster, refuseUnmounted } from '../master/data-disk.ts'
import { findEtcdTools, shortfallMb } from '../master/etcd.ts'
import { setAside } from '../master/master.ts'
import { findMember, hasPods, type Member, requireMember, resumePod, stopPods } from '../master/member.ts'
import { startKubeVip } from '../master/other-pods.ts'
import { keptManifests, manifestPath, ownManifests } from '../master/static-pods.ts'
import { useLocalApiserver } from '../node/endpoint.ts'
import { markUnusable } from './salvage.ts'
import { readSealedData, withPlainData } from './sealed-data.ts'
import { forgetStaleLog, gatherLog, separateLog, sizeOf, walDirOf } from './separate-log.ts'

/** The tasks that replace this host's etcd data. */

/** @param request a master may have an etcd service that is not a member, so one is only stopped on request */
export async function stopControlPlane(request?: { hasService?: boolean } | null): Promise<void> {
  const service = request?.hasService ? await requireMember() : undefined
  await forgetStaleLog(service ?? (keptManifests().etcd ? await findMember() : undefined))
  await Promise.all([hasPods() && stopPods(), service?.stop()])
}

/**
 * Uses the whole WAL, because a write can be acknowledged before the survivor learns that it was committed. That is
 * impossible on a worker, and for a member that logged its own removal: etcd panics with "removed all voters".
 * @returns only on a worker whose data is sealed, and which has no key: its database, instead of a snapshot
 */
export async function snapshotData({ folder }: { folder: string }): Promise<SealedFile | undefined> {
  makeFolder(paths.stateFolder)
  const sealed = await readSealedData(folder)
  const member = await findMember()
  // A former master may run an etcd service for something else.
  if (member && (member.kind === 'pod' || isWithin(folder, member.dataFolder)))
    await withPlainData(folder, (plain) => snapshotWithLog(member, plain, folder))
  else if (!sealed || existsSync(databaseIn(folder))) await snapshotDatabase(folder)
  else return { path: databaseIn(folder) + sealedSuffix, sizeBytes: sealed.files['member/snap/db'] ?? 0 }
  return undefined
}

export interface SealedFile {
  path: string
  /** In plain text. */
  sizeBytes: number
}

/** @param original where the data is kept */
async function snapshotWithLog(member: Member, folder: string, original: string): Promise<void> {
  const walDir = walDirOf(member, folder)
  try {
    await member.provideTools()
    await snapshotOf(folder, paths.recoverySnapshot, member.kind === 'service', walDir)
  } catch (error) {
    if (await logsOwnRemoval(folder, walDir)) return snapshotDatabase(folder)
    if (!hasCode(error, 'etcd-copy-broken')) throw error
    // Another minor version can fail on sound data.
    const { lacking } = await findEtcdTools()
    if (lacking)
      throw new HoldfastError('member-not-rebuilt', `This host lacks etcd ${lacking}. ${error.message}`, {
        remedy: `Put etcd, etcdctl and etcdutl of that version into ${etcdToolsFolder}, then rerun the command.`,
      })
    await markUnusable(original)
    throw new HoldfastError('etcd-copy-broken', error.message, {
      remedy: 'Run `holdfast recover` again. It then treats this data as damaged, and can salvage it.',
    })
  }
}

/** A snapshot is a database followed by its SHA-256. */
async function snapshotDatabase(folder: string): Promise<void> {
  await copyFile(`${folder}/member/snap/db`, paths.recoverySnapshot)
  await appendFile(paths.recoverySnapshot, await sha256OfFile(paths.recoverySnapshot), 'hex')
}

/** Searches the end of the WAL for a raftpb.ConfChange with type (field 2) RemoveNode and its own node ID (field 3). */
async function logsOwnRemoval(folder: string, walDir: string | undefined): Promise<boolean> {
  const owner = await readLogOwner(folder, walDir)
  if (!owner) return false
  const change = [0x10, 1, 0x18]
  for (let id = BigInt(`0x${owner.memberId}`); id > 0n; id >>= 7n)
    change.push(Number(id & 0x7fn) | (id > 0x7fn ? 0x80 : 0))
  return logFilesIn(folder, walDir)
    .slice(-2)
    .some((file) => readFileSync(file).includes(Buffer.from(change)))
}

/**
 * A full disk would crash the current members on all masters together. The snapshot and the new data may share a disk.
 * @throws HoldfastError `member-not-rebuilt`
 */
export async function checkDiskSpace({ sizeBytes }: { sizeBytes: number }): Promise<void> {
  const member = await requireMember()
  const folders = [paths.stateFolder, member.dataFolder] as const
  await refuseUnmounted(member.dataFolder)
  await discardData()
  makeFolder(paths.stateFolder)
  await makeDataFolder(member)
  const copies = statSync(folders[0]).dev === statSync(folders[1]).dev ? 2 : 1
  const walDir = walDirOf(member, member.dataFolder)
  // A separate log is set aside with the old data.
  const logBytes = walDir ? sizeOf(logFilesIn(member.dataFolder, walDir)) : 0
  for (const folder of folders) {
    const lackingMb = await shortfallMb(
      folder,
      copies * sizeBytes + (folder === member.dataFolder ? logBytes : 0),
    )
    if (lackingMb > 0)
      throw new HoldfastError(
        'member-not-rebuilt',
        `${folder} needs ${lackingMb} MB more disk space for the new data`,
        {
          remedy: 'Free up disk space. The set-aside-… directories contain old etcd data.',
        },
      )
  }
}

async function makeDataFolder({ dataFolder, user }: Member): Promise<void> {
  if (existsSync(dataFolder)) return
  // Its parents have to be open to that user too.
  makeFolder(dirname(dataFolder), 0o755)
  makeFolder(dataFolder)
  if (user) await command('chown', [`${user}:`, dataFolder])
}

/** Removes data that a recovery staged but never activated. */
export async function discardData(): Promise<void> {
  for (const path of [paths.recoverySnapshot, `${(await requireMember()).dataFolder}/next`])
    await rm(path, { recursive: true, force: true })
}

/** Has `fill` create the directory that `placeData` activates. */
export async function stageData(member: Member, fill: (next: string) => Promise<unknown>): Promise<void> {
  const { dataFolder, user = 'root' } = member
  const next = `${dataFolder}/next`
  await refuseUnmounted(dataFolder)
  await rm(next, { recursive: true, force: true })
  await makeDataFolder(member)
  await fill(next)
  await command('chown', ['--recursive', user === 'root' ? `--reference=${dataFolder}` : `${user}:`, next])
  const timeoutMs = timeLimitMs(statSync(databaseIn(next)).size)
  await command('sync', ['--file-system', dataFolder], { timeoutMs })
}

/** Restores the snapshot into a staging directory. @param flags for `etcdutl snapshot restore` */
export async function prepareData({ flags }: { flags: readonly string[] }): Promise<void> {
  await stageData(await requireMember(), async (next) => {
    const canBump = (await command('etcdutl', ['snapshot', 'restore', '--help'])).includes('--bump-revision')
    await command(
      canBump ? 'etcdutl' : paths.newerEtcdutl,
      ['snapshot', 'restore', paths.recoverySnapshot, `--data-dir=${next}`, ...flags],
      { timeoutMs: timeLimitMs(statSync(paths.recoverySnapshot).size) },
    )
  })
}

/** Activates the staged data. @returns the directory with the old data */
export async function placeData(): Promise<string | undefined> {
  const member = await requireMember()
  const { dataFolder: folder, isRunning } = member
  await refuseUnmounted(folder)
  if (await isRunning()) throw new Error('etcd is still running')
  if (!existsSync(`${folder}/next/member`)) throw new Error(`no new data found in ${folder}/next`)
  // etcd is already stopped, so this needs no extra restart.
  const manifest = await readIfThere(manifestPath('etcd', paths.recoveryManifests))
  if (manifest)
    await writeIfChanged(manifestPath('etcd', paths.recoveryManifests), withoutBootstrap(manifest))
  await forgetCluster()
  const old = await exchangeData(member)
  await rm(paths.placeholderMark, { force: true })
  await command('sync', ['--file-system', folder])
  return old
}

/** Puts the staged data in the place of a stopped member's. @returns the directory with the old data */
export async function exchangeData(member: Member): Promise<string | undefined> {
  const { dataFolder: folder } = member
  await gatherLog(member)
  const old = await setAside(folder)
  await rename(`${folder}/next/member`, `${folder}/member`)
  await rmdir(`${folder}/next`)
  await syncPath(folder)
  await separateLog(member)
  return old
}

async function startMember(): Promise<void> {
  const member = await findMember()
  await forgetStaleLog(member)
  // An interrupted exchange has left the log in the data directory.
  if (member) await separateLog(member)
  await member?.start()
}

/** Starts these components again, if a recovery has stopped them. */
export async function resumePods({ pods }: { pods: readonly Component[] }): Promise<void> {
  for (const pod of pods) await (pod === 'etcd' ? startMember() : resumePod(pod))
  // A kubelet that has not reached an apiserver since it started never finishes removing a pod, nor starts it again.
  const first = keptManifests().etcd ? 'etcd' : 'kube-apiserver'
  if (hasPods() && pods.includes(first)) await command('systemctl', ['try-restart', 'kubelet'])
}

export async function endRecovery(): Promise<void> {
  await rmdir(paths.recoveryManifests).catch(() => {})
  await rm(paths.recoverySnapshot, { force: true })
  if (!hasPods()) return
  await startKubeVip()
  const hasRestarted = await useLocalApiserver(ownManifests())
  // The restored data may not include this Node, and kubelet registers it only at startup.
  if (!hasRestarted) await command('systemctl', ['restart', 'kubelet'])
}
