import { hasQuorum } from '../quorum/majority.ts'
import { namesOf, type Pool, type PoolHost, votersIn } from './pool.ts'

const zoneOf = ({ report }: PoolHost): string | undefined => report?.zone

/** The voters in a zone whose loss would break quorum. */
const fatalZoneAmong = (voters: readonly PoolHost[]): PoolHost[] | undefined =>
  [...Map.groupBy(voters.filter(zoneOf), zoneOf).values()].find(
    (inZone) => !hasQuorum(voters.length, voters.length - inZone.length),
  )

/** Whether the voters are known to survive the loss of any zone. */
export const isSpread = (pool: Pool): boolean =>
  votersIn(pool).every(zoneOf) && !fatalZoneAmong(votersIn(pool))

const zoneRisk = 'so losing it would break etcd quorum'

/** Recognizes `zoneWarning` among an agent's notes, which are plain text. */
export const isZoneWarning = (note: string): boolean => note.includes(zoneRisk)

/** Warns only if a failover caused the imbalance or other masters would avoid it. With two zones it is unavoidable. */
export function zoneWarning(pool: Pool): string | undefined {
  const voters = votersIn(pool)
  const [first, ...others] = (voters.length === pool.masters && fatalZoneAmong(voters)) || []
  if (!first) return undefined
  const maxPerZone = Math.floor((pool.masters - 1) / 2)
  const zones = [...Map.groupBy(pool.hosts, (host) => zoneOf(host) ?? host).values()]
  const places = zones.reduce((sum, hosts) => sum + Math.min(hosts.length, maxPerZone), 0)
  if (places < pool.masters && !pool.record.wasSpread) return undefined
  return `${namesOf([first, ...others]).join(' and ')} are in zone ${zoneOf(first)}, ${zoneRisk}. Choose masters in other zones with \`holdfast host convert --masters\``
}
