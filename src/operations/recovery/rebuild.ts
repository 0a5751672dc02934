import { HoldfastError, hasCode, messageOf } from '../../base/errors.ts'
import { asStep } from '../../base/events.ts'
import { hostsAtOnce, mapLimit } from '../../base/pool.ts'
import {
  type DataSurvey,
  type EtcdSurvey,
  isLost,
  type RebuildContext,
  type SurveyRequest,
} from '../../control-plane/control-plane.ts'
import type { Machine } from '../../core/inventory.ts'
import { withReserved } from '../../core/quorum/recovery.ts'
import type { OnUnreadable } from '../../state/backups/backup.ts'
import { warnOnUnreadable } from '../../state/backups/operator.ts'
import { backupPrivateKey } from '../../state/backups/operator-key.ts'
import type { BackupSource } from '../../state/backups/store.ts'
import type { SecretsKey } from '../../state/pki/secrets-keys.ts'
import { keys } from '../../state/store/keys.ts'
import type { HeldLock } from '../../state/store/lock.ts'
import { type Restored, rebuiltFormat } from '../../state/store/marks.ts'
import { adoptSecretsKeys } from '../backups/secrets.ts'
import { backupsOf } from '../backups/store.ts'
import { refuseLostLock } from '../lock.ts'
import type { Cluster, Operation } from '../operation.ts'
import { checkRestorable, refuseUnservableFile } from './check-restore.ts'
import { withCurrentGroup } from './current-group.ts'
import { type SortedBackups, sortBackups, unlessDoubtful } from './own-backups.ts'
import { warnOfStaleRecords } from './stale-records.ts'
import { generationsOf, readReserved, readUnfinished, reserveGenerations } from './unfinished.ts'

/** Finds every copy of a cluster's data. Changes none of them. */
export async function surveyData(
  operation: Operation,
  cluster: Cluster,
  request: Pick<SurveyRequest, 'chosen' | 'gone'> = {},
): Promise<DataSurvey> {
  // Even a plan installs agents, and must not rank another cluster's data.
  await cluster.provider.revisions?.sync(cluster.name, 'recovery')
  const controlPlane = await cluster.controlPlane()
  const kept = await backupsOf(operation, cluster)
  const corrupt: string[] = []
  const warn = warnOnUnreadable(operation)
  const note: OnUnreadable = (one) => {
    warn(one)
    if (hasCode(one.error, 'backup-damaged')) corrupt.push(one.id)
  }
  let sorted: SortedBackups = { own: [], doubtful: [], foreign: [] }
  const backups: SurveyRequest['backups'] = async (uuid, generations) => {
    sorted = sortBackups(await kept.list(cluster.name, note, { uuid }), uuid, generations)
    return [
      ...sorted.own,
      ...[...sorted.doubtful, ...sorted.foreign].filter(({ id }) => id === request.chosen),
    ]
  }
  const survey = await controlPlane.surveyData({
    ...request,
    backups,
    asStep: (action) =>
      asStep(operation.report, 'left', `Find the surviving data of ${cluster.name}`, action),
  })
  const reserved = await readReserved(operation, cluster.name)
  const etcds = survey.etcds.map((one) => {
    // Only their generation tells this cluster's backups from those of a copy with its UUID.
    const used = [...sorted.doubtful, ...sorted.foreign].filter(({ etcd }) => etcd === one.etcd)
    const highest = Math.max(reserved[one.etcd] ?? 0, ...used.map(({ generation }) => generation))
    return { ...one, ...withReserved(one, highest) }
  })
  if (request.chosen !== undefined) return { ...survey, etcds }
  // With seats, the state store records every generation.
  const doubtful = cluster.declaration.cluster.spec.hosts ? sorted.doubtful : []
  const decide = (one: EtcdSurvey): EtcdSurvey['decision'] =>
    unlessDoubtful({ ...one, decision: unlessNewerBackup(one, corrupt) }, doubtful)
  return { ...survey, etcds: etcds.map((one) => ({ ...one, decision: decide(one) })) }
}

/** Only the operator may choose an older backup over one whose record is corrupt. IDs sort by time. */
export function unlessNewerBackup(
  { etcd, decision }: EtcdSurvey,
  corrupt: readonly string[],
): EtcdSurvey['decision'] {
  if (decision.do !== 'rebuild' || decision.from.kind !== 'backup') return decision
  const newer = corrupt.find((id) => id.startsWith(`${etcd}-`) && id > decision.from.where)
  const reason = `etcd ${etcd} has lost quorum, and the metadata file of its newest backup, ${newer}, is unreadable. Choose a copy with --from`
  return newer ? { do: 'stop', reason } : decision
}

interface RebuildOptions {
  /** Where the backup is. Default: among the cluster's backups. */
  source?: BackupSource
  /** The private backup key, if it is not in HOLDFAST_HOME. */
  keyFile?: string
}

/**
 * Checks the backups that the decisions use, and the disk space for them. Changes nothing.
 * @returns the encryption keys that the cluster has to adopt
 */
export async function checkBackups(
  operation: Operation,
  cluster: Cluster,
  survey: DataSurvey,
  { source, keyFile }: RebuildOptions,
): Promise<SecretsKey[]> {
  const lacking: SecretsKey[] = []
  for (const { etcd, decision } of survey.etcds) {
    if (decision.do !== 'rebuild' || !decision.from.backup) continue
    const access = { source: source ?? (await backupsOf(operation, cluster)), keyFile }
    if (survey.canPreviewSpace) await survey.checkSpace(decision.from.backup.sizeBytes, etcd)
    lacking.push(...(await checkRestorable(operation, cluster, decision.from.backup, survey, access)))
  }
  return lacking
}

/** @throws HoldfastError `masters-silent` if the old cluster could keep running alongside the new one. */
export function refuseUnreachableMasters({ cluster, unreachableVoters }: DataSurvey): void {
  if (unreachableVoters.length === 0) return
  throw new HoldfastError(
    'masters-silent',
    `${unreachableVoters.join(', ')} cannot be reached. If they are still running, they could keep serving ${cluster} with its old data`,
    {
      remedy: `Start them and check SSH. If their disks are lost or erased, add \`--gone ${unreachableVoters.join(',')}\`.`,
    },
  )
}

interface ApplyOptions extends RebuildOptions {
  /** No kubelet has registered yet. */
  hasNewMachines?: boolean
  /** See `RebuildContext`. */
  isRollback?: boolean
  /** The result of `checkBackups`, if the caller has run that for this survey, and under this lock. */
  checked?: SecretsKey[] | undefined
  salvage?: RebuildContext['salvage']
}

/** Whether the cluster continues with a member's own, whole data. Pure. */
export function keepsEveryWrite({ etcds }: DataSurvey, salvage: { isExact: boolean } | undefined): boolean {
  const main = etcds.filter(isLost).find(({ etcd }) => etcd === 'main')
  const isOwnData = !main || (main.decision.do === 'rebuild' && main.decision.from.kind === 'member')
  return isOwnData && salvage?.isExact !== false
}

/** Applies a survey's decisions. `recover`, `etcd restore` and `restore` all call this, and then `finishRestore`. */
export async function rebuildEtcd(
  operation: Operation,
  cluster: Cluster,
  survey: DataSurvey,
  lock: HeldLock,
  { keyFile, isRollback = false, salvage, checked, ...options }: ApplyOptions = {},
): Promise<Restored> {
  const access = { source: options.source ?? (await backupsOf(operation, cluster)), keyFile }
  refuseUnreachableMasters(survey)
  await adoptSecretsKeys(
    operation,
    cluster.name,
    checked ?? (await checkBackups(operation, cluster, survey, access)),
  )
  const lost = survey.etcds.filter(isLost)
  // A member may have the data of an interrupted restore.
  const earlier = await readUnfinished(operation, survey)
  const isCurrent = keepsEveryWrite(survey, salvage) && earlier?.isCurrent !== false
  const sizes = survey.etcds.flatMap(({ copies }) => copies.map(({ backup }) => backup?.sizeBytes ?? 0))
  const isForeign = lost.some(
    ({ genesis, decision }) => (decision.from.backup?.uuid ?? genesis.uuid) !== genesis.uuid,
  )
  const restored = {
    isCurrent,
    sizeBytes: Math.max(0, ...sizes),
    isForeign: (isForeign && !options.hasNewMachines) || earlier?.isForeign,
  }
  if (lost.length > 0) {
    // An earlier attempt stays unfinished even if this one replaces no data.
    const own = generationsOf(survey)
    const generations = earlier ? earlier.generations && { ...own, ...earlier.generations } : own
    await operation.store.put(keys.rebuilt(cluster.name), rebuiltFormat.write({ ...restored, generations }))
    await reserveGenerations(operation, survey)
    if (!isCurrent && !options.hasNewMachines) await warnOfStaleRecords(operation, cluster)
    if (!isCurrent) await operation.restoreHooks.beforeOlderData(operation, cluster, !options.hasNewMachines)
    await survey.rebuild(lost, {
      withSnapshot: (backup, use) => withCurrentGroup(operation, cluster, backup, access, use),
      backupKey: () => backupPrivateKey(operation.home, keyFile).catch(() => undefined),
      checkOldData: async (file, where) =>
        refuseUnservableFile(
          operation.report,
          {
            cluster: cluster.name,
            name: `the old data on ${where}`,
            file,
            isMain: true,
            kubernetesVersion: undefined,
          },
          {
            readers: await survey.readers('main', []),
            declaredVersion: cluster.declaration.cluster.spec.kubernetesVersion,
            replacesQuorum: false,
          },
        ),
      refuseLostLock: () => refuseLostLock(lock, cluster.name),
      isRollback,
      salvage,
    })
  }
  if (!isCurrent && !options.hasNewMachines) await registerNodes(operation, cluster)
  return restored
}

/** kubelet only registers its node when it starts, and the data may not contain the node. Pods keep running. */
async function registerNodes(operation: Operation, cluster: Cluster): Promise<void> {
  const { cloud } = cluster
  const { machines } = await cloud.observe(cluster.name)
  const restart = async ({ id }: Machine): Promise<void> => {
    try {
      await (await cloud.host(id)).run(['systemctl', 'try-restart', 'kubelet'])
    } catch (error) {
      operation.report({
        type: 'warning',
        message: `The kubelet on ${id} was not restarted: ${messageOf(error)}`,
      })
    }
  }
  const running = machines.filter(({ state }) => state === 'running')
  await mapLimit(running, hostsAtOnce, restart)
}
