import { HoldfastError } from '../../base/errors.ts'
import type { Operation } from '../../operations/operation.ts'
import { isForeign } from '../fleet/records.ts'
import { fleetTask } from './fleet-actions.ts'
import { openJobs } from './jobs.ts'
import { declaredFleets, watchFleet } from './observe/fleets.ts'
import { onDemand } from './on-demand.ts'
import type { ClusterView, FleetAction, FleetSummary, FleetView } from './status/status.ts'

/** What the server offers the page about fleets. No call waits for a cluster or for the state store. */
export interface Fleets {
  list(): Promise<FleetSummary[]>
  /** @throws HoldfastError `fleet-not-found` */
  view(fleet: string): Promise<FleetView>
  /** Starts it and returns. @throws HoldfastError `operation-busy` */
  act(fleet: string, action: FleetAction): Promise<void>
  /** Cancels the fleet's job, or forgets one that has ended. */
  dismiss(fleet: string): void
  fleetOf(cluster: string): ClusterView['fleet']
}

/** Watches the fleets that pages ask for, until the operation is stopped. `settled` waits for the jobs. */
export async function openFleets(operation: Operation): Promise<Fleets & { settled(): Promise<unknown> }> {
  const declared = await declaredFleets(operation)
  const jobs = openJobs(operation)
  const watches = onDemand(operation, async (own, fleet) => watchFleet(own, fleet, declared))

  function watchOf(fleet: string): ReturnType<typeof watches> {
    if (declared().fleets.has(fleet)) return watches(fleet)
    throw new HoldfastError('fleet-not-found', `There is no fleet ${fleet}`)
  }

  return {
    list: () =>
      Promise.all([...declared().fleets.keys()].map(async (name) => (await watchOf(name)).summary())),
    view: async (fleet) => ({ ...(await watchOf(fleet)).status(), job: jobs.of(fleet) }),
    act: async (fleet, action) => jobs.start(fleet, fleetTask(fleet, action), (await watchOf(fleet)).refresh),
    dismiss: jobs.dismiss,
    settled: jobs.settled,
    fleetOf(cluster) {
      for (const [name, { value }] of declared().fleets)
        if (value && [value.hub, ...value.members].includes(cluster) && !isForeign(value, cluster))
          return { name, isHub: value.hub === cluster }
      return undefined
    },
  }
}
