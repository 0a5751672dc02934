import { hasQuorum } from '../quorum/majority.ts'
import { namesOf, type Pool, type PoolHost, votersIn } from './pool.ts'

const zoneOf = ({ report }: PoolHost): string | undefined => report?.zone

/** The voters of a zone whose loss would cost the quorum. */
const fatalZoneAmong = (voters: readonly PoolHost[]): PoolHost[] | undefined =>
  [...Map.groupBy(voters.filter(zoneOf), zoneOf).values()].find(
    (inZone) => !hasQuorum(voters.length, voters.length - inZone.length),
  )

/** Whether the voters are known to survive the loss of any zone. */
export const isSpread = (pool: Pool): boolean =>
  votersIn(pool).every(zoneOf) && !fatalZoneAmong(votersIn(pool))

/** Only if a swap has caused it, or if other masters would avoid it. With two zones, one of them always has the quorum. */
export function zoneWarning(pool: Pool): string | undefined {
  const voters = votersIn(pool)
  const [first, ...others] = (voters.length === pool.masters && fatalZoneAmong(voters)) || []
  if (!first) return undefined
  const mostPerZone = Math.floor((pool.masters - 1) / 2)
  const zones = [...Map.groupBy(pool.hosts, (host) => zoneOf(host) ?? host).values()]
  const places = zones.reduce((sum, hosts) => sum + Math.min(hosts.length, mostPerZone), 0)
  if (places < pool.masters && !pool.record.wasSpread) return undefined
  return `${namesOf([first, ...others]).join(' and ')} are in the zone ${zoneOf(first)}, so its loss would stop etcd. Choose masters in other zones with \`holdfast host convert --masters\``
}
