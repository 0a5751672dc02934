import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../base/errors.ts'
import type { KubeApi, KubeObject } from '../kube/api/api.ts'
import { watchObjects } from './object-watch.ts'
import type { WorkloadsContext } from './workloads/context.ts'

/** The context of a cluster-wide controller. */
export interface Duty {
  context: WorkloadsContext
  api: () => Promise<KubeApi>
  /** Reports what each part of its work is waiting for. */
  reportWaiting: (part: string, reason: string | undefined) => void
  /** Aborted when the add-on is disabled or another master takes over. */
  signal: AbortSignal
}

const retryMs = 1_000
const maxBackoffMs = 5_000
const resyncEveryMs = 300_000

/**
 * Calls `work` with the objects of a resource such as `services`: initially, whenever one of them changes, and every
 * few minutes, because the result may depend on other things too.
 * @param essence returns the fields to keep of an object, or undefined to ignore it
 */
export function runController<T extends KubeObject, Kept = T>(
  { api, reportWaiting, signal }: Duty,
  resource: string,
  work: (objects: readonly Kept[]) => Promise<void>,
  essence: (object: T) => Kept | undefined = withoutManagedFields as (object: T) => T & Kept,
): void {
  const report = (reason: string | undefined) => reportWaiting(resource, reason)
  const onChange = nudged(() => work([...(objects()?.values() ?? [])]), report, signal)
  const objects = watchObjects<T, Kept>(api, `/api/v1/${resource}`, {
    essence,
    onChange,
    reportWaiting: (reason) => reportWaiting(`watching ${resource}`, reason),
    signal,
  })
  const timer = setInterval(() => objects() && onChange(), resyncEveryMs)
  signal.addEventListener('abort', () => clearInterval(timer), { once: true })
}

const withoutManagedFields = <T extends KubeObject>(object: T): T => {
  const { managedFields: _, ...metadata } = { managedFields: undefined, ...object.metadata }
  return { ...object, metadata }
}

/** An `essence` that ignores all other objects. */
export const only =
  <T extends KubeObject>(isWanted: (object: T) => unknown) =>
  (object: T): T | undefined =>
    isWanted(object) ? withoutManagedFields(object) : undefined

/** @returns a trigger that runs `work` soon, never concurrently, and retries until it succeeds */
export function nudged(
  work: () => Promise<void>,
  reportWaiting: (reason: string | undefined) => void,
  signal?: AbortSignal,
): () => void {
  let wanted = false
  let running = false
  const run = async (): Promise<void> => {
    running = true
    for (let pauseMs = retryMs; wanted && !signal?.aborted; ) {
      wanted = false
      try {
        await work()
        reportWaiting(undefined)
        pauseMs = retryMs
      } catch (error) {
        reportWaiting(messageOf(error))
        wanted = true
        await sleep(pauseMs)
        pauseMs = Math.min(2 * pauseMs, maxBackoffMs)
      }
    }
    if (signal?.aborted) reportWaiting(undefined)
    running = false
  }
  return () => {
    wanted = true
    if (!running) void run()
  }
}

/**
 * Runs the action for every item even if some fail.
 * @throws Error with every reason
 */
export async function forEach<T>(items: Iterable<T>, action: (item: T) => Promise<void>): Promise<void> {
  const failures: string[] = []
  for (const item of items) await action(item).catch((error: unknown) => failures.push(messageOf(error)))
  if (failures.length > 0) throw new Error(failures.join('; '))
}
