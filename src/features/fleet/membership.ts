import { isIPv4 } from 'node:net'
import { error, type Problem, warning } from '../../base/errors.ts'
import { dnsNameError } from '../../spec/names.ts'
import { doorKindOf } from './addresses.ts'
import type { DeclaredFleet } from './records.ts'
import type { DoorKind, FleetTraits } from './traits.ts'

/** Which clusters can be in one fleet, and behind which front door. Pure. */

/** By name. A cluster that does not exist has no entry. */
export type Traits = ReadonlyMap<string, FleetTraits>

const doorNames: Record<DoorKind, string> = {
  loopback: 'HAProxy on this computer',
  address: 'a shared address',
  dns: 'Route 53',
}

/** A cluster that was deleted after it joined counts as dead. */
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
        ? error('hub', `there is no cluster "${name}"`, 'See `holdfast get clusters`.')
        : error(
            'members',
            `there is no cluster "${name}"`,
            `See \`holdfast get clusters\`, or write ${name}=KUBECONFIG.`,
          ),
    )
  const hub = traits.get(wanted.hub)
  const reach = wanted.members.flatMap((name) => {
    const member = traits.get(name)
    return hub && member ? reachProblems(name, member, hub) : []
  })
  return [...missing, ...reach, ...doorProblems(wanted, former, traits)]
}

function reachProblems(name: string, member: FleetTraits, hub: FleetTraits): Problem[] {
  const path = `member ${name}`
  if (member.isLocal && !hub.isLocal)
    return [error(path, 'it is local, so only a local hub can reach it', 'Name another hub or member.')]
  if (member.masters.length > 1 && !member.sharedAddress) {
    const message = 'its masters share no address, so the hub would take the loss of one for the loss of all'
    return [error(path, message, 'Give it `spec.balancer` of the kind vip, nginx or external.')]
  }
  if (member.isLocal || hub.hasEgress) return []
  return [warning(path, 'the hub has no egress, and may not reach it', 'Give the hub `spec.egress: nat`.')]
}

function doorProblems(wanted: DeclaredFleet, former: DeclaredFleet | undefined, traits: Traits): Problem[] {
  const { address, dns, members } = wanted
  const kind = doorKindOf(wanted)
  const exposes = (fleet: DeclaredFleet): boolean => fleet.apps.some(({ exposed }) => exposed.length > 0)
  const refuse = (message: string, remedy: string): Problem[] => [error('front door', message, remedy)]
  const choices = 'Use --address for members on existing hosts, or --dns-zone for members on AWS.'
  const zoneError = dns && dnsNameError(dns.zone, 100)
  if (address && dns) return refuse('it cannot be both an address and a DNS zone', choices)
  if (address && !isIPv4(address)) return refuse(`${address} is no IPv4 address`, 'Write one like 10.0.0.50.')
  if (zoneError) return refuse(`${JSON.stringify(dns.zone)} ${zoneError}`, 'Write one like example.com.')
  if (former && exposes(former) && (former.address !== address || former.dns?.zone !== dns?.zone))
    return refuse('clients use the present addresses', 'First apply each application with `--expose none`.')
  if (kind === 'loopback' && !exposes(wanted)) return []
  if (kind === 'loopback' && traits.get(wanted.hub)?.isLocal === false)
    return refuse('the fleet has none', `Run \`holdfast fleet update ${wanted.name}\` first. ${choices}`)
  return members
    .filter((name) => traits.get(name)?.doors.includes(kind) === false)
    .flatMap((name) => refuse(`${doorNames[kind]} cannot lead to ${name}`, `Leave it out. ${choices}`))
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
  /** Of the namespace `kube-system`. */
  uid: string | undefined
}

/** @param identities of the clusters that answer */
export function foreignProblems(
  { hub, members, kubeconfigs = [] }: DeclaredFleet,
  identities: ReadonlyMap<string, Identity>,
): Problem[] {
  return kubeconfigs.flatMap(({ member, server }) => {
    const { caPem, uid } = identities.get(member) ?? {}
    const refuse = (message: string, remedy: string): Problem => error(`member ${member}`, message, remedy)
    if (/^(localhost|127\.[\d.]+|0\.0\.0\.0|\[::1?\])$/.test(new URL(server).hostname))
      return refuse(
        `the hub cannot reach ${server}`,
        'Write an address into its kubeconfig that the hub reaches.',
      )
    if (caPem === '')
      return refuse(
        'its kubeconfig has no certificate authority',
        'Add `certificate-authority` to its cluster.',
      )
    const twin = [hub, ...members].find(
      (other) => other !== member && uid !== undefined && identities.get(other)?.uid === uid,
    )
    return twin ? refuse(`it is the same cluster as ${twin}`, 'Name another context: NAME=FILE#CONTEXT.') : []
  })
}
