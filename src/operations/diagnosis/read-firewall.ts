import { type Answers, linesOf, type Probes } from '../../base/exec/probes.ts'
import type { Block } from '../../core/diagnosis/facts.ts'

/** Follows a new TCP connection through the host's packet filter. Pure. */

/** nft also shows the rules of iptables, firewalld and ufw, unless those use the legacy backend. */
export const firewallProbes: Probes = {
  nftables:
    "nft list tables | grep -vE ' (nat|mangle|raw|kube-proxy|calico.*)$' | while read -r table; do timeout 3 nft list $table; done 2>/dev/null; nft list chain ip nat POSTROUTING 2>/dev/null",
  iptables:
    'command -v iptables-legacy; [ ! -s /proc/net/ip_tables_names ] || timeout 3 iptables-legacy-save -t filter || timeout 3 iptables-save -t filter',
}

interface Chain {
  /** The command that adds a rule at its top, without that rule. */
  insertion: string[]
  hook?: string | undefined
  drops?: boolean | undefined
  rules: string[]
}

type Table = Map<string, Chain>

/** A rule from nft can make iptables reject its own table as incompatible, and kube-proxy and Docker need to read that. */
const insertionInto = ([family = '', table = '']: readonly string[], chain: string): string[] =>
  family === 'ip' && /^(filter|nat)$/.test(table) && /^(INPUT|OUTPUT|POSTROUTING)$/.test(chain)
    ? ['iptables-nft', '-t', table, '-I', chain]
    : ['nft', 'insert', 'rule', family, table, chain]

function nftTables(lines: readonly string[]): Table[] {
  const tables: Table[] = []
  let [place, chain]: [string[], Chain | undefined] = [[], undefined]
  for (const line of lines) {
    const [, family, table = ''] = /^table (\S+) (\S+)/.exec(line) ?? []
    const name = /^\tchain (\S+)/.exec(line)?.[1]
    const [, hook, policy] = /type (?:filter|nat) hook (\w+).*policy (\w+)/.exec(line) ?? []
    if (family) tables.push(new Map())
    if (family) place = [family, table]
    else if (name && /^(ip|inet)$/.test(place[0] ?? '')) {
      chain = { insertion: insertionInto(place, name), rules: [] }
      tables.at(-1)?.set(name, chain)
    } else if (line === '\t}') chain = undefined
    else if (chain && hook) Object.assign(chain, { hook, drops: policy === 'drop' })
    else chain?.rules.push(line.trim())
  }
  return tables
}

/** In nft's words. */
function legacyTable(lines: readonly string[]): Table {
  const table: Table = new Map()
  // On a host with both backends, `iptables` usually writes to nftables.
  const program = lines[0]?.endsWith('/iptables-legacy') ? 'iptables-legacy' : 'iptables'
  for (const line of lines) {
    const [, name, policy] = /^:(\S+) (\S+)/.exec(line) ?? []
    const [, chain = '', rule = ''] = /^-A (\S+) (.*)/.exec(line) ?? []
    if (name)
      table.set(name, {
        insertion: [program, '-I', name],
        hook: policy === '-' ? undefined : name.toLowerCase(),
        drops: policy === 'DROP',
        rules: [],
      })
    table.get(chain)?.rules.push(
      rule
        .replaceAll(/-m comment --comment ("[^"]*"|\S+)|-m \S+|--reject-with \S+/g, '')
        .replace(/-p (\S+)/, 'meta l4proto $1')
        .replace(/--dports? (\S+)/, (_, ports: string) => `tcp dport ${ports.replaceAll(':', '-')}`)
        .replace(/-([io]) (\S+)/, '$1ifname $2')
        .replace(/--(?:ct)?state (\S+)/, (_, states: string) => `ct state ${states.toLowerCase()}`)
        .replace(/-j (ACCEPT|DROP|REJECT|RETURN)/, (_, verdict: string) => verdict.toLowerCase())
        .replace(/-[jg] /, 'jump '),
    )
  }
  return table
}

interface Connection {
  port: number
  device: string
}

const conditions: [string, (values: string[], connection: Connection) => boolean][] = [
  [
    '(?:meta )?[io]if(?:name)?',
    (values, { device }) =>
      values.some((one) => one === device || (/[*+]$/.test(one) && device.startsWith(one.slice(0, -1)))),
  ],
  [
    '(?:tcp|th) dport',
    (values, { port }) =>
      values
        .map((one) => one.split('-').map(Number))
        .some(([from = 0, to = from]) => from <= port && port <= to),
  ],
  ['meta l4proto|ip protocol', (values) => values.includes('tcp') || values.includes('6')],
  ['ct state', (values) => values.includes('new') || values.includes('0x8')],
  ['ct status|udp [sd]port|icmp(?:v6)? type|ip6 (?![sd]addr)\\w+', () => false],
]

/** Undefined if the rule has a condition that this does not know, such as a source address or a named set. */
function matches(rule: string, connection: Connection): boolean | undefined {
  let rest = rule.replaceAll(/counter( packets \d+ bytes \d+)?|(comment|log prefix) "[^"]*"|\blog\b/g, '')
  for (const [name, holds] of conditions) {
    const [all = '', not, list] =
      new RegExp(`(?<!\\S|! )(?:${name}) (!= )?(\\{[^}]*\\}|(?!vmap)[^\\s@]+)`).exec(rest) ?? []
    if (list && holds(list.match(/[^\s{}",]+/g) ?? [], connection) === !!not) return false
    rest = rest.replace(all, '')
  }
  return rest.trim() === '' ? true : undefined
}

/** In `ct status dnat`, which the kubelet and firewalld both use, that word is a condition. */
const verdicts =
  /^(.*?)\b(?<!ct status (?:!= )?(?:[\w,]*|\{[^}]*))(accept|drop|reject|return|jump|goto|masquerade|snat|dnat|redirect)\b(?![^"]*"[^"]*$) ?(\S*)/

/**
 * @param isStrict whether only a certain end counts. Otherwise it is the first rule that may stop or rewrite it.
 * @returns that rule, `open` if it is accepted, or undefined if it leaves the chain
 */
function walk(
  table: Table,
  name: string,
  connection: Connection,
  isStrict: boolean,
  depth = 0,
): string | undefined {
  for (const rule of depth < 16 ? (table.get(name)?.rules ?? []) : ['accept']) {
    const [, condition = rule, verdict, target = ''] = verdicts.exec(rule) ?? []
    const isMatch = matches(condition, connection)
    if (isMatch === false || !verdict) continue
    if (/accept|return/.test(verdict) || rule.includes('vmap')) {
      if (isMatch && verdict === 'return') return undefined
      if (isMatch || isStrict) return 'open'
      continue
    }
    const isJump = verdict === 'jump' || verdict === 'goto'
    if (isStrict && !isJump && !/drop|reject/.test(verdict)) return 'open'
    const result = isJump ? walk(table, target, connection, isStrict, depth + 1) : rule
    if (
      result === 'open'
        ? isStrict || isMatch
        : (isMatch || !isStrict) && (result || (isMatch && verdict === 'goto'))
    )
      return result
  }
  return undefined
}

function openingOf({ insertion, hook }: Chain, { port, device }: Connection): string[] {
  const side = hook === 'input' ? 'i' : 'o'
  const [own, others] =
    insertion[0] === 'nft'
      ? [`${side}ifname lo accept`, `tcp dport ${port} accept`]
      : [`-${side} lo -j ACCEPT`, `-p tcp --dport ${port} -j ACCEPT`]
  return [...insertion, ...(device === 'lo' ? own : others).split(' ')]
}

function blockOf(table: Table, name: string, chain: Chain, connection: Connection): Block[] {
  const isLocal = connection.device === 'lo'
  const endOf = (isStrict: boolean): string =>
    walk(table, name, connection, isStrict) ?? (chain.drops ? 'policy drop' : 'open')
  const certain = endOf(true)
  const rule = certain === 'open' && isLocal ? endOf(false) : certain
  const place = chain.insertion.filter((word) => !/^(insert|rule|-I|-t)$/.test(word)).join(' ')
  return rule === 'open'
    ? []
    : [
        {
          port: connection.port,
          isLocal,
          isCertain: rule === certain,
          rule: `${place}: ${rule.slice(0, 200)}`,
          opening: openingOf(chain, connection),
        },
      ]
}

const ofContainers =
  /^(docker|br-[\da-f]{12}|virbr|veth|cni|flannel|cali|tunl|vxlan\.|cilium|lxc|weave|kube-)/

/** The interfaces through which other machines can connect. */
function entrancesIn(answers: Answers): string[] {
  const found = linesOf(answers, 'devices').flatMap((line) => {
    const [, name = 'lo', state] = /^([^\s@]+)\S* +(\S+) +(?!fe80)\S/.exec(line) ?? []
    return name === 'lo' || state === 'DOWN' || ofContainers.test(name) ? [] : name
  })
  return found.length > 0 ? found : ['eth0']
}

/** A chain stops other machines only if it does so on every interface: a public one is often closed on purpose. */
export function blocksIn(answers: Answers, ports: readonly number[]): Block[] {
  const sides: Record<string, string[][]> = {
    input: [entrancesIn(answers), ['lo']],
    output: [['lo']],
    postrouting: [['lo']],
  }
  return [...nftTables(linesOf(answers, 'nftables')), legacyTable(linesOf(answers, 'iptables'))].flatMap(
    (table) =>
      [...table].flatMap(([name, chain]) =>
        (sides[chain.hook ?? ''] ?? []).flatMap((devices) =>
          ports.flatMap((port) => {
            const found = devices.flatMap((device) => blockOf(table, name, chain, { port, device }))
            return found.length === devices.length ? found.slice(0, 1) : []
          }),
        ),
      ),
  )
}
