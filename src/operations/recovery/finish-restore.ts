import { HoldfastError, hasCode, messageOf } from '../../base/errors.ts'
import { asStep } from '../../base/events.ts'
import { timeLimitMs } from '../../base/time-limit.ts'
import { retry, untilClear } from '../../base/until.ts'
import { restartMetricsServer } from '../../control-plane/old-keys.ts'
import { bindRecordedGroup, readAdministrators, recordBoundGroup } from '../../kube/api/administrators.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { endExemption, exemptionName, exemptJoining, unreadyWebhooks } from '../../kube/api/exempt-joining.ts'
import { defaultQuotaBytes, freeSpace } from '../../kube/etcd/space.ts'
import { etcdClients } from '../../kube/etcd/view.ts'
import { deleteBaseline } from '../../kube/workloads/stored-baseline.ts'
import { readRotation } from '../../state/pki/rotation.ts'
import { keys } from '../../state/store/keys.ts'
import { type Restored, rebuiltFormat } from '../../state/store/marks.ts'
import { readRecord } from '../../state/store/store.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import { backUpAfter } from '../backups/backups.ts'
import { notCompared, type RestoreComparison, recordRestored } from '../baseline/restored.ts'
import { keepBinContents } from '../cluster/recycle-bin.ts'
import { validateCluster } from '../cluster/validate.ts'
import { type Cluster, type Operation, throwIfStopped } from '../operation.ts'
import { releaseStaleLeases } from './release-leases.ts'
import { howToFinish } from './unfinished.ts'
import { untilControllersRun } from './until-controllers-run.ts'

const askEveryMs = 200
const etcdTimeoutMs = 10_000
const webhooksWithinMs = 5 * 60_000

/**
 * Runs after `rebuildEtcd`: reconciles the data with the current keys and machines, waits until the cluster is ready,
 * and backs it up.
 * @param isHeld no controller-manager runs, so the cluster cannot become ready
 * @returns the comparison of the applications, which the caller finishes after its own last step
 * @throws HoldfastError `cluster-incomplete`, `checks-not-passed`
 */
export async function finishRestore(
  operation: Operation,
  cluster: Cluster,
  restored: Restored,
  isHeld = false,
): Promise<RestoreComparison> {
  const { report, store } = operation
  const failures: string[] = []
  // One failure must not skip the other steps, or the backup.
  const orFail = (failure: string, action: (api: KubeApi) => Promise<unknown>): Promise<unknown> =>
    withAdminApi(cluster, action).catch((error: unknown) => failures.push(`${failure} (${messageOf(error)})`))
  // This comes first, because the restored data may trust old CAs, or revoked kubeconfigs despite `withCurrentGroup`.
  await asStep(report, 'revoked', 'Wait for the API and reapply revocations', () =>
    whenApiResponds(operation, cluster, restored, async (api) => {
      await makeWritable(operation, cluster)
      if (!restored.isCurrent) await operation.restoreHooks.afterOlderData(operation, cluster, api)
      await keepRevoked(operation, cluster, api, restored)
      if (!restored.isCurrent) await admitNewMachines(operation, cluster, api)
    }),
  )
  const recording = recordApplications(operation, cluster, isHeld)
  // A webhook may refuse this until its pods run, so it is repeated once they do.
  const keepVolumes = async (api: KubeApi) => restored.isCurrent || keepBinContents(api)
  await withAdminApi(cluster, keepVolumes).catch(() => {})
  // This only saves time, and a webhook may delay or refuse it.
  const releasing = withAdminApi(cluster, releaseStaleLeases).catch(() => {})
  // Masters that did not get the data join one at a time, and each receives a full snapshot.
  const waitMs = 2 * timeLimitMs(restored.sizeBytes)
  if (!isHeld) await validateCluster(operation, cluster, { waitMs, mustPass: true, asApplied: true })
  await releasing
  const comparison = await recording
  await untilControllersRun(operation, cluster)
  await orFail(`webhooks still have the match condition ${exemptionName}`, async (api) => {
    if (!isHeld) await untilWebhooksRun(operation, api)
    await endExemption(api)
  })
  // Older data may come from the middle of a change.
  if (!restored.isCurrent) await withAdminApi(cluster, deleteBaseline).catch(() => {})
  await orFail('the recycle bin may delete volumes that you had rescued', keepVolumes)
  await orFail('Secrets may contain tokens signed with an old key', async (api) =>
    (await cluster.controlPlane()).purgeOldKeys('service-account-key', api, restored.isForeign),
  )
  // Its pod may have started with the CA from the restored data.
  if (restored.isForeign || (!restored.isCurrent && (await readRotation(store, cluster.name))))
    await orFail('metrics-server was not restarted', restartMetricsServer)
  report({
    type: 'note',
    message: `${cluster.name} ${isHeld || failures.length > 0 ? 'serves its API' : 'is ready'} again. Taking a backup to finish.`,
  })
  await Promise.all([
    backUpAfter(operation, cluster, 'The restored data has no backup yet'),
    comparison.prepare(),
  ])
  if (failures.length > 0) {
    const finish = await howToFinish(operation, cluster.name)
    const message = `The data of ${cluster.name} is in place, but ${failures.join(', and ')}`
    throw new HoldfastError('cluster-incomplete', message, { remedy: `Fix the cause, then ${finish}.` })
  }
  await store.delete(keys.undo(cluster.name))
  await store.delete(keys.rebuilt(cluster.name))
  return comparison
}

/** Never throws. */
async function recordApplications(
  operation: Operation,
  cluster: Cluster,
  isHeld: boolean,
): Promise<RestoreComparison> {
  if (isHeld) return notCompared(operation, 'the controller-manager is stopped')
  const attempt = await readRecord(operation.store, keys.rebuilt(cluster.name), rebuiltFormat).catch(
    () => undefined,
  )
  return attempt?.generations && attempt.generations.main === undefined
    ? notCompared(operation, 'only Events were replaced')
    : recordRestored(operation, cluster)
}

/**
 * A snapshot of a full etcd contains its NOSPACE alarm.
 * @throws Error if the data itself fills the quota
 */
async function makeWritable(operation: Operation, cluster: Cluster): Promise<void> {
  const { identity, masters } = await (await cluster.controlPlane()).etcdAccess()
  const clients = etcdClients(identity, etcdTimeoutMs)
  try {
    const members = masters.map((master) => clients.of(master, 'main'))
    const { errors, quotaBytes } = await Promise.any(members.map((member) => member.status()))
    if (!errors.some((text) => text.includes('NOSPACE'))) return
    const reason = await freeSpace(members, masters[0]?.quotaBytes?.main ?? (quotaBytes || defaultQuotaBytes))
    if (reason === undefined) return
    throw new HoldfastError(
      'cluster-incomplete',
      `The data of ${cluster.name} is in place, but etcd is full, and ${reason}`,
      {
        remedy: `Then ${await howToFinish(operation, cluster.name)}. Until then, revoked kubeconfigs may work.`,
      },
    )
  } finally {
    clients.close()
  }
}

async function keepRevoked(
  { store }: Operation,
  cluster: Cluster,
  api: KubeApi,
  { isCurrent, isForeign }: Restored,
): Promise<void> {
  // A member's data may contain a revocation by an earlier release, which is missing from the record.
  if (await readAdministrators(store, cluster.name))
    await (isCurrent ? recordBoundGroup : bindRecordedGroup)({ api, store, cluster: cluster.name })
  await (await cluster.controlPlane()).purgeOldKeys('ca', api, isForeign)
}

async function admitNewMachines(operation: Operation, cluster: Cluster, api: KubeApi): Promise<void> {
  const unknown = new Set((await cluster.cloud.observe(cluster.name)).machines.map(({ id }) => id))
  await api.each('/api/v1/nodes', ({ metadata }) => unknown.delete(metadata?.name ?? ''))
  const changed = unknown.size > 0 ? await exemptJoining(api) : []
  if (changed.length === 0) return
  const message = `Until the cluster is ready, joining machines bypass these webhooks: ${[...new Set(changed)].join(', ')}`
  operation.report({ type: 'note', message })
}

async function untilWebhooksRun(operation: Operation, api: KubeApi): Promise<void> {
  if ((await unreadyWebhooks(api)).length === 0) return
  await asStep(operation.report, 'webhooks', 'Wait for webhook pods', async (progress) => {
    const unready = await untilClear(
      async () => {
        throwIfStopped(operation)
        return (await unreadyWebhooks(api)).join(', ') || undefined
      },
      { timeoutMs: webhooksWithinMs, everyMs: 1_000, progress },
    )
    if (unready) throw new Error(`No pod of ${unready} is ready`)
  })
}

async function whenApiResponds(
  operation: Operation,
  cluster: Cluster,
  { sizeBytes }: Restored,
  action: (api: KubeApi) => Promise<void>,
): Promise<void> {
  const attempt = (): Promise<void> =>
    withAdminApi(cluster, async (api) => {
      await api.get('/api/v1/namespaces/kube-system')
      await action(api)
    })
  const waitOptions = { timeoutMs: 2 * timeLimitMs(sizeBytes), everyMs: askEveryMs }
  const isFinal = (error: unknown): boolean => operation.stop.aborted || hasCode(error, 'cluster-incomplete')
  await retry(attempt, waitOptions, isFinal).catch((error: unknown) => {
    throwIfStopped(operation)
    if (isFinal(error)) throw error
    throw new HoldfastError(
      'cluster-incomplete',
      `The data of ${cluster.name} is in place, but its API is unavailable: ${messageOf(error)}`,
      {
        remedy: `Check \`holdfast validate cluster ${cluster.name}\`. Revoked kubeconfigs may work until you run \`holdfast certs revoke-kubeconfigs ${cluster.name}\` again.`,
      },
    )
  })
}
