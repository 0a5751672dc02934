import { HoldfastError, messageOf } from '../common/errors.ts'
import { within } from '../common/time-limit.ts'
import { declaredClusters } from '../operations/base/declared.ts'
import type { Operation } from '../operations/operation.ts'
import { poll } from '../operations/status/poll.ts'
import { type ClusterWatch, watchCluster } from '../operations/status/watch.ts'
import type { ClusterView, Summary } from '../status/status.ts'
import { type CheckedAction, type RunningJob, startJob } from './job.ts'

/** What the server offers the page. */
export interface Clusters {
  list(): Promise<Summary[]>
  /** @throws HoldfastError `cluster-not-found` */
  view(cluster: string): Promise<ClusterView>
  /** Starts it and returns. @throws HoldfastError `operation-busy` */
  act(cluster: string, action: CheckedAction): Promise<void>
  /** Cancels the cluster's job, or forgets one that has ended. */
  dismiss(cluster: string): void
}

/** A cluster that no page shows is no longer watched. */
const idleMs = 10 * 60_000
const listEveryMs = 5_000
const storeLimitMs = 10_000

/** Watches the clusters that pages ask for, until the operation is stopped. `settled` waits for the jobs. */
export async function openClusters(
  operation: Operation,
): Promise<Clusters & { settled(): Promise<unknown> }> {
  const watches = new Map<string, { watch: Promise<ClusterWatch>; timer: NodeJS.Timeout }>()
  const jobs = new Map<string, RunningJob>()
  const first = await declaredClusters(operation.store)
  const names = poll(() => declaredClusters(operation.store), listEveryMs, operation.stop)
  const declared = (): string[] => names.known.value ?? first

  function watchOf(cluster: string): Promise<ClusterWatch> {
    if (!declared().includes(cluster))
      throw new HoldfastError('cluster-not-found', `There is no cluster ${cluster}`)
    const found = watches.get(cluster)
    found?.timer.refresh()
    if (found) return found.watch
    const idle = new AbortController()
    const end = (): void => {
      idle.abort()
      watches.delete(cluster)
    }
    const timer = setTimeout(end, idleMs).unref()
    const stop = AbortSignal.any([operation.stop, idle.signal])
    const watch = within(storeLimitMs, watchCluster({ ...operation, stop }, cluster))
    watch.catch(() => {
      clearTimeout(timer)
      setTimeout(end, listEveryMs).unref()
    })
    watches.set(cluster, { watch, timer })
    return watch
  }

  return {
    list: () =>
      Promise.all(
        declared().map((name) =>
          watchOf(name).then(
            (watch) => watch.summary(),
            (error: unknown) => unreadable(name, error),
          ),
        ),
      ),
    view: async (cluster) => ({ ...(await watchOf(cluster)).status(), job: jobs.get(cluster)?.job }),
    async act(cluster, action) {
      const watch = await watchOf(cluster)
      const { job } = jobs.get(cluster) ?? {}
      if (job?.state === 'running')
        throw new HoldfastError('operation-busy', `"${job.title}" is still running`)
      const running = startJob(operation, cluster, action)
      jobs.set(cluster, running)
      void running.ended.then(watch.refresh)
    },
    dismiss(cluster) {
      const running = jobs.get(cluster)
      if (running?.job.state === 'running') running.cancel()
      else jobs.delete(cluster)
    },
    settled: () => Promise.all([...jobs.values()].map(({ ended }) => ended)),
  }
}

const none = { running: 0, wanted: 0 }

const unreadable = (name: string, error: unknown): Summary => ({
  name,
  headline: { level: 'unknown', text: 'Its declaration cannot be read', detail: messageOf(error) },
  masters: none,
  workers: none,
})
