import type { Problem } from '../base/errors.ts'
import { runsOnThisHost } from '../clouds/registry.ts'
import { loadBalancerRange, overlap, parseCidr, type Range, tryRange } from './cidr.ts'
import type { Declaration } from './types.ts'

export interface HostRoute {
  cidr: string
  device: string
}

/** The controller-manager assigns a range with this prefix to every node. */
const nodePrefix = 24
/**
 * Addresses of a machines' network that machines cannot use: the network itself, the gateway with the endpoint, and
 * one for a replacement. The end of the range is reserved for Services.
 */
const addressesKept = 3
/** The prefix of the range that the local cloud chooses by default. */
const chosenPrefix = 24
const fields = ['podCidr', 'serviceCidr', 'machineCidr', 'loadBalancerCidr'] as const
type Field = (typeof fields)[number]
const words: Record<Field, string> = {
  podCidr: "the pods' range",
  serviceCidr: "the services' range",
  machineCidr: "the machines' range",
  loadBalancerCidr: "the load balancers' range",
}

/** Possible prefix lengths. For Services, the apiserver supports at most 20 bits, and DNS needs the tenth address. */
const prefixes: Record<Field, [number, number]> = {
  podCidr: [8, nodePrefix],
  serviceCidr: [12, 28],
  machineCidr: [8, 28],
  loadBalancerCidr: [22, 32],
}

const special = [
  { cidr: '0.0.0.0/8', what: 'no addresses of hosts' },
  { cidr: '127.0.0.0/8', what: 'every host itself' },
  { cidr: '169.254.0.0/16', what: 'link-local addresses' },
  { cidr: '224.0.0.0/3', what: 'multicast and reserved addresses' },
]

/** Checks the syntax and size of the ranges, and that they do not overlap each other or a route of the host. */
export function rangeProblems({ cluster, groups }: Declaration, hostRoutes: readonly HostRoute[]): Problem[] {
  const problems: Problem[] = []
  const error = (field: Field, message: string, remedy: string) =>
    problems.push({ severity: 'error', path: `cluster.spec.networking.${field}`, message, remedy })
  const known: { field: Field; text: string; range: Range }[] = []

  const { hosts, networking } = cluster.spec
  if (!hosts && networking.loadBalancerCidr !== undefined)
    error(
      'loadBalancerCidr',
      'only clusters on existing hosts have a range for load balancers',
      'Remove the field.',
    )
  // On hosts with `cni`, the administrator's own pod network decides what the ranges of pods and Services may be.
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
    const forbidden = special.find(({ cidr }) => overlaps(range, cidr))
    if (forbidden) {
      error(
        field,
        `${words[field]} ${text} holds ${forbidden.cidr}: ${forbidden.what}`,
        'Use a private range, such as 10.244.0.0/16.',
      )
      continue
    }
    for (const other of known)
      if (overlap(range, other.range))
        error(
          field,
          `${words[field]} ${text} overlaps ${words[other.field]} ${other.text}`,
          'Use ranges that do not overlap.',
        )
    for (const route of hostRoutes)
      if (overlaps(range, route.cidr))
        error(
          field,
          `${words[field]} ${text} overlaps this host's route ${route.cidr} on ${route.device}`,
          'Use another range. Otherwise the host could not reach that network.',
        )
    known.push({ field, text, range })
  }

  const pods = known.find(({ field }) => field === 'podCidr')
  const machines = groups.reduce((sum, group) => sum + group.spec.size, 0)
  const room = pods ? 2 ** (nodePrefix - pods.range.prefix) : machines
  if (pods && machines > room)
    error(
      'podCidr',
      `${words.podCidr} ${pods.text} has room for ${room} nodes, but ${machines} are declared`,
      'Use a larger range.',
    )

  const own = known.find(({ field }) => field === 'machineCidr')
  const chosen = cluster.spec.networking.machineCidr === undefined && runsOnThisHost(cluster.spec)
  const prefix = own?.range.prefix ?? (chosen ? chosenPrefix : undefined)
  const most = prefix === undefined ? machines : roomFor(prefix) - addressesKept
  if (machines > most)
    error(
      'machineCidr',
      `${words.machineCidr} ${own?.text ?? `(a /${chosenPrefix} is chosen)`} has room for ${most} machines and a replacement, but ${machines} are declared`,
      own ? 'Use a larger range.' : 'Name a larger range.',
    )
  return problems
}

/** The number of addresses in a machines' network that are not reserved for Services. */
function roomFor(prefix: number): number {
  const range = { first: 0, last: 2 ** (32 - prefix) - 1, prefix }
  return loadBalancerRange(range).first
}

function overlaps(range: Range, cidr: string): boolean {
  const other = tryRange(cidr)
  return other !== undefined && other.prefix > 0 && overlap(range, other)
}

/** The first range that overlaps none of those taken, or the first of all if every one does. */
export function freeRange(candidates: readonly [string, ...string[]], taken: readonly string[]): string {
  const free = candidates.find((candidate) => {
    const range = tryRange(candidate)
    return range !== undefined && !taken.some((cidr) => overlaps(range, cidr))
  })
  return free ?? candidates[0]
}
