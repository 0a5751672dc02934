import { error, type Problem, warning } from '../base/errors.ts'
import { mastersAmong, poolAmong } from './host-roles.ts'
import { defaultRepairAfter, durationMs, shortestRepairMs } from './repair.ts'
import type { ClusterSpec, HostSpec } from './types.ts'

export const defaultBootTime = '10m'
/** Every load balancer lists the masters and the spares, and has this many slots. */
const largestPool = 7

export interface Healing {
  isEnabled: boolean
  afterMs: number
  bootMs: number
}

/** How a cluster on existing hosts heals. Undefined if its spec does not configure healing. */
export function healingOf({ repair, hosts = [] }: ClusterSpec['spec']): Healing | undefined {
  if (!repair && !hosts.some(({ role, power }) => role === 'spare' || power)) return undefined
  return {
    isEnabled: repair?.enabled ?? true,
    afterMs: durationMs(repair?.after ?? defaultRepairAfter),
    bootMs: durationMs(repair?.boot ?? defaultBootTime),
  }
}

/** Self-healing is enabled by default for new clusters on existing hosts. */
export const withHealing = (cluster: ClusterSpec): ClusterSpec =>
  cluster.spec.hosts && !cluster.spec.repair
    ? { ...cluster, spec: { ...cluster.spec, repair: { enabled: true } } }
    : cluster

export function healingProblems({ repair = {}, hosts = [] }: ClusterSpec['spec']): Problem[] {
  const problems = (['after', 'boot'] as const).flatMap((field) =>
    repair[field] !== undefined && durationMs(repair[field]) < shortestRepairMs
      ? error(
          `cluster.spec.repair.${field}`,
          `${repair[field]} is too short to distinguish a failed host from a busy one`,
          `Use ${shortestRepairMs / 1000}s or more. To disable healing, set \`enabled: false\`.`,
        )
      : [],
  )
  const at = hosts.findLastIndex(({ role }) => role === 'spare')
  if (at < 0) return problems
  const path = `cluster.spec.hosts[${at}].role`
  const pool = poolAmong(hosts).length
  if (mastersAmong(hosts).length === 1)
    problems.push(
      error(
        path,
        'a spare cannot replace the only master, because etcd fails with it',
        'Use three masters, or give this host the role node, as `host convert --spares none` does.',
      ),
    )
  if (pool > largestPool)
    problems.push(
      error(
        path,
        `there are ${pool} masters and spares, but load balancers support at most ${largestPool}`,
        'Use fewer spares.',
      ),
    )
  return problems
}

/** Zones are compared exactly, so each spelling would count as a zone of its own. Pure. */
export const zoneProblems = (hosts: readonly Pick<HostSpec, 'zone'>[]): Problem[] =>
  hosts.flatMap(({ zone }, at) => {
    if (zone === undefined) return []
    const path = `cluster.spec.hosts[${at}].zone`
    if (zone.trim() === '')
      return error(path, 'the zone is empty', "Name one, or remove the field to use the Node's label.")
    if (zone !== zone.trim())
      return error(path, `"${zone}" begins or ends with a space`, `Use "${zone.trim()}".`)
    const first = hosts.find((host) => host.zone?.toLowerCase() === zone.toLowerCase())?.zone
    return first === zone
      ? []
      : warning(
          path,
          `${zone} and ${first} count as different zones`,
          'If they are one, spell them the same way.',
        )
  })
