import { HoldfastError, InvalidInputError, type Problem, warning } from '../../base/errors.ts'
import { asStep, warn } from '../../base/events.ts'
import type { Host } from '../../base/exec/host.ts'
import { plainCopyIn } from '../../base/system/plain-copies.ts'
import { keyHistoryFile } from '../../control-plane/kubeadm/host/paths.ts'
import {
  type MasterFiles,
  masterFilesFormat,
  textIn,
} from '../../control-plane/kubeadm/manifests/master-files.ts'
import { keyHistoryIn } from '../../control-plane/kubeadm/pki/key-history.ts'
import { fencingProblems } from '../../control-plane/kubeadm/preflight/fencing.ts'
import { readBackedUp } from '../../control-plane/kubeadm/restore/backed-up.ts'
import type { HostChoices } from '../../control-plane/kubeadm/restore/find-hosts.ts'
import { describeVolume, type LostVolume } from '../../control-plane/kubeadm/restore/lost-volumes.ts'
import { planRestore, type Rebuild, type RestorePlan } from '../../control-plane/kubeadm/restore/plan.ts'
import { rebuildSteps } from '../../control-plane/kubeadm/restore/rebuild.ts'
import { resetSpec } from '../../control-plane/kubeadm/revisions/sync.ts'
import { refuseLosses } from '../../core/plan/consent.ts'
import { upgradeActions } from '../../core/plan/convert.ts'
import { withHosts } from '../../spec/change.ts'
import { poolAmong } from '../../spec/host-roles.ts'
import { isOnlyProtected } from '../../spec/protection.ts'
import type { Declaration, HostSpec } from '../../spec/types.ts'
import { writeCluster } from '../../spec/write.ts'
import { backupPublicKey } from '../../state/backups/operator-key.ts'
import { recordIn } from '../../state/backups/state.ts'
import { tryReadDeclared } from '../../state/declared.ts'
import { keys } from '../../state/store/keys.ts'
import { reservedFormat, restoringFormat } from '../../state/store/marks.ts'
import { checkWritable } from '../../state/store/open.ts'
import { inputsFormat, textsOf } from '../../state/store/settings.ts'
import { readRecord } from '../../state/store/store.ts'
import { checkKubeconfig } from '../access/export-kubeconfig.ts'
import { noteCopy } from '../backups/saved-key.ts'
import { withDecrypted } from '../backups/secrets.ts'
import { restoreRegression } from '../baseline/regression.ts'
import { actOn } from '../cluster/act.ts'
import { planCluster } from '../cluster/plan.ts'
import { saveUnapplied } from '../hosts/sync.ts'
import { keepingLock, refuseLostLock, withLockedCluster, withOperationLock } from '../lock.ts'
import { type Cluster, clusterOf, type Operation, throwIfStopped } from '../operation.ts'
import { deleteRecords } from '../records.ts'
import { runSteps } from '../run-steps.ts'
import { readReferences } from '../settings/inputs.ts'
import { withCurrentGroup } from './current-group.ts'
import { type LostCluster, refuseExisting } from './lost-cluster.ts'
import { finishRecreation, writeState } from './recreate.ts'
import { readSigns, staleRecordsWarning } from './stale-records.ts'
import { readReserved } from './unfinished.ts'

/** `restore` on existing hosts: rebuilds the lost masters among the nodes that have survived. */

const uuidIn = (former: MasterFiles): string => keyHistoryIn(textIn(former, keyHistoryFile)).uuid ?? ''

/** With the new UUID. Undefined unless a restore has begun. */
const storedMaster = async ({ store }: Operation, cluster: string): Promise<MasterFiles | undefined> =>
  (await store.get(keys.clusterSpec(cluster))) && (await store.get(keys.restoring(cluster)))
    ? readRecord(store, keys.masterFiles(cluster), masterFilesFormat)
    : undefined

/**
 * Examines the hosts. The preview and the restore both start here. Changes nothing.
 * @throws HoldfastError `cluster-exists`, `backup-damaged`
 */
export async function planOnHosts(
  operation: Operation,
  lost: LostCluster,
  choices: HostChoices,
): Promise<RestorePlan> {
  const { backup, source, state, declaration, privateKey } = lost
  const { cluster } = declaration
  const where = `Backup ${backup.id}`
  const record = recordIn(state, keys.masterFiles)
  if (record === undefined)
    throw new HoldfastError('backup-damaged', `${where} has no master's files`, {
      remedy: 'Use another backup.',
    })
  const former = masterFilesFormat.parse(record, where)
  const known = (await tryReadDeclared(operation.store, backup.cluster))?.declaration.cluster.spec.hosts ?? []
  const pool = poolAmong(cluster.spec.hosts ?? []).map(({ name }) => name)
  if (!known.some(({ name }) => pool.includes(name))) await refuseExisting(operation.store, backup)
  const [begun, access] = [
    await storedMaster(operation, backup.cluster),
    { source, key: privateKey, file: plainCopyIn(operation.home.dir), isCheck: true },
  ]
  const plan = await asStep(operation.report, 'hosts', `Check the hosts of ${backup.cluster}`, async () => {
    const data = await withDecrypted(operation, backup, access, async (file) => readBackedUp(file, former))
    const options = (await operation.cloud('hosts')).ssh?.(backup.cluster) ?? operation
    return planRestore(
      { cluster, former, data },
      { ...choices, known, options, attempt: begun && uuidIn(begun) },
    )
  })
  const inputs = inputsFormat.tryParse(recordIn(state, keys.inputs) ?? '', where)?.inputs
  const { charts: _, ...spec } = cluster.spec
  const withoutCharts = { ...declaration, cluster: { ...cluster, spec } }
  const references = await readReferences(withoutCharts, { ...inputs, ...plan.revision?.inputs }, true)
  const ofSpec =
    plan.management === 'none'
      ? []
      : [
          ...references.problems,
          ...(await fencingWarnings(plan, { ...declaration, inputTexts: textsOf(references.inputs) })),
        ]
  return { ...plan, problems: [...plan.problems, ...ofSpec, ...(await staleRecords(plan, declaration))] }
}

/** A cluster that cannot fence is better than none. */
async function fencingWarnings(plan: RestorePlan, declaration: Declaration): Promise<Problem[]> {
  const reached = new Map(
    [...plan.masters, ...plan.survivors, ...plan.joining].map(({ name, host }) => [name, host]),
  )
  const hostOf = (name: string): Host => reached.get(name) as Host
  const { cluster } = withHosts(declaration, plan.hosts)
  const problems = await fencingProblems({ hostOf }, { ...declaration, cluster }, reached)
  return problems.map(({ path, message, remedy }) => warning(path, message, remedy))
}

async function staleRecords(
  { survivors, cluster }: RestorePlan,
  declaration: Declaration,
): Promise<Problem[]> {
  if (survivors.length === 0) return []
  const message = staleRecordsWarning(
    await readSigns(
      declaration,
      survivors.map(
        ({ host }) =>
          () =>
            host,
      ),
    ),
    `holdfast host reboot --all --cluster ${cluster.metadata.name} --yes`,
  )
  return message ? [warning('nodes', message)] : []
}

/** @throws InvalidInputError */
export function refuseProblems({ cluster, problems }: RestorePlan): void {
  if (problems.some(({ severity }) => severity === 'error'))
    throw new InvalidInputError(
      `${cluster.metadata.name} cannot be restored`,
      problems,
      'Nothing was changed.',
    )
}

/** Whether the cluster had agents, which its ordinary plan brings back. */
export const hadAgents = ({ management, cluster }: RestorePlan): boolean =>
  management !== 'none' || isOnlyProtected(cluster.spec)

/** Applies the plan. It can be killed at any moment and run again. */
export async function recreateOnHosts(
  operation: Operation,
  lost: LostCluster,
  plan: RestorePlan,
): Promise<{ context: string }> {
  const { store, report } = operation
  const { cluster: name } = lost.backup
  refuseProblems(plan)
  refuseLosses(operation, plan.problems)
  for (const { message, remedy = '' } of plan.problems) warn(report, `${message}. ${remedy}`.trim())
  await checkKubeconfig(operation)
  await checkWritable(store)
  await backupPublicKey(operation.home, lost.privateKey)
  await noteCopy(operation.home, lost.privateKey, lost.keyFile)
  const unsynced = { spec: 'ignore' } as const
  const begin = (): Promise<LostVolume[]> =>
    declare(operation, lost, plan).then(() => withEarlierLosses(operation, name, plan.lostVolumes))
  const lostVolumes = await withOperationLock(operation, name, begin, unsynced)
  await withOperationLock(
    operation,
    name,
    (lock) => rebuild(operation, lost, plan, () => refuseLostLock(lock, name)),
    unsynced,
  )
  const restored = await withLockedCluster(operation, name, async (cluster, lock) => {
    await (await cluster.controlPlane()).createKeys()
    if (hadAgents(plan)) await setUpAgain(keepingLock(operation, name, lock), cluster)
    return cluster
  })
  const added = await finishRecreation(operation, restored, lost, () =>
    storeHosts(operation, lost, plan.laterHosts),
  )
  // An application that has started with an empty directory passes the comparison.
  if (lostVolumes.length === 0 || operation.deletesData || operation.comparison?.timeoutMs === 0) return added
  throw restoreRegression({
    done: `The restore of ${name} is complete`,
    remedy: `Do not repeat the restore. The kubectl context is ${added.context}.`,
    workloads: lostVolumes.map((volume) => ({
      key: volume.claim,
      text: describeVolume(volume),
      nodes: [],
    })),
    others: 0,
  })
}

/** Remembers them for a rerun, which would take what their pods have written since for their data. */
async function withEarlierLosses(
  { store }: Operation,
  cluster: string,
  found: readonly LostVolume[],
): Promise<LostVolume[]> {
  const mark = await readRecord(store, keys.restoring(cluster), restoringFormat)
  const lostVolumes = [
    ...new Map([...(mark?.lostVolumes ?? []), ...found].map((one) => [one.claim, one])).values(),
  ]
  if (mark && lostVolumes.length > 0)
    await store.put(keys.restoring(cluster), restoringFormat.write({ ...mark, lostVolumes }))
  return lostVolumes
}

const storeHosts = (
  { store }: Operation,
  { declaration }: LostCluster,
  hosts: HostSpec[],
): Promise<unknown> =>
  store.put(
    keys.clusterSpec(declaration.cluster.metadata.name),
    writeCluster(withHosts(declaration, hosts).cluster),
  )

/** Replaces whatever this workstation knew of the lost cluster, unless an earlier attempt has. */
async function declare(operation: Operation, lost: LostCluster, plan: RestorePlan): Promise<unknown> {
  const { store } = operation
  const { cluster: name } = lost.backup
  const main =
    1 + Math.max(lost.newestGeneration, plan.reserved, (await readReserved(operation, name)).main ?? 0)
  const reserve = (): Promise<unknown> =>
    store.put(keys.reservedGenerations(name), reservedFormat.write({ generations: { main } }))
  if (await storedMaster(operation, name)) {
    // The survivors may have seen the revisions of an attempt whose masters were lost in turn.
    if (!plan.masters.some(({ hasData }) => hasData)) await reserve()
    return storeHosts(operation, lost, plan.hosts)
  }
  const declaration = withHosts(lost.declaration, plan.hosts)
  await saveUnapplied(operation, declaration.cluster)
  // The other records are ignored without the spec, so it goes first and comes last.
  await store.delete(keys.clusterSpec(name))
  await deleteRecords(store, name)
  await reserve()
  await writeState(operation, { ...lost, declaration })
  return plan.revision && resetSpec(store, declaration.cluster, plan.revision)
}

async function rebuild(
  operation: Operation,
  lost: LostCluster,
  plan: RestorePlan,
  refuseLost: () => Promise<void>,
): Promise<void> {
  const { backup, source, keyFile } = lost
  const [declared, former] = [
    await tryReadDeclared(operation.store, backup.cluster),
    await storedMaster(operation, backup.cluster),
  ]
  if (!declared || !former) throw new Error(`another command has finished or deleted ${backup.cluster}`)
  const cluster = await clusterOf(operation, declared)
  const { main = lost.newestGeneration + 1 } = await readReserved(operation, cluster.name)
  const given: Rebuild = {
    context: (await operation.hostsProvider()).stepContext(declared.declaration.cluster),
    uuid: uuidIn(former),
    generations: { from: backup.generation, to: main },
    withSnapshot: (use) => withCurrentGroup(operation, cluster, backup, { source, keyFile }, use),
  }
  await operation.restoreHooks.beforeOlderData(operation, cluster, false)
  for (const [at, { title, run }] of rebuildSteps({ ...plan, former }).entries()) {
    throwIfStopped(operation)
    await refuseLost()
    await asStep(operation.report, `rebuild-${at}`, title, (progress) => run(given, progress))
  }
}

/** The steps of `update cluster`, except upgrades, which would drain the survivors. The hosts have been checked. */
async function setUpAgain(operation: Operation, cluster: Cluster): Promise<void> {
  const options = { keepsDestination: true, keepsCharts: true, stepsOnly: true }
  const plan = await planCluster(operation, cluster.name, options)
  const steps = plan.steps.filter(({ action }) => !upgradeActions.some((one) => one === action))
  const subject = { operation, cluster, steps, storeSettings: plan.settings.store }
  await runSteps(operation, steps, (step, progress) => actOn(subject, step, progress), {})
  if (steps.length < plan.steps.length)
    warn(
      operation.report,
      `Some nodes have another version. See \`holdfast update cluster ${cluster.name}\`.`,
    )
}
