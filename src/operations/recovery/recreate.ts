import { kubernetes } from '../../base/constants.ts'
import { hasCode, messageOf } from '../../base/errors.ts'
import { warn } from '../../base/events.ts'
import { runsOnThisHost } from '../../clouds/registry.ts'
import { withVersion } from '../../spec/change.ts'
import { overlaps } from '../../spec/cidr.ts'
import { minorOf } from '../../spec/kubernetes-version.ts'
import type { ClusterSpec, Declaration } from '../../spec/types.ts'
import { writeCluster } from '../../spec/write.ts'
import { backupPublicKey } from '../../state/backups/operator-key.ts'
import type { ClusterState } from '../../state/backups/state.ts'
import { seatFormat } from '../../state/store/etcd-records.ts'
import { keys } from '../../state/store/keys.ts'
import { restoringFormat } from '../../state/store/marks.ts'
import { checkWritable } from '../../state/store/open.ts'
import { adminEntry, exportedEntry } from '../access/admin-entry.ts'
import { addContext, checkKubeconfig } from '../access/export-kubeconfig.ts'
import { noteCopy } from '../backups/saved-key.ts'
import { applyCluster } from '../cluster/apply.ts'
import { checkMachine, fetchAssets } from '../cluster/prepare.ts'
import { withLockedCluster, withOperationLock } from '../lock.ts'
import { type Cluster, type Operation, throwIfStopped } from '../operation.ts'
import { withKnownGoodSettings } from '../settings/known-good.ts'
import { finishRestore } from './finish-restore.ts'
import { withNewLineage } from './lineage.ts'
import { type LostCluster, refuseExisting } from './lost-cluster.ts'
import { rebuildEtcd, surveyData } from './rebuild.ts'
import { rebuildFrom } from './roll-back.ts'
import { refuseSurvivingVolumes } from './surviving-resources.ts'

type Networking = ClusterSpec['spec']['networking']

/**
 * Recreates a lost cluster that has seats: its spec, CAs and records, then its machines, then its data. It can be
 * killed at any moment and run again.
 */
export async function recreateCluster(operation: Operation, lost: LostCluster): Promise<{ context: string }> {
  const { backup, source } = lost
  const { cluster } = backup
  const { store } = operation
  await checkMachine(operation, lost.declaration)
  await checkKubeconfig(operation)
  await checkWritable(store)
  const declaration = await withAssets(operation, lost.declaration)
  await withOperationLock(operation, cluster, () => declare(operation, { ...lost, declaration }), {
    spec: 'ignore',
  })
  await backupPublicKey(operation.home, lost.privateKey)
  await noteCopy(operation.home, lost.privateKey, lost.keyFile)
  await applyCluster(operation, cluster, { keepsDestination: true, keepsCharts: true })
  const created = await withLockedCluster(operation, cluster, async (opened, lock) => {
    const left = await surveyData(operation, opened)
    const main = left.etcds.find(({ etcd }) => etcd === 'main')
    if (main?.decision.do === 'nothing') return opened
    // An earlier attempt has put the data in place.
    const hasData = main?.copies.some(({ kind }) => kind !== 'backup') === true
    const wanted = hasData ? { ...left, etcds: [main] } : rebuildFrom(left, backup, lost.newestGeneration)
    await rebuildEtcd(operation, opened, wanted, lock, {
      source,
      keyFile: lost.keyFile,
      hasNewMachines: !hasData,
      isRollback: !hasData,
    })
    return opened
  })
  return finishRecreation(operation, created, lost)
}

/** Runs once the cluster has the backup's data. @param beforeEnd the last change that a rerun would repeat */
export async function finishRecreation(
  operation: Operation,
  created: Cluster,
  { backup }: LostCluster,
  beforeEnd?: () => Promise<unknown>,
): Promise<{ context: string }> {
  const { store } = operation
  const comparison = await finishRestore(operation, created, {
    isCurrent: false,
    sizeBytes: backup.sizeBytes,
  })
  await beforeEnd?.()
  await store.delete(keys.restoring(created.name))
  await store.delete(keys.masterFiles(created.name))
  const entry = await exportedEntry(operation, created).catch((error: unknown) => {
    if (!hasCode(error, 'cluster-not-supported')) throw error
    warn(
      operation.report,
      `${messageOf(error)}. The kubectl context has the certificate of admin.conf instead.`,
    )
    return adminEntry(created)
  })
  const added = await addContext(operation, entry)
  await comparison.finish('restore', `The kubectl context is ${added.context}.`)
  return added
}

/** Stores the cluster's records, unless an earlier attempt did. */
async function declare(operation: Operation, lost: LostCluster): Promise<void> {
  await refuseExisting(operation.store, lost.backup)
  if (await operation.store.get(keys.clusterSpec(lost.backup.cluster))) return
  await refuseSurvivingVolumes(operation, lost)
  const proven = withKnownGoodSettings(lost.declaration, lost.state)
  const message =
    'The backup has settings that were not rolled out to all machines. Restoring the previous settings instead.'
  if (proven) warn(operation.report, message)
  await writeState(operation, { ...lost, ...proven })
}

/** If the declared patch release cannot be downloaded, falls back to the one that this release can build. */
async function withAssets(operation: Operation, declaration: Declaration): Promise<Declaration> {
  const { spec } = declaration.cluster
  try {
    await fetchAssets(operation, declaration.cluster)
    return declaration
  } catch (error) {
    throwIfStopped(operation)
    const pinned = kubernetes.supportedVersions.find(
      (one) => minorOf(one) === minorOf(spec.kubernetesVersion),
    )
    if (!pinned || pinned === spec.kubernetesVersion) throw error
    const message = `Kubernetes ${spec.kubernetesVersion} is not available; using ${pinned}. ${messageOf(error)}`
    warn(operation.report, message)
    return withAssets(operation, withVersion(declaration, pinned))
  }
}

/**
 * Writes the cluster's spec last, because the other records are ignored without it. Machines and volumes are
 * gone, so masters claim their seats as in a new cluster. `events` starts empty, because Kubernetes discards events
 * after an hour anyway. The cluster gets a new UUID, because the original may still be running.
 */
export async function writeState(
  operation: Operation,
  { backup, state, declaration }: LostCluster,
): Promise<void> {
  const { store } = operation
  const { cluster } = backup
  const last = keys.clusterSpec(cluster)
  const left = [last, keys.genesis(cluster, 'events'), keys.seats(cluster)]
  await store.put(keys.restoring(cluster), restoringFormat.write({ backup: backup.id, uuid: backup.uuid }))
  for (const key of await store.list(keys.groups(cluster))) await store.delete(key)
  for (const [name, value] of Object.entries(withNewLineage(state, backup))) {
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

/** With the same CIDR, the endpoint gets the same address, so existing kubeconfigs keep working. */
async function isFreeHere({ report }: Operation, cidr: string): Promise<boolean> {
  const { hostRoutes } = await import('../../clouds/local/network/routes.ts')
  const taken = (await hostRoutes()).find((route) => overlaps(route.cidr, cidr))
  if (!taken) return true
  const message = `This host already uses ${taken.cidr} (${taken.device}), so the cluster gets another address. Update any kubeconfigs that you saved elsewhere.`
  report({ type: 'note', message })
  return false
}
