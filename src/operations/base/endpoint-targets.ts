import type { EndpointTarget } from '../../clouds/cloud.ts'
import { balancerState } from '../../clouds/local/network/balancer.ts'
import { readClusterRecord } from '../../clouds/local/records/records.ts'
import type { Home } from '../../system/home.ts'

/** The local load balancer's view of each master; empty if it is not running. */
export async function localEndpointTargets(home: Home, cluster: string): Promise<EndpointTarget[]> {
  const record = await readClusterRecord(home, cluster)
  if (!record) return []
  const state = await balancerState(home, record)
  return (state?.servers ?? []).map((server) => ({ name: server.name, up: server.state === 'up' }))
}
