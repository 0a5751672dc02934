import type { Progress } from '../../base/events.ts'
import { printable } from '../../base/printable.ts'
import { untilClear } from '../../base/until.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { throwIfStopped } from '../../operations/operation.ts'
import { type AnyObject, collectionOf, pathOf, type Resource } from './objects.ts'
import type { Step } from './step.ts'

/** The live namespace that a restore writes to. */
export interface Target {
  api: KubeApi
  namespace: string
  /** The snapshot's API resources, used to look up owners. */
  resources: readonly Resource[]
  /** When all waiting ends, on the clock of `performance.now`. */
  deadlineMs: number
  stop: AbortSignal
  progress: Progress
}

export const pathIn = ({ namespace }: Target, { item, object }: Step): string =>
  pathOf({ ...item, object }, namespace)

export const collectionIn = ({ namespace }: Target, { item, object }: Step): string =>
  collectionOf(item.resource, item.namespace ?? namespace, object.apiVersion)

export async function listCore<T = AnyObject>(
  { api, namespace }: Target,
  kind: 'Pod' | 'PersistentVolumeClaim' | 'Event',
): Promise<T[]> {
  const objects: T[] = []
  await api.each<T>(`/api/v1/namespaces/${namespace}/${kind.toLowerCase()}s`, (one) =>
    objects.push({ ...one, apiVersion: 'v1', kind }),
  )
  return objects
}

/** Waits while `obstacle` returns a reason. @returns the last reason on timeout */
export const waitFor = (
  target: Target,
  obstacle: () => Promise<string | undefined>,
): Promise<string | undefined> =>
  untilClear(
    () => {
      throwIfStopped(target)
      return obstacle()
    },
    {
      timeoutMs: target.deadlineMs - performance.now(),
      everyMs: 1000,
      wakeOn: target.stop,
      progress: (reason) => target.progress(printable(reason)),
    },
  )
