import { isDeepStrictEqual } from 'node:util'
import { operatorAws } from '../../base/aws/operator.ts'
import { blocker, type Problem } from '../../base/errors.ts'
import type { PlanStep } from '../../core/steps.ts'
import { bucketOfRole, type DestinationSpec, destinationOf } from '../../spec/backups.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import {
  type Destination,
  destinationFormat,
  openDestination,
  readDestination,
} from '../../state/backups/destination.ts'
import { accessKeyVariables, givenKey } from '../../state/backups/operator.ts'
import { readDeclared } from '../../state/declared.ts'
import { keys } from '../../state/store/keys.ts'
import type { Operation } from '../operation.ts'

const needsKey = ({ spec }: ClusterSpec, { url }: DestinationSpec): boolean =>
  url.startsWith('s3:') && !bucketOfRole(spec)

/** The declared destination with its key. A recorded key is never sent to another server. */
function wanted(cluster: ClusterSpec, recorded: Destination | undefined): Destination | undefined {
  const declared = destinationOf(cluster.spec)
  if (!declared || !needsKey(cluster, declared)) return declared
  const kept = recorded?.endpoint === declared.endpoint ? recorded?.accessKey : undefined
  return { ...declared, accessKey: givenKey() ?? kept }
}

const asStored = (destination: Destination | undefined): unknown =>
  destination && JSON.parse(destinationFormat.write(destination))

/** The step that makes the declared destination the one in use. */
export async function planDestination(
  { store }: Operation,
  cluster: ClusterSpec,
): Promise<{ steps: PlanStep[]; problems: Problem[] }> {
  const recorded = await readDestination(store, cluster.metadata.name)
  const next = wanted(cluster, recorded)
  if (isDeepStrictEqual(asStored(next), asStored(recorded))) return { steps: [], problems: [] }
  const reason = next
    ? `backups are copied to ${next.url}`
    : `backups are no longer copied to ${recorded?.url}`
  const remedy = `Set ${accessKeyVariables.join(' and ')} for this command. The state store keeps them.`
  const lacksKey = next && needsKey(cluster, next) && !next.accessKey
  return {
    steps: [{ action: 'set-backup-destination', where: 'destination of backups', reason }],
    problems: lacksKey ? [blocker('host.environment', `there is no access key for ${next.url}`, remedy)] : [],
  }
}

/** Copies at a former destination stay. @throws HoldfastError `backups-unavailable`, `backups-full`; nothing has changed then */
export async function setDestination(operation: Operation, name: string): Promise<void> {
  const { home, store } = operation
  const { declaration } = await readDeclared(store, name)
  const next = wanted(declaration.cluster, await readDestination(store, name))
  if (!next) return store.delete(keys.backupDestination(name))
  await openDestination(next, operatorAws(), home.dir).prepare(name)
  await store.put(keys.backupDestination(name), destinationFormat.write(next))
}
