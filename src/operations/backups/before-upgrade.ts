import { HoldfastError, hasCode, messageOf } from '../../base/errors.ts'
import { asStep, warn } from '../../base/events.ts'
import { isMaster } from '../../core/plan/host-node.ts'
import { mastersSetBy } from '../../core/plan/quorum-line.ts'
import { compareVersions, versionBefore } from '../../core/plan/versions.ts'
import type { Backup } from '../../state/backups/backup.ts'
import { hasRun } from '../cluster/losses.ts'
import type { Plan } from '../cluster/plan.ts'
import type { Cluster, Operation } from '../operation.ts'
import { takeBackups } from './backups.ts'
import { withPlainSnapshot } from './secrets.ts'
import { backupsOf } from './store.ts'
import { pruneUpgradeBackups, recordUpgradeBackup } from './upgrade-backups.ts'
import { verifySnapshot } from './verify.ts'

type Planned = Pick<Plan, 'declared' | 'steps' | 'settings'>

export const backupNote = 'etcd is backed up first, and the backup is verified.'

const wantedBy = ({ settings }: Planned): string => settings.declaration.cluster.spec.kubernetesVersion

const replacesMaster = (steps: Planned['steps']): boolean =>
  steps.some((step) => step.action === 'replace-machine' && step.role === 'master')

/** From then on, a master that fails comes back with the new version. */
const setsMasters = (steps: Planned['steps']): boolean => steps.some((step) => mastersSetBy(step).length > 0)

/** The version that the control planes leave, if this plan changes the first of them. */
export async function versionLeftBy(operation: Operation, plan: Planned): Promise<string | undefined> {
  const { declared: cluster, steps } = plan
  if (replacesMaster(steps) || (setsMasters(steps) && (await hasRun(operation, cluster.name)))) {
    const { machines } = await cluster.cloud.observe(cluster.name)
    const running = machines.flatMap(({ role, userData }) =>
      role === 'master' && userData ? userData.kubernetesVersion : [],
    )
    return versionBefore(wantedBy(plan), running)
  }
  if (!steps.some(({ action }) => action === 'upgrade-control-plane')) return undefined
  const { version, nodes } = await (await operation.hostsProvider())
    .access(cluster.declaration.cluster)
    .observe()
  const running = nodes.filter(isMaster).flatMap(({ versions = [] }) => versions.slice(1))
  return versionBefore(wantedBy(plan), [version, ...running])
}

/**
 * Takes and verifies a backup if the plan begins an upgrade or a downgrade. The caller holds the cluster's lock.
 * @param isRepair a failure is only a warning, as it is for a downgrade
 * @throws HoldfastError `backup-not-taken`
 */
export async function backUpBeforeUpgrade(
  operation: Operation,
  plan: Planned,
  isRepair = false,
): Promise<void> {
  const from = await versionLeftBy(operation, plan)
  if (from === undefined) return
  const [cluster, wanted] = [plan.declared, wantedBy(plan)]
  try {
    for (const backup of await takeBackups(operation, cluster, ['main'])) {
      await recordUpgradeBackup(operation, backup, from).catch((error: unknown) =>
        warn(operation.report, `Backup ${backup.id} is kept until you delete it. ${messageOf(error)}`),
      )
      await asStep(operation.report, 'verify', `Verify backup ${backup.id}`, () =>
        readBack(operation, cluster, backup),
      )
      const message = `Backup ${backup.id} has the data from before the change to Kubernetes ${wanted}.`
      operation.report({ type: 'note', message })
    }
  } catch (cause) {
    operation.stop.throwIfAborted()
    const isUnderWay = plan.steps.some(({ action }) =>
      ['replace-machine', 'upgrade-control-plane'].includes(action),
    )
    if (isRepair || !isUnderWay || compareVersions(wanted, from) < 0)
      return warn(operation.report, `Continuing without a verified backup. ${messageOf(cause)}`)
    throw new HoldfastError(
      'backup-not-taken',
      `The upgrade has not started, because there is no verified backup of etcd. ${messageOf(cause)}`,
      {
        remedy: `Fix that, or run \`holdfast upgrade cluster ${cluster.name} --kubernetes-version ${wanted} --no-backup --yes\`.`,
        cause,
      },
    )
  }
  await pruneUpgradeBackups(operation, cluster).catch((error: unknown) =>
    warn(operation.report, `The backups of earlier upgrades were not removed. ${messageOf(error)}`),
  )
}

/** Reads the backup as `etcd restore` would. */
async function readBack(operation: Operation, cluster: Cluster, backup: Backup): Promise<void> {
  const source = await backupsOf(operation, cluster)
  try {
    await withPlainSnapshot(operation, cluster, backup, { source }, (file) => verifySnapshot(backup, file))
  } catch (error) {
    if (!hasCode(error, 'backup-key-missing', 'backup-key-wrong')) throw error
    // Operators may keep the private key elsewhere.
    await source.withSnapshot(backup, async () => {})
    const message = `Only the checksum of backup ${backup.id} was verified, because this workstation lacks its key.`
    warn(operation.report, message)
  }
}
