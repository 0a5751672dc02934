import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import {
  type Announcer,
  addressAnnotation,
  addressCommands,
  addressCondition,
  addressOf,
  announcerOf,
  assignments,
  poolOf,
  type Service,
  trimService,
} from '../../../src/agent/addons/load-balancer/addresses.ts'

/** A Service that was made in the given second; `address` is one that Holdfast gave it. */
function service(name: string, second: number, address?: string, more: Service['spec'] = {}): Service {
  return {
    metadata: {
      name,
      uid: name,
      creationTimestamp: `2026-01-01T00:00:${String(second).padStart(2, '0')}Z`,
      ...(address ? { annotations: { [addressAnnotation]: address } } : {}),
    },
    spec: { type: 'LoadBalancer', ...more },
    status: address
      ? {
          loadBalancer: { ingress: [{ ip: address }] },
          conditions: [{ type: addressCondition, message: address }],
        }
      : {},
  }
}

test('the pool is the end of the machines’ network, without the address for broadcasts', () => {
  const pool = poolOf('10.213.4.0/24')

  expect([pool.length, pool[0], pool.at(-1)]).toEqual([31, '10.213.4.224', '10.213.4.254'])
  expect(poolOf('10.213.4.0/28')).toEqual(['10.213.4.12', '10.213.4.13', '10.213.4.14'])
})

describe('addresses are given', () => {
  const pool = ['10.0.0.5', '10.0.0.6']
  const given = (services: Service[], taken: string[] = []) =>
    assignments(services, pool, taken).map(({ service: { metadata }, address }) => [metadata?.name, address])

  const metallb = service('theirs', 0)
  metallb.status = { loadBalancer: { ingress: [{ ip: '10.0.0.5' }] } }
  const replaced = service('a', 1, '10.0.0.6')
  replaced.metadata = { ...replaced.metadata, annotations: {} }
  const ofOlderAgent = service('a', 1, '10.0.0.6')
  ofOlderAgent.status = { loadBalancer: { ingress: [{ ip: '10.0.0.6' }] } }
  const leaving = service('a', 1, '10.0.0.5')
  leaving.metadata = { ...leaving.metadata, deletionTimestamp: '2026-01-01T00:01:00Z' }
  const external = service('x', 0, undefined, { type: 'ClusterIP', externalIPs: ['10.0.0.5'] })
  const restored = { ...service('a', 1, '10.0.0.6'), status: {} }
  const cases: [string, Service[], string[], [string, string | undefined][]][] = [
    ['again to a Service that was restored', [restored], [], [['a', '10.0.0.6']]],
    [
      'to the oldest first',
      [service('b', 2), service('a', 1)],
      [],
      [
        ['a', '10.0.0.5'],
        ['b', '10.0.0.6'],
      ],
    ],
    [
      'while there are any',
      [service('a', 1), service('b', 2), service('c', 3)],
      ['10.0.0.5'],
      [
        ['a', '10.0.0.6'],
        ['b', undefined],
        ['c', undefined],
      ],
    ],
    ['once', [service('a', 1, '10.0.0.5'), service('b', 2)], [], [['b', '10.0.0.6']]],
    [
      'anew to the younger of two with the same',
      [service('b', 2, '10.0.0.5'), service('a', 1, '10.0.0.5')],
      [],
      [['b', '10.0.0.6']],
    ],
    ['anew when a machine has it', [service('a', 1, '10.0.0.5')], ['10.0.0.5'], [['a', '10.0.0.6']]],
    ['again after `kubectl replace` dropped the annotation', [replaced], [], [['a', '10.0.0.6']]],
    ['again if an older agent gave it', [ofOlderAgent], [], [['a', '10.0.0.6']]],
    ['not while another load balancer’s Service has it', [metallb, service('b', 2)], [], [['b', '10.0.0.6']]],
    ['anew when such a Service got it too', [metallb, service('b', 2, '10.0.0.5')], [], [['b', '10.0.0.6']]],
    ['not while a Service that is being deleted has it', [leaving, service('b', 2)], [], [['b', '10.0.0.6']]],
    ['not while a Service lists it as external', [external, service('b', 2)], [], [['b', '10.0.0.6']]],
    ['for good, even if a Service lists it later', [external, service('b', 2, '10.0.0.5')], [], []],
    ['as asked for', [service('a', 1, undefined, { loadBalancerIP: '10.0.0.6' })], [], [['a', '10.0.0.6']]],
    [
      'not in place of the one asked for',
      [service('a', 1, undefined, { loadBalancerIP: '10.0.0.9' })],
      [],
      [['a', undefined]],
    ],
    ['to no other type of Service', [service('a', 1, undefined, { type: 'ClusterIP' })], [], []],
    [
      'to none of another load balancer’s',
      [service('a', 1, undefined, { loadBalancerClass: 'x/y' }), metallb],
      [],
      [],
    ],
  ]
  test.each(cases)('%s', (_, services, taken, expected) => {
    expect(given(services, taken)).toEqual(expected)
  })
})

test('a Service keeps its address without its annotations, and large ones are not kept in memory', () => {
  const replaced = service('a', 1, '10.0.0.5')
  replaced.metadata = { ...replaced.metadata, annotations: { large: 'x'.repeat(250_000) } }

  const kept = trimService(replaced) ?? {}

  expect(addressOf(kept)).toBe('10.0.0.5')
  expect(JSON.stringify(kept).length).toBeLessThan(1_000)
})

test.each([
  ['holdfast', '10.0.0.5'],
  ['metallb', undefined],
])('a Service without marks whose address was written by %s', (manager, expected) => {
  const managedFields = [{ manager, fieldsV1: { 'f:status': { 'f:loadBalancer': { 'f:ingress': {} } } } }]
  const status = { loadBalancer: { ingress: [{ ip: '10.0.0.5' }] } }
  const found = { metadata: { name: 'a', managedFields }, spec: { type: 'LoadBalancer' }, status }

  const [marked] = assignments([trimService(found) ?? {}], ['10.0.0.4', '10.0.0.5'], [])

  expect(marked?.address).toBe(expected)
})

test('an address that another load balancer gave is not ours to carry', () => {
  const theirs = service('a', 1, '10.0.0.5')
  theirs.status = { loadBalancer: { ingress: [{ ip: '10.0.0.6' }] } }

  expect(addressOf(service('a', 1, '10.0.0.5'))).toBe('10.0.0.5')
  expect(addressOf(theirs)).toBeUndefined()
})

describe('one machine carries an address', () => {
  const now = 1_000_000
  const machine = (name: string, readyForMs?: number): Announcer => ({
    name,
    readySince: readyForMs === undefined ? undefined : now - readyForMs,
  })
  const names = fc.uniqueArray(fc.stringMatching(/^[a-z]{1,8}$/), { minLength: 2, maxLength: 9 })

  test('the same from everywhere; when another machine is lost, nothing moves', () => {
    fc.assert(
      fc.property(names, fc.ipV4(), (all, address) => {
        const machines = all.map((name) => machine(name, 60_000))

        const carrier = announcerOf(address, machines, now)

        expect(all).toContain(carrier)
        expect(announcerOf(address, machines.toReversed(), now)).toBe(carrier)
        for (const lost of machines.filter(({ name }) => name !== carrier))
          expect(
            announcerOf(
              address,
              machines.filter((one) => one !== lost),
              now,
            ),
          ).toBe(carrier)
      }),
    )
  })

  const cases: [string, Announcer[], string[] | undefined, string | undefined][] = [
    [
      'not one that is Ready since a moment ago',
      [machine('new', 1_000), machine('old', 60_000)],
      undefined,
      'old',
    ],
    ['not one that is not Ready', [machine('dead'), machine('new', 1_000)], undefined, 'new'],
    ['any, where none is Ready', [machine('dead')], undefined, 'dead'],
    ['one with an endpoint, where only these count', [machine('a', 60_000), machine('b', 1_000)], ['b'], 'b'],
    ['none without endpoints', [machine('a', 60_000)], [], undefined],
  ]
  test.each(cases)('%s', (_, machines, endpoints, expected) => {
    for (const address of ['10.0.0.1', '10.0.0.2', '10.0.0.3', '10.0.0.4'])
      expect(announcerOf(address, machines, now, endpoints && new Set(endpoints))).toBe(expected)
  })
})

test('what comes is announced, what goes is not', () => {
  const device = { device: 'eth0', label: 'eth0:lb', mac: '02:00:00:00:00:01' }

  expect(addressCommands(device, ['10.0.0.5'], ['10.0.0.5'])).toEqual([])
  expect(addressCommands(device, ['10.0.0.5'], [])).toEqual(['address del 10.0.0.5/32 dev eth0'])
  expect(addressCommands(device, ['10.0.0.5'], ['10.0.0.6'])).toEqual([
    'address del 10.0.0.5/32 dev eth0',
    'address add 10.0.0.6/32 dev eth0 label eth0:lb',
    'link set dev eth0 address 02:00:00:00:00:01',
  ])
})

test('nothing that its owner can put into a Service’s metadata is kept', () => {
  const many = Array.from({ length: 1_000 }, (_, at) => `example.com/${at}`)
  const metadata = {
    name: 'a',
    finalizers: many,
    ownerReferences: many.map((name) => ({ name })),
    annotations: { [addressAnnotation]: many.join() },
  }

  expect(JSON.stringify(trimService({ metadata, spec: { type: 'LoadBalancer' } })).length).toBeLessThan(1_000)
})
