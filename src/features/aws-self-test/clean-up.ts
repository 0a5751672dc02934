import { interrupted, messageOf } from '../../base/errors.ts'
import { asStep } from '../../base/events.ts'
import { mapLimit } from '../../base/pool.ts'
import { tags } from '../../clouds/aws/spec/tags.ts'
import { stackName } from '../../clouds/aws/steps.ts'
import { deleteCluster, planDeletion } from '../../operations/cluster/delete.ts'
import { withUpLock } from '../../operations/lock.ts'
import type { Operation } from '../../operations/operation.ts'
import { declaredClusters, readDeclared } from '../../state/declared.ts'
import { keys } from '../../state/store/keys.ts'
import { isTestCluster, reservedName, type Sandbox } from './sandbox.ts'

/** What could not be deleted, and why. */
export interface Leftover {
  resources: string[]
  reason: string
}

const requestsAtOnce = 16
const lockKey = keys.lock(reservedName, 'up')

/** Runs `action` as the only self-test under this prefix, so any other test cluster there must be abandoned. */
export async function asOnlyTest<T>(
  operation: Operation,
  sandbox: Sandbox,
  action: () => Promise<T>,
): Promise<T> {
  let hasBegun = false
  try {
    return await withUpLock(operation, reservedName, () => {
      hasBegun = true
      return action()
    })
  } catch (error) {
    throw !hasBegun && operation.stop.aborted ? interrupted('This self-test created nothing.') : error
  } finally {
    // A released lock leaves a tombstone.
    if (hasBegun) await removeFreeLock(sandbox).catch(() => {})
  }
}

async function removeFreeLock({ store, objects }: Sandbox): Promise<void> {
  if (!(await store.get(lockKey))) await objects.remove(lockKey)
}

/**
 * Deletes self-test clusters. `delete cluster` touches only resources tagged with the cluster's UUID.
 * @param begun a cluster that may exist, in case the store cannot be read
 */
export async function deleteTestClusters(operation: Operation, begun?: string): Promise<Leftover[]> {
  const left: Leftover[] = []
  const clusters = await declaredClusters(operation.store).catch((error: unknown) => {
    const resources = begun ? possibleResources(begun) : [`any cluster in ${operation.store.location}`]
    left.push({ resources, reason: messageOf(error) })
    return []
  })
  for (const cluster of clusters.filter(isTestCluster)) {
    try {
      await asStep(operation.report, `delete ${cluster}`, `Delete ${cluster}`, async () => {
        // With a corrupt spec, the deletion would drop the record without checking AWS.
        await readDeclared(operation.store, cluster)
        await deleteCluster({ ...operation, deletesData: true }, cluster)
      })
    } catch (error) {
      left.push({ resources: await resourcesOf(operation, cluster), reason: messageOf(error) })
    }
  }
  return left
}

async function resourcesOf(operation: Operation, cluster: string): Promise<string[]> {
  try {
    await readDeclared(operation.store, cluster)
    const { steps } = await planDeletion({ ...operation, deletesData: true }, cluster)
    return [...steps.map(({ where }) => where), `the records of ${cluster} in ${operation.store.location}`]
  } catch {
    return possibleResources(cluster)
  }
}

const possibleResources = (cluster: string): string[] => [
  `possibly the stack ${stackName(cluster)}`,
  `possibly volumes with the tag ${tags.cluster}=${cluster}`,
  `possibly a disk, a load balancer and its security group with the tag kubernetes.io/cluster/${cluster}-*`,
]

/** Deletes the clusters, then their binaries, backups and records. The records are kept while any resource remains. */
export async function deleteEverything(
  operation: Operation,
  { objects }: Sandbox,
  begun?: string,
): Promise<Leftover[]> {
  const left = await deleteTestClusters(operation, begun)
  if (left.length > 0) return left
  try {
    await asStep(operation.report, 'delete files', `Delete the files in ${objects.location}`, async () => {
      const own = (await objects.list('')).filter(({ name }) => isOwnFile(name))
      await mapLimit(own, requestsAtOnce, ({ name }) => objects.remove(name))
    })
    return []
  } catch (error) {
    return [{ resources: [`the files in ${objects.location}`], reason: messageOf(error) }]
  }
}

function isOwnFile(name: string): boolean {
  const [folder = ''] = name.split('/')
  return isTestCluster(folder) || folder === '.holdfast' || folder === 'probe'
}
