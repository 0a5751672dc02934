import { messageOf, succeeds } from '../../base/errors.ts'
import { runsOnThisHost } from '../../clouds/registry.ts'
import {
  type CheckOutcome,
  type CheckResult,
  failed,
  notChecked,
  passed,
} from '../../control-plane/checks/check.ts'
import { ignoreUnreadable } from '../../state/backups/backup.ts'
import { backupFolder } from '../../state/backups/folder.ts'
import { takenBy } from '../../state/backups/lineage.ts'
import { hasOwnKey, isSaved, tryBackupPublicKey } from '../../state/backups/operator-key.ts'
import { isFromFuture } from '../../state/backups/retention.ts'
import { inUnits } from '../../state/store/heartbeats.ts'
import type { Cluster, Operation } from '../operation.ts'
import { recipientsOf } from './saved-key.ts'

// What the workstation shows about backups. Waiting does not change any of it.

/** A daily job may start or finish late. */
const maxManualAgeMs = 25 * 3_600_000

/** @param found the results of the control plane's checks, which have `backups` if the masters take any */
export async function checkBackupsHere(
  operation: Operation,
  cluster: Cluster,
  found: readonly CheckResult[],
): Promise<CheckResult[]> {
  const { spec } = cluster.declaration.cluster
  const { hosts, backups } = spec
  const isScheduled = found.some(({ name }) => name === 'backups')
  const isManualOnly = hosts && !isScheduled && found.some(({ name, ok }) => name === 'api' && ok)
  // Otherwise the backups are on the same disk as the key, and a copy of the key alone saves nothing.
  const leavesWorkstation = hosts ? !isManualOnly : !runsOnThisHost(spec) || !!backups?.destination
  const run = async (name: string, title: string, check: Promise<CheckOutcome>): Promise<CheckResult> => ({
    name,
    title,
    ...(await check.catch((error: unknown) => failed(messageOf(error)))),
  })
  return Promise.all([
    ...(isManualOnly ? [run('backups', 'etcd is backed up', manualBackup(operation, cluster))] : []),
    run(
      'backup-key',
      `The backup key is ${leavesWorkstation ? 'saved' : 'available'}`,
      backupKey(operation, cluster.name, leavesWorkstation),
    ),
  ])
}

/** For a cluster that was only adopted, or has external etcd. */
async function manualBackup({ home }: Operation, cluster: Cluster): Promise<CheckOutcome> {
  const lineage = await (await cluster.controlPlane()).lineage()
  if (!lineage) return failed("no master can be reached to identify the cluster's backups")
  const folder = backupFolder(home)
  const own = takenBy(lineage, await folder.list(cluster.name, ignoreUnreadable))
  const newest = own.find((backup) => !isFromFuture(backup, Date.now()))
  const remedy = `The masters take none, so run \`holdfast backup create ${cluster.name}\` every day`
  if (!newest) return failed(`this workstation has no backup. ${remedy}`)
  const ageMs = Math.max(0, Date.now() - Date.parse(newest.takenAt))
  if (ageMs > maxManualAgeMs) return failed(`the last backup was taken ${inUnits(ageMs)} ago. ${remedy}`)
  if (!(await succeeds(folder.verify(newest)))) return failed(`${newest.id} is corrupt. ${remedy}`)
  return passed(`manually, ${inUnits(ageMs)} ago, on this workstation`)
}

async function backupKey(operation: Operation, cluster: string, needsCopy: boolean): Promise<CheckOutcome> {
  const { home } = operation
  const [own, recipients] = [await tryBackupPublicKey(home), await recipientsOf(operation, cluster)]
  if (own === undefined || !recipients.includes(own))
    return notChecked("this workstation does not have the cluster's backup key")
  if (await isSaved(home)) return passed('a copy was exported or verified')
  const command = '`holdfast export backup-key --file FILE`'
  if (!(await hasOwnKey(home))) return failed(`it is gone from ${home.dir}. Verify your copy with ${command}`)
  return needsCopy
    ? failed(`this workstation's key has no copy. Run ${command}, and keep FILE on another machine`)
    : passed('on this workstation, like the backups')
}
