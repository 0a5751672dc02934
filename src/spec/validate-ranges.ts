import type { Problem } from '../base/errors.ts'
import { runsOnThisHost } from '../clouds/registry.ts'
import { loadBalancerRange, overlaps, parseCidr, type Range, rangeOf, tryRange } from './cidr.ts'
import type { Declaration } from './types.ts'

export interface HostRoute {
  cidr: string
  device: string
}

/** The controller-manager assigns every node a pod CIDR with this prefix length. */
const nodePrefix = 24
/**
 * Reserved addresses in the machine CIDR: the network address, the gateway with the endpoint, and one for a
 * replacement machine. The end of the CIDR is also reserved, for Services.
 */
const addressesKept = 3
/** The prefix length of the CIDR that the local cloud chooses by default. */
const chosenPrefix = 24
const fields = ['podCidr', 'serviceCidr', 'machineCidr', 'loadBalancerCidr'] as const
type Field = (typeof fields)[number]
const words: Record<Field, string> = {
  podCidr: 'the pod CIDR',
  serviceCidr: 'the Service CIDR',
  machineCidr: 'the machine CIDR',
  loadBalancerCidr: 'the load balancer CIDR',
}

/** Possible prefix lengths. For Services, the apiserver supports at most 20 bits, and DNS needs the tenth address. */
const prefixes: Record<Field, [number, number]> = {
  podCidr: [8, nodePrefix],
  serviceCidr: [12, 28],
  machineCidr: [8, 28],
  loadBalancerCidr: [22, 32],
}

const special = [
  { cidr: '0.0.0.0/8', what: 'unroutable addresses' },
  { cidr: '127.0.0.0/8', what: 'loopback addresses' },
  { cidr: '169.254.0.0/16', what: 'link-local addresses' },
  { cidr: '224.0.0.0/3', what: 'multicast and reserved addresses' },
]

/** Checks the syntax and size of the CIDRs, and that they do not overlap each other or a host route. */
export function rangeProblems({ cluster, groups }: Declaration, hostRoutes: readonly HostRoute[]): Problem[] {
  const problems: Problem[] = []
  const error = (field: Field, message: string, remedy: string) =>
    problems.push({ severity: 'error', path: `cluster.spec.networking.${field}`, message, remedy })
  const known: { field: Field; text: string; range: Range }[] = []

  const { hosts, networking } = cluster.spec
  if (!hosts && networking.loadBalancerCidr !== undefined)
    error(
      'loadBalancerCidr',
      'only clusters on existing hosts have a load balancer CIDR',
      'Remove the field.',
    )
  // On hosts with `cni`, the administrator's own pod network determines which pod and Service CIDRs are valid.
  const isOwnNetwork = hosts !== undefined && networking.kind === 'cni'

  for (const field of fields) {
    if (isOwnNetwork && field !== 'loadBalancerCidr' && tryRange(networking[field] ?? '')) continue
    const text = cluster.spec.networking[field]
    if (text === undefined) continue
    const result = parseCidr(text)
    if ('error' in result) {
      error(field, `${words[field]}: ${result.error}`, result.remedy)
      continue
    }
    const { range } = result
    const [least, most] = prefixes[field]
    if (range.prefix < least || range.prefix > most) {
      const size = range.prefix < least ? 'too large' : 'too small'
      error(field, `${words[field]} ${text} is ${size}`, `Use a prefix length of ${least} to ${most}.`)
      continue
    }
    const forbidden = special.find(({ cidr }) => overlaps(text, cidr))
    if (forbidden) {
      error(
        field,
        `${words[field]} ${text} overlaps ${forbidden.cidr}: ${forbidden.what}`,
        'Use a private CIDR, such as 10.244.0.0/16.',
      )
      continue
    }
    for (const other of known)
      if (overlaps(text, other.text))
        error(
          field,
          `${words[field]} ${text} overlaps ${words[other.field]} ${other.text}`,
          'Use CIDRs that do not overlap.',
        )
    for (const route of hostRoutes)
      if (takes(route.cidr, text))
        error(
          field,
          `${words[field]} ${text} overlaps this host's route ${route.cidr} on ${route.device}`,
          'Use another CIDR. Otherwise the host could not reach that network.',
        )
    known.push({ field, text, range })
  }

  const pods = known.find(({ field }) => field === 'podCidr')
  const machines = groups.reduce((sum, group) => sum + group.spec.size, 0)
  const space = pods ? 2 ** (nodePrefix - pods.range.prefix) : machines
  if (pods && machines > space)
    error(
      'podCidr',
      `${words.podCidr} ${pods.text} fits ${space} nodes, but ${machines} are declared`,
      'Use a larger CIDR.',
    )

  const own = known.find(({ field }) => field === 'machineCidr')
  const chosen = cluster.spec.networking.machineCidr === undefined && runsOnThisHost(cluster.spec)
  const prefix = own?.range.prefix ?? (chosen ? chosenPrefix : undefined)
  const most = prefix === undefined ? machines : usableAddresses(prefix) - addressesKept
  if (machines > most)
    error(
      'machineCidr',
      `${words.machineCidr} ${own?.text ?? `(a /${chosenPrefix} by default)`} fits ${most} machines and a replacement, but ${machines} are declared`,
      own ? 'Use a larger CIDR.' : 'Specify a larger CIDR.',
    )
  return problems
}

/** The number of addresses in a machine CIDR that are not reserved for Services. */
function usableAddresses(prefix: number): number {
  const range = { first: 0, last: 2 ** (32 - prefix) - 1, prefix }
  return loadBalancerRange(range).first
}

/** A default route covers every range, but takes none. */
const takes = (cidr: string, wanted: string): boolean => rangeOf(cidr).prefix > 0 && overlaps(cidr, wanted)

/** The first candidate that overlaps none of `taken`. Falls back to the first candidate. */
export function freeRange(candidates: readonly [string, ...string[]], taken: readonly string[]): string {
  const free = candidates.find((candidate) => !taken.some((cidr) => takes(cidr, candidate)))
  return free ?? candidates[0]
}
