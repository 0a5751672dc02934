import { within } from '../../base/time-limit.ts'
import { StoreUnavailableError } from '../../state/store/store.ts'
import { readJournals } from '../journal.ts'
import { type Operation, openCluster } from '../operation.ts'
import type { ClusterEvent } from './cluster-event.ts'
import { eventsOfJournal } from './operator-events.ts'

export type { ClusterEvent }

const limitMs = 10_000

/**
 * What agents and operators did to a cluster, oldest first. It needs neither the Kubernetes API nor etcd.
 * @param sinceMs leaves out what happened before this time, in milliseconds since 1970
 * @throws HoldfastError `cluster-not-found`, or `store-unavailable` after ten seconds at most
 */
export async function listEvents(
  operation: Operation,
  cluster: string,
  { sinceMs = Number.NEGATIVE_INFINITY }: { sinceMs?: number | undefined } = {},
): Promise<ClusterEvent[]> {
  const { store } = operation
  const [journals, machines] = await within(
    limitMs,
    Promise.all([
      readJournals(store, cluster),
      openCluster(operation, cluster).then(({ provider }) => provider.events(cluster)),
    ]),
    () => new StoreUnavailableError(store.location, `it has not answered after ${limitMs / 1000} s`),
  )
  const ofAgents = machines.flatMap(({ machine, events }) =>
    events.map(
      ({ at, reason, severity, message }): ClusterEvent => ({
        at,
        source: 'agent',
        machine,
        reason,
        severity,
        message,
      }),
    ),
  )
  return [...journals.flatMap(eventsOfJournal), ...ofAgents]
    .filter(({ at }) => Date.parse(at) >= sinceMs)
    .sort((one, other) => Date.parse(one.at) - Date.parse(other.at))
}
