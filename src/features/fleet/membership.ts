import { isIPv4 } from 'node:net'
import { error, type Problem, warning } from '../../base/errors.ts'
import { dnsNameError } from '../../spec/names.ts'
import { balancerKindOf } from './addresses.ts'
import type { DeclaredFleet } from './records.ts'
import type { FleetBalancerKind, FleetTraits } from './traits.ts'

/** Which clusters can share a fleet, and behind which kind of load balancer. Pure. */

/** By name. A cluster that does not exist has no entry. */
export type Traits = ReadonlyMap<string, FleetTraits>

const balancerNames: Record<FleetBalancerKind, string> = {
  loopback: 'HAProxy on this host',
  address: 'a virtual IP',
  dns: 'Route 53',
}

/** A cluster that was deleted after it joined counts as down. */
export function membershipProblems(
  wanted: DeclaredFleet,
  former: DeclaredFleet | undefined,
  traits: Traits,
): Problem[] {
  const joined = former ? [former.hub, ...former.members] : []
  const missing = [wanted.hub, ...wanted.members]
    .filter((name) => !joined.includes(name) && !traits.has(name))
    .map((name) =>
      name === wanted.hub
        ? error('hub', `cluster "${name}" not found`, 'See `holdfast get clusters`.')
        : error(
            'members',
            `cluster "${name}" not found`,
            `See \`holdfast get clusters\`, or use ${name}=KUBECONFIG.`,
          ),
    )
  const hub = traits.get(wanted.hub)
  const reach = wanted.members.flatMap((name) => {
    const member = traits.get(name)
    return hub && member ? reachProblems(name, member, hub) : []
  })
  return [...missing, ...reach, ...balancerProblems(wanted, former, traits)]
}

function reachProblems(name: string, member: FleetTraits, hub: FleetTraits): Problem[] {
  const path = `member ${name}`
  if (member.isLocal && !hub.isLocal)
    return [error(path, 'it is local, so only a local hub can reach it', 'Specify another hub or member.')]
  if (member.declaredMasters.length > 1 && !member.sharedAddress) {
    const message = 'its masters share no endpoint, so the hub would mistake one failed master for an outage'
    return [error(path, message, 'Set its `spec.balancer` to the kind vip, nginx or external.')]
  }
  if (member.isLocal || hub.hasEgress) return []
  return [warning(path, 'the hub has no egress, and may not reach it', 'Set `spec.egress: nat` on the hub.')]
}

function balancerProblems(
  wanted: DeclaredFleet,
  former: DeclaredFleet | undefined,
  traits: Traits,
): Problem[] {
  const { address, dns, members } = wanted
  const kind = balancerKindOf(wanted)
  const exposes = (fleet: DeclaredFleet): boolean => fleet.apps.some(({ exposed }) => exposed.length > 0)
  const refuse = (message: string, remedy: string): Problem[] => [error('load balancer', message, remedy)]
  const choices = 'Use --address for members on existing hosts, or --dns-zone for members on AWS.'
  const zoneError = dns && dnsNameError(dns.zone, 100)
  if (address && dns) return refuse('it cannot be both an address and a DNS zone', choices)
  if (address && !isIPv4(address)) return refuse(`${address} is not an IPv4 address`, 'Example: 10.0.0.50.')
  if (zoneError) return refuse(`${JSON.stringify(dns.zone)} ${zoneError}`, 'Example: example.com.')
  if (former && exposes(former) && (former.address !== address || former.dns?.zone !== dns?.zone))
    return refuse('clients use the current addresses', 'First apply each application with `--expose none`.')
  if (kind === 'loopback' && !exposes(wanted)) return []
  if (kind === 'loopback' && traits.get(wanted.hub)?.isLocal === false)
    return refuse('the fleet has none', `Run \`holdfast fleet update ${wanted.name}\` first. ${choices}`)
  return members
    .filter((name) => traits.get(name)?.doors.includes(kind) === false)
    .flatMap((name) =>
      refuse(`${balancerNames[kind]} cannot route to ${name}`, `Omit that member. ${choices}`),
    )
}

/** How the hub reaches a member's API. */
export interface Endpoint {
  server: string
  /** The name in the server's certificate, if it is not the host in `server`. */
  serverName?: string
  caPem: string
}

export interface Identity {
  caPem: string
  /** The UID of the `kube-system` namespace. */
  uid: string | undefined
}

/** @param identities of the reachable clusters */
export function externalProblems(
  { hub, members, kubeconfigs = [] }: DeclaredFleet,
  identities: ReadonlyMap<string, Identity>,
): Problem[] {
  return kubeconfigs.flatMap(({ member, server }) => {
    const { caPem, uid } = identities.get(member) ?? {}
    const refuse = (message: string, remedy: string): Problem => error(`member ${member}`, message, remedy)
    if (/^(localhost|127\.[\d.]+|0\.0\.0\.0|\[::1?\])$/.test(new URL(server).hostname))
      return refuse(
        `the hub cannot reach ${server}`,
        'Set the server in its kubeconfig to an address that the hub can reach.',
      )
    if (caPem === '')
      return refuse('its kubeconfig has no CA', 'Add `certificate-authority` to its cluster entry.')
    const twin = [hub, ...members].find(
      (other) => other !== member && uid !== undefined && identities.get(other)?.uid === uid,
    )
    return twin ? refuse(`it is the same cluster as ${twin}`, 'Use another context: NAME=FILE#CONTEXT.') : []
  })
}
