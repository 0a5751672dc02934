import { BlockList } from 'node:net'
import type { Facts, IngressRule } from './facts.ts'

/** The bed's load balancer and its entrance for SSH both connect from the gateway's address. */
function membersOf(facts: Facts, group: string, gateway: string): string[] {
  const isGateway =
    facts.balancers.some(({ securityGroups }) => securityGroups.includes(group)) ||
    facts.securityGroups.some(({ id, description }) => id === group && description.startsWith('SSH entrance'))
  const instances = facts.instances.filter(({ securityGroups }) => securityGroups.includes(group))
  return [...instances.map(({ address }) => address), ...(isGateway ? [gateway] : [])]
}

/** Each rule of these groups with each range that it lets in. */
const ingress = (
  facts: Facts,
  groups: readonly string[],
  gateway: string,
): (IngressRule & { source: string })[] =>
  facts.securityGroups
    .filter(({ id }) => groups.includes(id))
    .flatMap(({ rules }) => rules)
    .flatMap((rule) => {
      const sources = rule.group
        ? membersOf(facts, rule.group, gateway).map((address) => `${address}/32`)
        : [rule.range ?? '']
      return sources.map((source) => ({ ...rule, source }))
    })

/** For ICMP, the two ports are a type and a code, and -1 stands for all. */
function matchOf({ protocol, from, to }: IngressRule): string {
  if (protocol === '-1') return ''
  if (protocol !== 'icmp') return `${protocol} dport ${from}-${to}`
  const field = (name: string, value: number | null) => (Number(value) < 0 ? '' : ` icmp ${name} ${value}`)
  return `ip protocol icmp${field('type', from)}${field('code', to)}`
}

/**
 * The table that stands in for a machine's security groups, in its own network namespace. It comes before any NAT,
 * and does not apply to the metadata service.
 */
export function nftablesOf(facts: Facts, groups: readonly string[], gateway: string): string {
  const rules = ingress(facts, groups, gateway).map(
    (rule) => `ip saddr ${rule.source} ${matchOf(rule)} accept`,
  )
  return `table ip security-groups
delete table ip security-groups
table ip security-groups {
  chain ingress {
    type filter hook prerouting priority -150
    iifname != "eth0" accept
    ip saddr 169.254.169.254 accept
    ct state established,related accept
    ${rules.sort().join('\n    ')}
    drop
  }
}
`
}

/** Whether a load balancer of that kind accepts a connection. */
export function balancerAccepts(
  facts: Facts,
  isPublic: boolean,
  client: string,
  port: number,
  gateway: string,
): boolean {
  const groups = facts.balancers
    .filter((one) => one.isPublic === isPublic)
    .flatMap((one) => one.securityGroups)
  const allowed = new BlockList()
  for (const { source, protocol, from, to } of ingress(facts, groups, gateway)) {
    const [network = '', prefix] = source.split('/')
    if (protocol === '-1' || (protocol === 'tcp' && Number(from) <= port && port <= Number(to)))
      allowed.addSubnet(network, Number(prefix))
  }
  return allowed.check(client)
}
