import { messageOf } from '../../base/errors.ts'
import { retry } from '../../base/until.ts'
import { isKubeReason, isRefusal } from '../../kube/api/api.ts'
import type { AnyObject, ManagedFields } from './objects.ts'
import type { Outcome, Step } from './step.ts'
import { pathIn, type Target } from './target.ts'

/**
 * Server-side apply goes by who owns each field. If a restore stayed the owner, the next upgrade by Helm or Flux would
 * conflict, and a forced one would keep the fields that it has dropped. The API ignores the owners of a new object.
 */

/** Its entry in `managedFields` marks an object whose owners are not back yet. */
export const restoreManager = 'holdfast-restore'

const entriesOf = ({ metadata }: AnyObject): ManagedFields[] => metadata.managedFields ?? []
const isOwn = ({ manager }: ManagedFields): boolean => manager === restoreManager
const keyOf = ({ manager, operation, apiVersion, subresource }: ManagedFields): string =>
  [manager, operation, operation === 'Apply' ? '' : apiVersion, subresource].join()

export const lacksFieldOwners = (live: AnyObject): boolean => entriesOf(live).some(isOwn)

/** The snapshot's entries, unless their manager has written to the object since the restore. Pure. */
function restoredEntries(past: AnyObject, live: AnyObject): ManagedFields[] {
  const [restoredAt = ''] = entriesOf(live)
    .filter(isOwn)
    .map(({ time }) => time)
    .sort()
  const later = entriesOf(live).filter(({ time = '' }) => time >= restoredAt)
  const entries = [...entriesOf(live), ...entriesOf(past), ...later].filter((one) => !isOwn(one))
  return [...new Map(entries.map((one) => [keyOf(one), one])).values()]
}

export async function restoreFieldOwners(target: Target, step: Step, outcome: Outcome): Promise<void> {
  const path = pathIn(target, step)
  const attempt = async (): Promise<void> => {
    const live = await target.api.tryGet<AnyObject>(path)
    if (!live || !lacksFieldOwners(live)) return
    const entries = restoredEntries(step.item.object, live)
    // An empty list would change nothing.
    const managedFields = entries.length > 0 ? entries : [{}]
    await target.api.patch(path, {
      metadata: { resourceVersion: live.metadata.resourceVersion, managedFields },
    })
  }
  try {
    await retry(attempt, { timeoutMs: 10_000, everyMs: 50 }, (error) => !isKubeReason(error, 'Conflict'))
  } catch (error) {
    if (!isRefusal(error)) throw error
    outcome.warnings.push(
      `its field managers are not restored, so the next server-side apply may conflict: ${messageOf(error)}`,
    )
  }
}
