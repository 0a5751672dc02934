import { randomUUID } from 'node:crypto'
import { HoldfastError, InvalidInputError, type Problem } from '../../base/errors.ts'
import { withNewUuid } from '../../spec/aws.ts'
import { withHealing } from '../../spec/healing.ts'
import { declaredGroups } from '../../spec/master-groups.ts'
import { newRecycleBin, withRecycleBin } from '../../spec/recycle-bin.ts'
import type { Declaration } from '../../spec/types.ts'
import { writeCluster, writeGroup } from '../../spec/write.ts'
import { refuseUnfinishedDeletion } from '../../state/declared.ts'
import { keys } from '../../state/store/keys.ts'
import { checkWritable } from '../../state/store/open.ts'
import type { StateStore } from '../../state/store/store.ts'
import { journaledKinds, openJournal } from '../journal.ts'
import { withOperationLock } from '../lock.ts'
import { type Operation, revisionsOf } from '../operation.ts'

/**
 * Declares a cluster: writes its documents to the store and creates nothing else. The cluster's own
 * document is written last, so that an interrupted run leaves no cluster. Replaces a spec that
 * was never edited or applied.
 * @throws HoldfastError `cluster-exists`.
 */
export async function createCluster(operation: Operation, declaration: Declaration): Promise<void> {
  const { store } = operation
  const cluster = declaration.cluster.metadata.name
  await checkWritable(store)
  await refuseUnfinishedDeletion(store, cluster)
  await refuseUsed(store, cluster)
  await withOperationLock(
    operation,
    cluster,
    async () => {
      await refuseUsed(store, cluster)
      if (await store.get(keys.clusterSpec(cluster))) {
        await store.delete(keys.clusterSpec(cluster))
        const message = `${cluster} was declared but never created; replacing its spec`
        operation.report({ type: 'note', message })
      }
      await writeFirst(operation, {
        ...declaration,
        cluster: withHealing(withNewUuid(declaration.cluster, randomUUID())),
      })
    },
    { spec: 'ignore' },
  )
}

/** A cluster is in use once an operation other than `create` has changed it, or while an `up` works on it. */
async function refuseUsed(store: StateStore, cluster: string): Promise<void> {
  if (!(await store.get(keys.clusterSpec(cluster)))) return
  const isBeingCreated = (await store.get(keys.lock(cluster, 'up'))) !== undefined
  if (isBeingCreated || (await journaledKinds(store, cluster)).some((kind) => kind !== 'create'))
    throw clusterExists(cluster)
}

/** Writes a new spec. The caller holds the operation lock. */
export async function writeFirst(operation: Operation, declaration: Declaration): Promise<void> {
  const { store } = operation
  const cluster = declaration.cluster.metadata.name
  await refuseUnfinishedDeletion(store, cluster)
  const recycleBin = declaration.cluster.spec.hosts
    ? await (await import('../hosts/sync.ts')).defaultRecycleBin(operation, declaration.cluster)
    : newRecycleBin
  const journal = await openJournal(store, cluster, 'create')
  const groups = declaredGroups(declaration).map((group) => ({
    group,
    key: keys.group(cluster, group.metadata.name),
  }))
  await dropOtherGroups(
    store,
    cluster,
    groups.map(({ key }) => key),
  )
  await (await revisionsOf(operation, declaration.cluster))?.beforeEdit(cluster, undefined)
  for (const { key, group } of groups) await store.put(key, writeGroup(group))
  await store.put(keys.clusterSpec(cluster), writeCluster(withRecycleBin(declaration.cluster, recycleBin)), {
    ifAbsent: true,
  })
  await journal.end()
}

/** @throws InvalidInputError with all problems if there are errors. */
export function throwOnProblems(problems: readonly Problem[], message: string): void {
  if (problems.some((problem) => problem.severity === 'error'))
    throw new InvalidInputError(message, [...problems])
}

/** Deletes groups that an interrupted `create` with the same name left behind. */
async function dropOtherGroups(store: StateStore, cluster: string, wanted: readonly string[]): Promise<void> {
  for (const key of await store.list(keys.groups(cluster))) if (!wanted.includes(key)) await store.delete(key)
}

const clusterExists = (cluster: string) =>
  new HoldfastError('cluster-exists', `Cluster ${cluster} already exists`, {
    remedy: `Change it with \`holdfast edit cluster ${cluster}\`, or choose another name.`,
  })
