import { readFile } from 'node:fs/promises'
import type { EndpointTarget } from '../clouds/cloud.ts'
import { balancerState } from '../clouds/local/balancer.ts'
import { localPaths } from '../clouds/local/records.ts'
import type { LocalCluster } from '../clouds/local/types.ts'
import { isErrno } from '../common/errors.ts'
import type { Home } from '../system/home.ts'

/** The local load balancer's view of each master; empty if it is not running. */
export async function localEndpointTargets(home: Home, cluster: string): Promise<EndpointTarget[]> {
  let record: LocalCluster
  try {
    record = JSON.parse(await readFile(localPaths(home).clusterRecord(cluster), 'utf8')) as LocalCluster
  } catch (error) {
    if (isErrno(error, 'ENOENT')) return []
    throw error
  }
  const state = await balancerState(home, record)
  return (state?.servers ?? []).map((server) => ({ name: server.name, up: server.state === 'up' }))
}
