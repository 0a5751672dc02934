import type { Backup, NewerBackup } from '../backups/backup.ts'
import { backupFolder, filesIn, findBackups } from '../backups/folder.ts'
import { backupPrivateKey, backupPublicKey } from '../backups/operator-key.ts'
import { isFromFuture } from '../backups/retention.ts'
import { type ClusterState, unsealState } from '../backups/state.ts'
import type { BackupSource } from '../backups/store.ts'
import { HoldfastError, InvalidInputError } from '../common/errors.ts'
import { type ClusterSpec, type Declaration, runsOnThisHost } from '../spec/types.ts'
import { writeCluster } from '../spec/write.ts'
import { seatFormat } from '../store/etcd-records.ts'
import { keys } from '../store/keys.ts'
import { restoringFormat } from '../store/marks.ts'
import { openMemoryStore } from '../store/memory.ts'
import { checkWritable } from '../store/open.ts'
import type { StateStore } from '../store/store.ts'
import { exportedEntry } from './admin-entry.ts'
import { applyCluster } from './apply.ts'
import { backupsOf } from './backup-store.ts'
import { bringBack } from './bring-back.ts'
import { readDeclared, refuseUnfinishedDeletion } from './declared.ts'
import { addContext, checkKubeconfig } from './export-kubeconfig.ts'
import { withOperationLock } from './lock.ts'
import { refuseNewerRecords } from './newer-records.ts'
import type { Operation } from './operation.ts'
import { checkMachine, fetchAssets } from './prepare.ts'
import { wholeAgainMs } from './recover.ts'
import { rebuildFrom } from './restore.ts'
import { findWhatIsLeft } from './surviving-data.ts'
import { validateCluster } from './validate.ts'

type Networking = ClusterSpec['spec']['networking']

export interface RestoreOptions {
  /** Has backups, at any level. Default: where the cluster kept them. */
  folder?: string | undefined
  cluster?: string | undefined
  /** The newest one of etcd `main` if it is not given. */
  backup?: string | undefined
  /** The file with the private key, if it is not in this home. */
  keyFile?: string | undefined
}

interface FoundBackup {
  backup: Backup
  source: BackupSource
}

/** A cluster as a backup has it. */
export interface LostCluster extends FoundBackup {
  state: ClusterState
  declaration: Declaration
  privateKey: string
  keyFile: string | undefined
}

/**
 * Opens the backup from which a cluster can be created again. Changes nothing.
 * @throws HoldfastError `backup-not-found`, `backup-damaged`, `backup-key-missing`, `backup-key-wrong`, `cluster-exists`
 */
export async function openLostCluster(operation: Operation, options: RestoreOptions): Promise<LostCluster> {
  const found = await chooseOrContinue(operation, options)
  const { backup, source } = found
  await refuseExisting(operation.store, backup)
  const sealed = await source.state(backup)
  if (sealed === undefined) {
    throw new HoldfastError('backup-damaged', `Backup ${backup.id} has no copy of the state store`, {
      remedy: `Copy ${backup.id}.state, too, or use another backup with --backup. Without it, create a cluster called ${backup.cluster} and use \`holdfast etcd restore\`.`,
    })
  }
  const privateKey = await backupPrivateKey(operation.home, options.keyFile)
  const state = unsealState(sealed, backup, privateKey)
  await source.verify(backup)
  const store = openMemoryStore()
  for (const [key, value] of Object.entries(state)) await store.put(keys.cluster(backup.cluster) + key, value)
  await refuseNewerRecords(store, backup.cluster)
  const { declaration } = await readDeclared(store, backup.cluster)
  return { ...found, state, declaration, privateKey, keyFile: options.keyFile }
}

async function findAll(
  operation: Operation,
  { folder, cluster, backup: id }: RestoreOptions,
): Promise<{ location: string; all: FoundBackup[] }> {
  // An older backup is only used in place of an unreadable one if the operator names it.
  const refuseIfMeant = (newer: NewerBackup): void => {
    const isMeant = id === undefined ? newer.id.startsWith('main-') : newer.id === id
    if (isMeant && (cluster === undefined || (newer.cluster ?? cluster) === cluster)) throw newer.error
  }
  if (folder === undefined && cluster !== undefined) {
    const source = await backupsOf(operation, cluster)
    const all = (await source.list(cluster, refuseIfMeant)).map((backup) => ({ backup, source }))
    return { location: source.location, all }
  }
  const location = folder ?? backupFolder(operation.home).location
  const found = await findBackups(location, refuseIfMeant)
  return { location, all: found.map((one) => ({ backup: one.backup, source: filesIn(one.folder) })) }
}

/** An interrupted restore may have put its backup's data in place already, and its masters may have added newer backups. */
async function chooseOrContinue(operation: Operation, options: RestoreOptions): Promise<FoundBackup> {
  const found = await choose(operation, options)
  const { cluster, id } = found.backup
  const { store } = operation
  const mark = (await store.get(keys.clusterSpec(cluster))) && (await store.get(keys.restoring(cluster)))
  const begun = mark ? restoringFormat.parse(mark.value, keys.restoring(cluster)).backup : id
  if (begun === id) return found
  if (options.backup === undefined) return choose(operation, { ...options, cluster, backup: begun })
  throw new HoldfastError('cluster-exists', `The restore of ${cluster} from ${begun} has not finished`, {
    remedy: `Leave out --backup to finish it. To use ${id} instead, run \`holdfast delete cluster ${cluster} --yes\` first.`,
    exitCode: 4,
  })
}

async function choose(operation: Operation, options: RestoreOptions): Promise<FoundBackup> {
  const { cluster, backup: id } = options
  const { location, all } = await findAll(operation, options)
  const main = all.filter(({ backup }) => backup.etcd === 'main')
  const clusters = [...new Set(main.map(({ backup }) => backup.cluster))].sort()
  const fitting = main.filter(
    ({ backup }) => (cluster ?? backup.cluster) === backup.cluster && (id ?? backup.id) === backup.id,
  )
  const newest = fitting.find(({ backup }) => !isFromFuture(backup, Date.now())) ?? fitting[0]
  if (!newest) {
    const what = [id ?? 'a backup of etcd main', ...(cluster === undefined ? [] : [`of ${cluster}`])].join(
      ' ',
    )
    throw new HoldfastError('backup-not-found', `${location} does not have ${what}`, {
      remedy:
        clusters.length > 0
          ? `It has backups of ${clusters.join(', ')}.`
          : 'Name a copy of the folder `backups` in the home of the lost cluster.',
      exitCode: 2,
    })
  }
  if (fitting.some(({ backup }) => backup.cluster !== newest.backup.cluster)) {
    throw new InvalidInputError(
      `${location} has backups of several clusters: ${clusters.join(', ')}`,
      [],
      'Choose one with --name.',
    )
  }
  return newest
}

/** An interrupted restore may continue. */
async function refuseExisting(store: StateStore, { cluster, id }: Backup): Promise<void> {
  await refuseUnfinishedDeletion(store, cluster)
  if (!(await store.get(keys.clusterSpec(cluster))) || (await store.get(keys.restoring(cluster)))) return
  throw new HoldfastError('cluster-exists', `Cluster ${cluster} already exists`, {
    remedy: `To put the backup's data into it, use \`holdfast etcd restore ${id} --name ${cluster}\`. To create it again, delete it first.`,
    exitCode: 4,
  })
}

/**
 * Creates a lost cluster again: its declaration, authorities and records, then its machines, then its data. It can be
 * killed at any moment and run again.
 */
export async function restoreCluster(operation: Operation, lost: LostCluster): Promise<{ context: string }> {
  const { backup, source, declaration } = lost
  const { cluster } = backup
  const { store } = operation
  await checkMachine(operation, declaration)
  await checkKubeconfig(operation)
  await checkWritable(store)
  await fetchAssets(operation, declaration.cluster)
  await withOperationLock(operation, cluster, async () => {
    await refuseExisting(store, backup)
    if (!(await store.get(keys.clusterSpec(cluster)))) await writeState(operation, lost)
  })
  await backupPublicKey(operation.home, lost.privateKey)
  await applyCluster(operation, cluster)
  await withOperationLock(operation, cluster, async (lock) => {
    const left = await findWhatIsLeft(operation, cluster)
    const main = left.etcds.find(({ etcd }) => etcd === 'main')
    if (main?.decision.do === 'nothing') return
    // An earlier attempt has put the data in place.
    const isThere = main?.copies.some(({ kind }) => kind !== 'backup') === true
    const wanted = isThere ? { ...left, etcds: [main] } : rebuildFrom(left, backup)
    await bringBack(operation, wanted, lock, { source, keyFile: lost.keyFile, hasNewMachines: true })
  })
  await validateCluster(operation, cluster, { waitMs: wholeAgainMs, mustPass: true })
  await store.delete(keys.restoring(cluster))
  return addContext(operation, await exportedEntry(operation, cluster))
}

/**
 * The cluster's own document is written last: without it, nothing else counts. Machines and volumes are gone, so masters
 * claim their seats as in a new cluster. `events` has only what Kubernetes forgets after an hour: it is founded anew.
 */
async function writeState(operation: Operation, { backup, state, declaration }: LostCluster): Promise<void> {
  const { store } = operation
  const { cluster } = backup
  const last = keys.clusterSpec(cluster)
  const left = [last, keys.genesis(cluster, 'events'), keys.seats(cluster)]
  await store.put(keys.restoring(cluster), restoringFormat.write({ backup: backup.id }))
  for (const key of await store.list(keys.groups(cluster))) await store.delete(key)
  for (const [name, value] of Object.entries(state)) {
    const key = keys.cluster(cluster) + name
    if (!left.some((one) => key.startsWith(one))) await store.put(key, value)
  }
  const { spec } = declaration.cluster
  const networking = runsOnThisHost(spec)
    ? await localNetworking(operation, spec.networking, state)
    : spec.networking
  await store.put(last, writeCluster({ ...declaration.cluster, spec: { ...spec, networking } }))
}

async function localNetworking(
  operation: Operation,
  { machineCidr, ...others }: Networking,
  state: ClusterState,
): Promise<Networking> {
  const former = machineCidr ?? formerRange(state)
  const isFree = former !== undefined && (await isFreeHere(operation, former))
  return isFree ? { ...others, machineCidr: former } : others
}

/** The local cloud chose a /24, which the masters' addresses show. */
function formerRange(state: ClusterState): string | undefined {
  const seat = Object.entries(state).find(([key]) => key.startsWith('seats/'))
  return seat && seatFormat.parse(seat[1], seat[0]).address.replace(/\.\d+$/, '.0/24')
}

/** In the same range, the endpoint has the same address, so that former kubeconfigs find it. */
async function isFreeHere({ report }: Operation, cidr: string): Promise<boolean> {
  const { hostRoutes, overlaps } = await import('../clouds/local/routes.ts')
  const taken = (await hostRoutes()).find((route) => overlaps(route.cidr, cidr))
  if (!taken) return true
  const message = `This host already uses ${taken.cidr} (${taken.device}), so the cluster gets another address. Kubeconfigs that you saved elsewhere need it, too.`
  report({ type: 'note', message })
  return false
}
