import { setTimeout as sleep } from 'node:timers/promises'
import { StoreUnavailableError } from '../../state/store/store.ts'
import { type Operation, openCluster } from '../operation.ts'
import { type ClusterEvent, listEvents } from './events.ts'

const everyMs = { fast: 1_000, slow: 5_000 }

/**
 * Yields the events so far and then those that are new, until the operation is stopped. An event may arrive after a
 * later one, for example if its machine could not reach the state store.
 */
export async function* followEvents(
  operation: Operation,
  cluster: string,
  options: { sinceMs?: number | undefined },
): AsyncGenerator<ClusterEvent[]> {
  const { cloud } = await openCluster(operation, cluster)
  const pauseMs = cloud.limits.isSlow ? everyMs.slow : everyMs.fast
  let seen = new Set<string>()
  let isAway = false
  while (!operation.stop.aborted) {
    try {
      const events = await listEvents(operation, cluster, options)
      const news = events.filter((event) => !seen.has(JSON.stringify(event)))
      seen = new Set(events.map((event) => JSON.stringify(event)))
      isAway = false
      if (news.length > 0) yield news
    } catch (error) {
      if (!(error instanceof StoreUnavailableError)) throw error
      if (!isAway) operation.report({ type: 'warning', message: `${error.message}. Trying again.` })
      isAway = true
    }
    await sleep(pauseMs, undefined, { signal: operation.stop }).catch(() => {})
  }
}
