import { formatIpv4 } from '../../../spec/cidr.ts'
import { podBridge } from '../cni.ts'
import { vxlan } from '../pod-network.ts'
import type { Allowance, LocalPod } from './isolation.ts'
import { allAddresses, allPorts, type Ranges, union } from './ranges.ts'

/**
 * The nftables table that enforces policies. Its chains run after kube-proxy's DNAT and before its SNAT. A node can
 * always reach its own pods, because its packets traverse neither chain.
 *
 * kube-proxy's nft reads the sets of all tables. In many official images, it crashes on a set that nft 1.1.2 or later
 * declared with `type` (kubernetes/kubernetes#136786), and on an anonymous verdict map. So Holdfast's tables declare
 * sets with `typeof`, and have no maps.
 */
export const policyTable = 'inet holdfast-policies'

/** Replaces a table in one transaction. Also works if it does not exist. */
export const replacing = (table: string): string => `table ${table}\ndelete table ${table}\n`

export const block = (head: string, lines: readonly string[]): string[] => [
  `${head} {`,
  ...lines.map((line) => `  ${line}`),
  '}',
]

const fromPods = `iifname "${podBridge}"`
const toPods = `oifname "${podBridge}"`
const replies = 'ct state established,related accept'
/**
 * The tunnel trusts the inner packet's source, so only nodes may send into it. The VXLAN ID follows the UDP header and
 * four bytes of flags (RFC 7348); pods may still use VXLAN with other IDs.
 */
const intoTunnel = `udp dport ${vxlan.port} @th,96,24 ${vxlan.id} drop`

function render(first: readonly string[], forward: readonly string[], input: readonly string[]): string {
  const hook = (name: string, rules: readonly string[]): string[] =>
    block(`chain ${name}`, [`type filter hook ${name} priority filter;`, ...rules])
  const body = [
    ...first,
    ...hook('forward', [intoTunnel, ...forward]),
    ...hook('input', [`iifname { "${podBridge}", "${vxlan.device}" } ${intoTunnel}`, ...input]),
  ]
  return `${block(`table ${policyTable}`, body).join('\n')}\n`
}

/** Blocks pod traffic from boot until the policies are first read. Loading it fails if the table exists. */
export const closedTable = `create table ${policyTable}\n${render(
  [],
  [`${fromPods} drop`, `${toPods} drop`],
  [replies, `${fromPods} drop`],
)}`

/** For a cluster without policies. */
export const openTable = `${replacing(policyTable)}${render([], [], [])}`

/**
 * @param pods the pods on this node. Connections to other addresses on its bridge are dropped.
 * @param limitsEgress whether connections from such addresses are dropped as well.
 */
export function renderPolicies(pods: readonly LocalPod[], limitsEgress: boolean): string {
  const sets = namedSets()
  const chains = new Map<string, string>()
  const jumps = (direction: 'ingress' | 'egress', field: string, otherField: string): string[] => {
    const targets = pods.flatMap(({ address, [direction]: allowances }) => {
      if (!allowances) return []
      const body = rulesFor(allowances, otherField, sets).join('\n')
      // Most pods share their rules with others.
      const name = chains.get(body) ?? `allowed-${chains.size + 1}`
      chains.set(body, name)
      return [{ address, name }]
    })
    return [...Map.groupBy(targets, ({ name }) => name)].map(
      ([name, some]) => `ip ${field} { ${some.map(({ address }) => address).join(', ')} } jump ${name}`,
    )
  }
  const known = pods.map(({ address }) => address).join(', ')
  const unlessKnown = (field: string) => (known ? `ip ${field} != { ${known} } drop` : 'drop')
  const first = [
    // Pods have IPv6 addresses on their bridge, which no policy covers.
    `${fromPods} meta nfproto ipv6 drop`,
    replies,
    ...(limitsEgress ? [`${fromPods} ${unlessKnown('saddr')}`] : []),
  ]
  const isolated = pods.filter(({ ingress, egress }) => ingress || egress)
  const itself = isolated.map(({ address }) => `${address} . ${address}`).join(', ')
  const egress = jumps('egress', 'saddr', 'daddr')
  const forward = [
    ...first,
    ...(itself ? [`ip saddr . ip daddr { ${itself} } accept`] : []),
    `${toPods} ${unlessKnown('daddr')}`,
    ...egress,
    ...jumps('ingress', 'daddr', 'saddr'),
  ]
  const named = [...chains].flatMap(([body, name]) => block(`chain ${name}`, body.split('\n')))
  return `${replacing(policyTable)}${render([...sets.declarations(), ...named], forward, [...first, ...egress])}`
}

/**
 * One rule for each set of addresses and protocol, with all its ports. Rules return to the calling chain, because the
 * other end may be isolated too.
 */
function rulesFor(allowances: readonly Allowance[], field: string, sets: NamedSets): string[] {
  const possible = allowances.filter(({ addresses, ports }) => addresses.length > 0 && ports.length > 0)
  const groups = Map.groupBy(possible, ({ addresses, protocol }) => {
    const peers = addresses === allAddresses ? [] : [`ip ${field} ${sets.of(addresses, 'ip saddr')}`]
    return [...peers, ...(protocol ? [`meta l4proto ${protocol.toLowerCase()}`] : [])].join(' ')
  })
  const rules = [...groups].map(([match, group]) => {
    const isAnyPort = group.some(({ ports }) => ports === allPorts)
    const ports = isAnyPort ? '' : `th dport ${sets.of(union(group.flatMap((one) => one.ports)), 'th dport')}`
    return [match, ports, 'return'].filter(Boolean).join(' ')
  })
  return [...rules, 'drop']
}

interface NamedSets {
  /** The expression for these ranges in a rule. */
  of(ranges: Ranges, key: 'ip saddr' | 'th dport'): string
  declarations(): string[]
}

/** A set can have thousands of elements and be used by thousands of rules, so each is written once. */
function namedSets(): NamedSets {
  const byIdentity = new Map<Ranges, string>()
  const byContent = new Map<string, string>()
  return {
    of(ranges, key) {
      const known = byIdentity.get(ranges)
      if (known) return known
      const format = key === 'ip saddr' ? formatIpv4 : String
      const elements = ranges
        .map(([first, last]) => (first === last ? format(first) : `${format(first)}-${format(last)}`))
        .join(', ')
      if (ranges.length === 1) return elements
      const content = `typeof ${key}; flags interval; elements = { ${elements} };`
      const name = byContent.get(content) ?? `@set-${byContent.size + 1}`
      byContent.set(content, name)
      byIdentity.set(ranges, name)
      return name
    },
    declarations: () => [...byContent].map(([content, name]) => `set ${name.slice(1)} { ${content} }`),
  }
}
