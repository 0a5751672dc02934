import { formatIpv4 } from '../../spec/cidr.ts'
import { podBridge } from '../cni.ts'
import type { Allowance, LocalPod } from './isolation.ts'
import { allAddresses, allPorts, type Ranges } from './ranges.ts'

const table = 'table inet holdfast-policies'

/** For `nft -f`. Also works if the table does not exist. */
export const removePolicies = `${table}\ndelete ${table}\n`

/**
 * A table for `nft -f` that replaces the one before in one transaction. Its chains run after kube-proxy has replaced
 * the addresses of Services, and before it replaces those of clients. The node itself always reaches its pods, because
 * its packets pass neither chain. Pods have IPv6 addresses on their bridge that no policy knows, hence the first rule.
 * @param podCidr the range of this node's pods. Connections to addresses in it that are not in `pods` are dropped.
 * @param limitsEgress whether connections from addresses that are not in `pods` are dropped as well.
 */
export function renderPolicies(podCidr: string, pods: readonly LocalPod[], limitsEgress: boolean): string {
  const chains = new Map<string, string>()
  const jumps = (direction: 'ingress' | 'egress', field: string): string[] => {
    const targets = pods.flatMap(({ address, [direction]: allowances }) => {
      if (!allowances) return []
      const body = bodyOf(allowances, field === 'saddr' ? 'daddr' : 'saddr')
      // Most pods share their rules with others.
      const name = chains.get(body) ?? `allowed-${chains.size + 1}`
      chains.set(body, name)
      return [`${address} : jump ${name}`]
    })
    return targets.length > 0 ? [`ip ${field} vmap { ${targets.join(', ')} }`] : []
  }
  const known = pods.map(({ address }) => address).join(', ')
  const unlessKnown = (field: string) => (known ? `ip ${field} != { ${known} } drop` : 'drop')
  const first = [
    `iifname "${podBridge}" meta nfproto ipv6 drop`,
    'ct state established,related accept',
    ...(limitsEgress ? [`iifname "${podBridge}" ${unlessKnown('saddr')}`] : []),
  ]
  const isolated = pods.filter(({ ingress, egress }) => ingress || egress)
  const itself = isolated.map(({ address }) => `${address} . ${address}`).join(', ')
  const egress = jumps('egress', 'saddr')
  const forward = [
    ...first,
    ...(itself ? [`ip saddr . ip daddr { ${itself} } accept`] : []),
    `ip daddr ${podCidr} ${unlessKnown('daddr')}`,
    ...egress,
    ...jumps('ingress', 'daddr'),
  ]
  const hook = (name: string) => `type filter hook ${name} priority filter;`
  return [
    `${removePolicies}${table} {`,
    ...[...chains].flatMap(([body, name]) => chain(name, [body])),
    ...chain('forward', [hook('forward'), ...forward]),
    ...chain('input', [hook('input'), ...first, ...egress]),
    '}',
    '',
  ].join('\n')
}

const chain = (name: string, lines: readonly string[]): string[] => [
  `  chain ${name} {`,
  ...lines.map((line) => `    ${line}`),
  '  }',
]

/** Returns to the calling chain for what is allowed, because the other end may be isolated too. */
const bodyOf = (allowances: readonly Allowance[], field: string): string =>
  [...new Set(allowances.flatMap((one) => ruleFor(one, field))), 'drop'].join('\n    ')

function ruleFor({ addresses, protocol, ports }: Allowance, field: string): string[] {
  if (addresses.length === 0 || ports.length === 0) return []
  const from = addresses === allAddresses ? '' : `ip ${field} ${setOf(addresses, formatIpv4)} `
  if (!protocol) return [`${from}return`]
  const name = protocol.toLowerCase()
  return [
    `${from}${ports === allPorts ? `meta l4proto ${name}` : `${name} dport ${setOf(ports, String)}`} return`,
  ]
}

/** Pods and policies share their ranges, which can be long. */
const sets = new WeakMap<Ranges, string>()

function setOf(ranges: Ranges, format: (value: number) => string): string {
  const known = sets.get(ranges)
  if (known) return known
  const elements = ranges.map(([first, last]) =>
    first === last ? format(first) : `${format(first)}-${format(last)}`,
  )
  const text = `{ ${elements.join(', ')} }`
  sets.set(ranges, text)
  return text
}
