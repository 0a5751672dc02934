import type { Home } from '../../base/system/home.ts'
import type { EndpointTarget } from '../../core/inventory.ts'
import { balancerState } from './network/balancer.ts'
import { readClusterRecord } from './records/records.ts'

/** The local load balancer's view of each master; empty if it is not running. */
export async function localEndpointTargets(home: Home, cluster: string): Promise<EndpointTarget[]> {
  const record = await readClusterRecord(home, cluster)
  if (!record) return []
  const state = await balancerState(home, record)
  return (state?.servers ?? []).map((server) => ({ name: server.name, up: server.state === 'up' }))
}
