import { HostCommandError } from '../../../base/exec/host.ts'
import { localHost } from '../../../base/exec/local.ts'

import type { HostRoute } from '../../../spec/validate-ranges.ts'

/** No private network is larger than a /8. VPNs replace the default route with larger ones, like 0.0.0.0/1. */
const shortestPrefix = 8

/**
 * The host's IPv4 routes without default routes, to find overlaps. From `ip -json route`. Empty on other systems and
 * before `ip` is installed; creating the network checks them again.
 */
export async function hostRoutes(): Promise<HostRoute[]> {
  if (process.platform !== 'linux') return []
  try {
    return parseRoutes((await localHost().run(['ip', '-json', '-4', 'route', 'show', 'table', 'all'])).stdout)
  } catch (error) {
    if (error instanceof HostCommandError && error.reason === 'could not be started') return []
    throw error
  }
}

export function parseRoutes(json: string): HostRoute[] {
  const rows: unknown = json.trim() === '' ? [] : JSON.parse(json)
  if (!Array.isArray(rows)) return []
  const routes: HostRoute[] = []
  for (const row of rows as { dst?: string; dev?: string; type?: string; nexthops?: { dev?: string }[] }[]) {
    const { dst, type } = row
    if (!dst || dst === 'default' || Number(dst.split('/')[1] ?? 32) < shortestPrefix) continue
    if (type === 'broadcast' || type === 'multicast') continue
    routes.push({
      cidr: dst.includes('/') ? dst : `${dst}/32`,
      device: row.dev ?? row.nexthops?.[0]?.dev ?? type ?? 'unknown',
    })
  }
  return routes
}
