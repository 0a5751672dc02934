import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { type Allowance, isolate } from '../../../src/kube/network/policies/isolation.ts'
import { type NetworkPolicy, type Pod, trimPod } from '../../../src/kube/network/policies/objects.ts'
import {
  allAddresses,
  allPorts,
  contains,
  type Ranges,
  subtract,
  union,
} from '../../../src/kube/network/policies/ranges.ts'
import { renderPolicies } from '../../../src/kube/network/policies/table.ts'
import { formatIpv4 } from '../../../src/spec/cidr.ts'

interface PodFacts {
  labels: Record<string, string>
  serve?: number
  node?: string
  phase?: string
  hostNetwork?: boolean
}

const pod = (namespace: string, podIP: string, facts: PodFacts): Pod => {
  const { labels, serve, node = 'here', phase = 'Running', hostNetwork = false } = facts
  const ports = serve ? [{ name: 'serve', containerPort: serve }] : []
  return trimPod({
    metadata: { namespace, labels },
    spec: { nodeName: node, hostNetwork, containers: [{ ports }] },
    status: { phase, podIP },
  })
}

/** What all cases of testdata/policies.txt share. */
const pods = [
  pod('shop', '10.1.1.1', { labels: { app: 'web' }, serve: 8080 }),
  pod('shop', '10.1.1.2', { labels: { app: 'db', tier: 'back' }, serve: 5432 }),
  pod('shop', '10.1.2.1', { labels: { app: 'web' }, serve: 8080, node: 'there' }),
  pod('team-a', '10.1.1.3', { labels: { app: 'web' } }),
  pod('team-a', '10.1.2.2', { labels: { app: 'db' }, node: 'there' }),
  // None of these counts.
  pod('shop', '10.1.1.9', { labels: { app: 'db' }, phase: 'Succeeded' }),
  pod('shop', '10.0.0.1', { labels: { app: 'db' }, hostNetwork: true }),
  pod('shop', '', { labels: { app: 'db' }, phase: 'Pending' }),
]
const namespaces = [{ metadata: { name: 'shop' } }, { metadata: { name: 'team-a', labels: { team: 'a' } } }]
const names = new Map([
  ['10.1.1.1', 'web'],
  ['10.1.1.2', 'db'],
  ['10.1.1.3', 'other'],
])

function policyOf(line: string): NetworkPolicy {
  const { namespace, ...spec } = parse(line) as { namespace: string } & NetworkPolicy['spec']
  return { metadata: { namespace }, spec }
}

const inWords = (ranges: Ranges, format: (value: number) => string): string =>
  ranges.map((range) => [...new Set(range)].map(format).join('-')).join(' ') || 'none'

const allowanceInWords = ({ addresses, protocol, ports }: Allowance): string =>
  [
    addresses === allAddresses ? 'all' : inWords(addresses, formatIpv4),
    ...(protocol ? [protocol] : []),
    ...(ports === allPorts ? [] : [inWords(ports, String)]),
  ].join(' ')

describe('what policies allow', () => {
  const cases = readFileSync(join(import.meta.dirname, 'testdata/policies.txt'), 'utf8')
    .split(/^= /m)
    .slice(1)
    .map((text) => text.trim().split('\n') as [string, ...string[]])

  test.each(cases)('%s', (_, ...lines) => {
    const policies = lines.filter((line) => line.startsWith('{')).map(policyOf)

    const found = isolate('here', { policies, namespaces, pods }).flatMap(({ address, ...directions }) =>
      Object.entries(directions).map(([direction, allowances]) => {
        const words = allowances.map(allowanceInWords).join(', ')
        return `-> ${names.get(address)} ${direction}: ${words || 'nothing'}`
      }),
    )

    expect(found).toEqual(lines.filter((line) => line.startsWith('->')))
  })
})

test('the same objects in another order give the same rules', () => {
  const policies = [policyOf('{namespace: shop, podSelector: {}, ingress: [{from: [{podSelector: {}}]}]}')]
  const render = (some: Pod[]) => renderPolicies(isolate('here', { policies, namespaces, pods: some }), true)

  expect(render([...pods].reverse())).toBe(render(pods))
})

test('a set of addresses is written once, however many ports, rules and pods use it', () => {
  const many = Array.from({ length: 2_500 }, (_, index) => index)
  const from = many.map((index) => ({ ipBlock: { cidr: `${formatIpv4(2 ** 31 + 2 * index)}/32` } }))
  const ports = many.map((index) => ({ port: 1 + 2 * index }))
  const ingress = [
    { from, ports },
    { from, ports: [{ port: 'serve' }, { protocol: 'UDP' }] },
  ]
  const policies = ['shop', 'team-a'].map((namespace) => ({
    metadata: { namespace },
    spec: { ingress, egress: [{ to: from.toReversed(), ports }] },
  }))

  const rules = renderPolicies(isolate('here', { policies, namespaces, pods }), true)

  expect(rules.match(/128\.0\.0\.2\b/g)).toHaveLength(1)
  expect(rules.length).toBeLessThan(100_000)
})

test('ranges behave like sets of numbers', () => {
  const range = fc.tuple(fc.nat(20), fc.nat(5)).map(([first, length]) => [first, first + length] as const)
  const members = (ranges: Ranges) =>
    Array.from({ length: 30 }, (_, value) => value).filter((value) =>
      ranges.some(([first, last]) => first <= value && value <= last),
    )

  fc.assert(
    fc.property(fc.array(range), fc.array(range), (one, other) => {
      const merged = union(one)
      expect(members(merged)).toEqual(members(one))
      for (const [index, [first]] of merged.entries())
        expect(first).toBeGreaterThan((merged[index - 1]?.[1] ?? -2) + 1)
      const left = members(subtract(merged, other))
      expect(left).toEqual(members(one).filter((value) => !contains(union(other), value)))
    }),
  )
})
