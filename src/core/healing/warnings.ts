import { hasQuorum, majority } from '../quorum/majority.ts'
import type { HealingNote } from './leadership.ts'
import {
  currentReport,
  namesOf,
  type Pool,
  type PoolHost,
  servingIn,
  sparesIn,
  votersIn,
  whyPaused,
} from './pool.ts'
import { backOffMs, whyUnlinked, whyUnready } from './successor.ts'
import { clockOf, type PoolWatch } from './watch.ts'

/** What weakens a cluster, and only an operator can fix. */
export function warningsAbout(
  situation: Pool & PoolWatch & { self: string; afterMs: number },
): HealingNote[] {
  const { self, rival, masters } = situation
  const voters = votersIn(situation).length
  const ofSpares = sparesIn(situation).flatMap((host) => {
    const why = whyNoSpare(situation, host)
    return why ? { host: host.name, text: `this spare cannot take a master's place: ${why}` } : []
  })
  // An operator's change passes through all of these states.
  if (whyPaused(situation)) return ofSpares
  const ofCluster = [
    rival && `${rival}, so healing begins nothing. Stop the etcd that does not belong there`,
    voters > masters &&
      `etcd has ${voters} voters, and ${masters} are declared. Run \`holdfast update cluster\``,
    zoneWarning(situation),
  ].flatMap((text) => (text ? { host: self, text } : []))
  const ofMasters = servingIn(situation).flatMap((host) => {
    const text = masterWarning(situation, host)
    return text ? { host: host.name, text } : []
  })
  return [...ofSpares, ...[...ofCluster, ...ofMasters].map((note) => ({ ...note, needsOperator: true }))]
}

function whyNoSpare(situation: Pool & PoolWatch & { afterMs: number }, host: PoolHost): string | undefined {
  const waitMs = backOffMs(situation, host, situation.afterMs)
  const whyFailed = `it failed ${situation.record.failures?.[host.name]} times as a new member, so it must first stay ready for ${Math.ceil(waitMs / 60_000)} min`
  return (
    whyUnready(situation, host) ??
    whyUnlinked(situation, host) ??
    (clockOf(situation, host).healthyMs < waitMs ? whyFailed : undefined)
  )
}

function masterWarning(pool: Pool, host: PoolHost): string | undefined {
  const keys = currentReport(host)?.keys
  const alike = servingIn(pool).filter((one) => (one.report?.keys ?? keys) === keys)
  if (keys === undefined || alike.length >= majority(servingIn(pool).length)) return undefined
  return "its keys differ from another master's, so their apiservers may disagree about tokens and Secrets. Compare their CAs, service account keys and encryption configuration"
}

const zoneOf = ({ report }: PoolHost): string | undefined => report?.zone

/** The voters of a zone whose loss would cost the quorum. */
const fatalZoneAmong = (voters: readonly PoolHost[]): PoolHost[] | undefined =>
  [...Map.groupBy(voters.filter(zoneOf), zoneOf).values()].find(
    (inZone) => !hasQuorum(voters.length, voters.length - inZone.length),
  )

/** Only if other masters would avoid it. With two zones, one of them always has the quorum. */
function zoneWarning(pool: Pool): string | undefined {
  const voters = votersIn(pool)
  const [first, ...others] = (voters.length === pool.masters && fatalZoneAmong(voters)) || []
  if (!first) return undefined
  const mostPerZone = Math.floor((pool.masters - 1) / 2)
  const places = [...Map.groupBy(pool.hosts, (host) => zoneOf(host) ?? host).values()]
  if (places.reduce((sum, hosts) => sum + Math.min(hosts.length, mostPerZone), 0) < pool.masters)
    return undefined
  return `${namesOf([first, ...others]).join(' and ')} are in the zone ${zoneOf(first)}, so its loss would stop etcd. Choose masters in other zones with \`holdfast host convert --masters\``
}
