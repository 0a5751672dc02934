import { existsSync, readdirSync, statSync } from 'node:fs'
import { copyFile, rm } from 'node:fs/promises'
import { isIPv4 } from 'node:net'
import { networkInterfaces } from 'node:os'
import { command } from '../../../../agent/command.ts'
import { messageOf, tryCall } from '../../../../base/errors.ts'
import { byCodePoints } from '../../../../base/order.ts'
import { makeFolder } from '../../../../base/system/files.ts'
import { timeLimitMs } from '../../../../base/time-limit.ts'
import { masterManifests } from '../../../../core/plan/host-node.ts'
import { generationOf } from '../../../../core/quorum/records.ts'
import type { Copy } from '../../../../core/quorum/recovery.ts'
import { readDatabaseStatus } from '../../../../kube/etcd/database.ts'
import { hadKubeadmKey } from '../../../../kube/etcd/salvage/damage.ts'
import { databaseIn } from '../../../../kube/etcd/salvage/salvage.ts'
import { readLogEnd, readLogOwner } from '../../../../kube/etcd/wal.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { hostIn } from '../../../../kube/kubeadm/static-pod.ts'
import type { SealedData } from '../../host/leftovers.ts'
import * as paths from '../../host/paths.ts'
import { readMemory, whyFolderUnmounted, whyLogUnmounted } from '../master/data-disk.ts'
import { clusterUuid, findEtcdTools } from '../master/etcd.ts'
import { findMember, isPodBlocked, type Member } from '../master/member.ts'
import { keptManifests, ownManifests } from '../master/static-pods.ts'
import { damageIn } from './salvage.ts'
import { lastWriteMs, readSealedData } from './sealed-data.ts'
import { walDirOf } from './separate-log.ts'

/** Finds the etcd data on this host. */

/** The on-disk state of an etcd member, whether or not it is running. */
export interface MemberFiles {
  /** The cluster UUID. Only a master's is reliable, and a host that is no node has none. */
  uuid: string
  name: string
  peerUrl: string
  /** The host in its client URL. */
  address: string
  etcdVersion: string
  /** A recovery stopped the member or the static pods, and has not restarted all of them. */
  isStopped: boolean
  isPlaceholder: boolean
  /** The host has lost the member's address, or a rescue of that is unfinished. */
  hasMoved: boolean
  /** It runs no member, but may have data from its time as a master. */
  isSpare: boolean
  /** The generation that its agent followed last. */
  followed?: number | undefined
  /** The ID of that etcd cluster. */
  followedId?: string | undefined
  dataFolder: string
  /** Why the data cannot be seen. */
  unmounted?: string | undefined
  /** All data on this host that etcd could be recovered from. */
  copies: (Omit<Copy, 'where'> & {
    folder: string
    clusterId?: string | undefined
    memberId?: string | undefined
  })[]
}

const maxSetAsideCopies = 3

/** By the time in their names, because sealing changes the directories. */
const newestFirst = (one: string, other: string): number => byCodePoints(timeOf(other), timeOf(one))

/** A data directory itself has no time, and is the newest. */
const timeOf = (folder: string): string => /-(\d{8}t\d{6})$/.exec(folder)?.[1] ?? 'now'

interface DataFolders extends Pick<MemberFiles, 'isSpare' | 'unmounted'> {
  member: Member
  setAsideFolders: string[]
}

async function findDataFolders(): Promise<DataFolders | null> {
  const member = await findMember()
  if (!member) return null
  const { dataFolder, kind } = member
  const isSpare = kind === 'pod' && !ownManifests().etcd
  const setAsideFolders = [...pathsIn(dataFolder, 'set-aside-'), ...pathsIn(paths.stateFolder, 'etcd-2')]
    .sort(newestFirst)
    .slice(0, maxSetAsideCopies)
  const unmounted =
    (await whyFolderUnmounted(dataFolder)) ?? (await whyLogUnmounted(member.settings['wal-dir']))
  if (isSpare && setAsideFolders.length === 0 && !unmounted) return null
  return { member, isSpare, setAsideFolders, unmounted }
}

/** `findEtcdTools`, on a host that needs them in a recovery. A spare without data does not. */
export const findRecoveryTools = async (): ReturnType<typeof findEtcdTools> =>
  (await findDataFolders()) ? findEtcdTools() : {}

/** @returns null if this host has neither a member nor data from a previous one */
export async function findCopies(): Promise<MemberFiles | null> {
  const found = await findDataFolders()
  if (!found) return null
  const { member, isSpare, setAsideFolders, unmounted } = found
  const { dataFolder, settings, kind } = member
  await member.provideTools()
  const memory = await readMemory()
  const isOther = (id: string | undefined): boolean =>
    memory?.clusterId !== undefined && memory.clusterId !== id
  const copies: MemberFiles['copies'] = []
  // No member of this cluster wrote whatever is in a spare's data directory.
  for (const folder of isSpare ? setAsideFolders : [dataFolder, ...setAsideFolders]) {
    const isOwn = folder === dataFolder
    const sealed = await readSealedData(folder)
    if (sealed) {
      const unreadable = await damageIn(folder)
      const isForeign = !unreadable && isOther(sealed.clusterId)
      if (!unreadable || !hasIntactMember(copies))
        copies.push({ ...sealedCopy(folder, { ...sealed, unreadable }), isForeign })
      continue
    }
    const walDir = walDirOf(member, folder)
    // Without a readable log, the database may still be salvaged.
    const hasDatabase = (): boolean =>
      isOwn && existsSync(databaseIn(folder)) && hadKubeadmKey(folder, walDir)
    const log = (await readLogEnd(folder, walDir)) ?? (hasDatabase() ? { term: 0, index: 0 } : undefined)
    if (!log) continue
    const running = isOwn && (await member.isRunning()) ? member : undefined
    const damage = await damageIn(folder, walDir, running)
    const { clusterId, memberId } = (await readLogOwner(folder, walDir)) ?? {}
    // A recovery has replaced it, so it is no longer a choice.
    if (damage && hasIntactMember(copies)) continue
    const isForeign = !damage && isOther(clusterId)
    copies.push({
      kind: isOwn ? 'member' : 'set-aside',
      folder,
      ...(damage ? damaged(folder, damage) : await generationIn(folder, running)),
      attempt: 1,
      clusterId,
      memberId,
      isForeign,
      writtenMs: lastWriteMs(folder, walDir),
      ...log,
    })
  }
  const address = hostIn(settings['advertise-client-urls'])
  return {
    uuid: existsSync(inKubernetes('pki/ca.crt')) ? clusterUuid() : '',
    name: settings['name'] ?? '',
    peerUrl: settings['initial-advertise-peer-urls'] ?? '',
    address,
    etcdVersion: /Version: (\S+)/.exec(await command('etcd', ['--version']))?.[1] ?? '',
    isStopped: member.isBlocked() || masterManifests.some(isPodBlocked),
    isPlaceholder: existsSync(paths.placeholderMark),
    hasMoved: kind === 'pod' && (isGone(address) || isMoving()),
    isSpare,
    followed: memory?.generation,
    followedId: memory?.clusterId,
    dataFolder,
    unmounted,
    copies,
  }
}

const hasIntactMember = (copies: MemberFiles['copies']): boolean =>
  copies.some(({ kind, unreadable }) => kind === 'member' && !unreadable)

const sealedCopy = (
  folder: string,
  { files: _files, appliedIndex: _applied, unreadable, ...position }: SealedData,
): MemberFiles['copies'][number] => ({
  kind: 'set-aside',
  folder,
  attempt: 1,
  ...position,
  ...(unreadable && { unreadable }),
})

const isMoving = (): boolean => existsSync(paths.rescueFolder('move'))

const isGone = (address: string): boolean =>
  isIPv4(address) &&
  !Object.values(networkInterfaces()).some((own) => own?.some((one) => one.address === address))

const damaged = (folder: string, unreadable: string): Pick<Copy, 'generation' | 'unreadable'> => ({
  generation: generationOf(tryCall(() => readDatabaseStatus(databaseIn(folder)).revision) ?? 0),
  unreadable,
})

/** Reads the data on a former master, which may have no manifests, keys or etcd binaries. */
export async function findOldCopies({
  folders,
}: {
  folders: readonly string[]
}): Promise<Pick<MemberFiles, 'copies'> & { errors: string[] }> {
  const copies: MemberFiles['copies'] = []
  const errors: string[] = []
  const member = canRunEtcd() ? await findMember() : undefined
  for (const folder of folders.toSorted(newestFirst)) {
    if (copies.length + errors.length === maxSetAsideCopies) break
    try {
      const sealed = await readSealedData(folder)
      if (sealed?.unreadable) throw new Error(sealed.unreadable)
      if (sealed) copies.push({ ...sealedCopy(folder, sealed), index: sealed.appliedIndex })
      if (sealed) continue
      const walDir = walDirOf(member, folder)
      const log = await readLogEnd(folder, walDir)
      if (!log && existsSync(databaseIn(folder)) && hadKubeadmKey(folder))
        throw new Error('its write-ahead log is missing')
      if (!log) continue
      const { revision, appliedIndex } = readDatabaseStatus(`${folder}/member/snap/db`)
      copies.push({
        kind: 'set-aside',
        folder,
        generation: generationOf(revision),
        attempt: 1,
        clusterId: (await readLogOwner(folder, walDir))?.clusterId,
        writtenMs: lastWriteMs(folder, walDir),
        term: log.term,
        index: member ? log.index : appliedIndex,
      })
    } catch (error) {
      errors.push(`${folder}: ${messageOf(error)}`)
    }
  }
  return { copies, errors }
}

const canRunEtcd = (): boolean => keptManifests().etcd !== undefined

export const pathsIn = (folder: string, prefix: string): string[] =>
  (existsSync(folder) ? readdirSync(folder) : [])
    .filter((name) => name.startsWith(prefix))
    .map((name) => `${folder}/${name}`)

/** An unreadable database must not keep the other copies from being listed. */
export const generationIn = (
  folder: string,
  running?: Member,
): Promise<Pick<Copy, 'generation' | 'unreadable'>> =>
  revisionIn(`${folder}/member/snap/db`, running).then(
    (revision) => ({ generation: generationOf(revision) }),
    // etcdutl crashes on a truncated file, with a long stack trace.
    (error: unknown) => ({ generation: 1, unreadable: messageOf(error).replace(/\n.*/s, '') }),
  )

async function revisionIn(file: string, running?: Member): Promise<number> {
  if (!running) {
    const args = ['snapshot', 'status', file, '--write-out=json']
    const stdout = await command('etcdutl', args, { timeoutMs: timeLimitMs(statSync(file).size) })
    return (JSON.parse(stdout) as { revision: number }).revision
  }
  const status = await running
    .client()
    .then((client) => client.status())
    .catch(() => undefined)
  if (status) return status.revision
  // A running member locks its file even if it hangs, and etcdutl would wait for that lock.
  const copy = `${paths.stateFolder}/etcd-locked.db`
  makeFolder(paths.stateFolder)
  return copyFile(file, copy)
    .then(() => revisionIn(copy))
    .finally(() => rm(copy, { force: true }))
}
