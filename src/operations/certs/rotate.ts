import type { RotatedKeys } from '../../base/constants.ts'
import { asStep, type Progress, warn } from '../../base/events.ts'
import { reencryptSecrets } from '../../control-plane/old-keys.ts'
import type { RotationAction, RotationTask } from '../../control-plane/rotation.ts'
import type { Effect } from '../../core/baseline/baseline.ts'
import { admissionTimeoutMs } from '../../kube/api/admission.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import { backUpAfter } from '../backups/backups.ts'
import { reportBackupKeys } from '../backups/keys.ts'
import { openGuard } from '../baseline/guard.ts'
import { throwOnProblems } from '../cluster/create.ts'
import { untilClusterReady } from '../cluster/validate.ts'
import { restartOlder } from '../components/component.ts'
import { refuseLostLock, withLockedCluster } from '../lock.ts'
import { type Cluster, clusterOf, type Operation, pause, throwIfStopped } from '../operation.ts'

const common = { begin: 'Distribute new keys to masters and spares', end: 'Finish the rotation' }
const titles: Record<RotatedKeys, Record<RotationAction, string>> = {
  ca: {
    ...common,
    trust: 'Create new CAs and add them to the trust bundles',
    sign: 'Reissue all certificates with the new CAs',
    renew: 'Renew the kubelet certificates',
    retire: 'Stop trusting the old CAs',
  },
  'service-account-key': {
    ...common,
    trust: 'Trust a new signing key alongside the old one',
    sign: 'Sign tokens with the new key',
    renew: 'Issue new tokens for pods and Secrets',
    retire: 'Stop accepting tokens signed with the old key',
  },
  'secrets-key': {
    ...common,
    trust: 'Add a new encryption key to all apiservers',
    sign: 'Switch all apiservers to the new encryption key',
    renew: 'Re-encrypt all Secrets with the new key',
    retire: 'Keep the old key for older backups',
  },
}

const stageEffect = (title: string): Effect => ({
  action: 'rotate',
  title,
  takes: [],
  changes: [],
  onlyAddsMachines: false,
  steps: [title],
})

/** Kubernetes client libraries reload a pod's token once a minute. */
const rereadSeconds = 75

/** @throws InvalidInputError with everything that prevents the rotation */
async function plan(operation: Operation, cluster: Cluster, keys: RotatedKeys): Promise<RotationTask[]> {
  const { steps, problems = [] } = await (await cluster.controlPlane()).planRotation(keys)
  throwOnProblems(problems, `The keys of ${cluster.name} cannot be rotated now`)
  for (const { message } of problems) warn(operation.report, message)
  const declared = cluster.declaration.cluster
  if (keys === 'ca' && declared.spec.hosts) await reportBackupKeys(operation, declared)
  return steps
}

/** The titles of the remaining steps. Changes nothing. */
export const previewRotation = async (
  operation: Operation,
  cluster: Cluster,
  keys: RotatedKeys,
): Promise<string[]> =>
  (await plan(operation, cluster, keys)).flatMap((task) =>
    task !== 'validate' && task.action ? titles[keys][task.action] : [],
  )

/**
 * Rotates the CAs or a key while the cluster runs. If it is interrupted, the next run resumes at the same stage.
 * @returns how many Secrets were re-encrypted
 */
export async function rotateKeys(operation: Operation, name: string, keys: RotatedKeys): Promise<number> {
  let secrets = 0
  await withLockedCluster(operation, name, async (opened, lock) => {
    let cluster = opened
    async function step(title: string, run: (progress: Progress) => Promise<unknown>): Promise<void> {
      throwIfStopped(operation)
      await refuseLostLock(lock, name)
      await asStep(operation.report, title, title, run)
    }
    async function run(
      task: Exclude<RotationTask, 'validate'>,
      progress: Progress = () => {},
    ): Promise<void> {
      await refuseLostLock(lock, name)
      await task.run?.({
        step,
        progress,
        withApi: (use) => withAdminApi(cluster, use),
        restartOlder: (masters, ...rest) => restartOlder({ operation, cluster, masters }, ...rest),
      })
      // The old clients may have certificates that are no longer trusted.
      cluster = await clusterOf(operation, opened)
      if (task.action !== 'renew') return
      if (keys === 'service-account-key') await untilReread(operation, progress)
      if (keys === 'secrets-key')
        secrets = await withAdminApi(cluster, (api) => reencryptSecrets(api, progress), {
          timeoutMs: admissionTimeoutMs,
        })
    }
    const guard = openGuard(operation, { cluster: () => cluster, steps: Object.values(titles[keys]) })
    for (const task of await plan(operation, cluster, keys)) {
      if (task === 'validate') await untilClusterReady(operation, cluster)
      else if (!task.action) await run(task)
      else {
        const title = titles[keys][task.action]
        await guard.before(stageEffect(title))
        await asStep(operation.report, task.action, title, (shown) => run(task, shown))
      }
    }
    await backUpAfter(
      operation,
      cluster,
      `The newest backup still has the old ${keys === 'ca' ? 'CAs' : 'key'}`,
    )
    await guard.finish()
  })
  return secrets
}

async function untilReread(operation: Operation, progress: Progress): Promise<void> {
  progress(`waiting ${rereadSeconds} s for pods to reload them`)
  await pause(operation, rereadSeconds * 1_000)
}
