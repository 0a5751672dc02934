import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, describe, expect, test } from 'vitest'
import { addressOf, nodeBackends } from '../../../src/features/fleet/addresses.ts'
import { expose } from '../../../src/features/fleet/expose.ts'
import { externalConnection, externalMember } from '../../../src/features/fleet/external-access.ts'
import { takeOver, whyDrifted } from '../../../src/features/fleet/instances.ts'
import { externalProblems, membershipProblems } from '../../../src/features/fleet/membership.ts'
import { externalTraits, fleetTraits, vipCandidates } from '../../../src/features/fleet/traits.ts'
import { appObjects } from './app.ts'

const masters = ['a', 'b', 'c'].map((name) => ({ name, address: name, role: 'master' }))
const traits = new Map(
  Object.entries({
    local: fleetTraits({ cloud: 'local', egress: 'nat' }),
    closed: fleetTraits({ cloud: 'local', egress: 'none' }),
    aws: fleetTraits({ cloud: 'aws' }),
    single: fleetTraits({ cloud: 'hosts', hosts: masters.slice(0, 1) }),
    apart: fleetTraits({ cloud: 'hosts', hosts: masters }),
    shared: fleetTraits({ cloud: 'hosts', hosts: masters, balancer: { kind: 'vip', address: '10.0.0.9' } }),
    foreign: externalTraits,
  }),
)
const exposed = { namespace: 'store', service: 'web', port: 80, frontPort: 80 }
const apps = [{ name: 'web', exposed: [exposed] }]
const [address, dns] = ['10.0.0.50', { zone: 'example.com', owner: 'abcd' }]

test.each([
  ['local', 'closed single foreign', { apps }, []],
  ['single', 'shared aws foreign', {}, []],
  ['aws', 'shared single foreign', { apps, address }, []],
  ['single', 'aws foreign', { apps, dns }, []],
  ['local', 'unknown', {}, ['error members']],
  ['aws', 'local', {}, ['error member local']],
  ['aws', 'apart', {}, ['error member apart']],
  ['closed', 'foreign', {}, ['warning member foreign']],
  ['single', 'shared', { apps }, ['error load balancer']],
  ['local', 'aws', { apps }, ['error load balancer']],
  ['single', 'aws', { address }, ['error load balancer']],
  ['aws', 'shared', { dns }, ['error load balancer']],
  ['aws', 'foreign', { dns, address }, ['error load balancer']],
  ['aws', 'shared', { address: '10.0.0.50\n' }, ['error load balancer']],
  ['aws', 'foreign', { dns: { zone: '<a>' } }, ['error load balancer']],
])('the hub %s with %s and %j has %j', (hub, members, more, expected) => {
  const fleet = { name: 'shop', hub, members: members.split(' '), apps: [], ...more }

  const problems = membershipProblems(fleet, undefined, traits)

  expect(problems.map(({ severity, path }) => `${severity} ${path}`)).toEqual(expected)
})

test('addresses that are in use cannot be changed', () => {
  const former = { name: 'shop', hub: 'aws', members: ['shared'], apps, address }
  const changed = { ...former, address: '10.0.0.51' }

  expect(membershipProblems(changed, former, traits)).toHaveLength(1)
  expect(membershipProblems({ ...changed, apps: [] }, { ...former, apps: [] }, traits)).toEqual([])
})

test('each load balancer has its kind of address and of Service', () => {
  const serviceFor = (door) => expose(appObjects('web'), ['web:80'], { door }).objects[2]

  expect([{}, { address }, { dns }].map((door) => addressOf({ name: 'shop', ...door }, exposed))).toEqual([
    '127.0.0.1:80',
    '10.0.0.50:80',
    'web.store.shop.example.com:80',
  ])
  expect(serviceFor('address').spec.type).toBe('NodePort')
  expect(serviceFor('dns')).toMatchObject({
    metadata: { annotations: { 'service.beta.kubernetes.io/aws-load-balancer-type': 'nlb' } },
    spec: { type: 'LoadBalancer', externalTrafficPolicy: 'Local' },
  })
})

test('a load balancer on AWS keeps its kind for life, and is internal in a private zone', () => {
  const next = (former, wanted: string[], objects = appObjects('web')) =>
    expose(objects, wanted, { door: 'dns', isPrivate: true, former }).objects
  const exposedOnce = next([], ['web:80'])
  const classic = appObjects('web')
  classic[2].spec.type = 'LoadBalancer'

  expect(Object.values(exposedOnce[2].metadata.annotations)).toEqual(['nlb', 'true'])
  expect(next(exposedOnce, [])[2]).toEqual({ ...appObjects('web')[2], metadata: exposedOnce[2].metadata })
  expect(next(classic, ['web:80'])[2].metadata.annotations).toBeUndefined()
  expect(next([], ['web:80'], classic)[2].metadata.annotations).toBeUndefined()
})

test.each([
  ['a new hub', '', '', 'b', 'b', 'b'],
  ['a hub that missed a move', 'a', 'a', 'b', 'b', 'b'],
  ['a move that has begun', 'b', 'ab', 'a', 'b', 'ab'],
  ['an extra copy', 'a', 'a', 'ab', 'a', 'ab'],
  ['a copy on a drained member', 'a', 'a', 'c', 'a', 'c'],
])('%s: selected %j, held %j and running %j become %j and %j', (_, selected, held, running, ...expected) => {
  const empty = [...'abc'].filter((one) => !running.includes(one))

  const next = takeOver(
    { wanted: 1, selected: [...selected], held: [...held] },
    { running: [...running], empty, drained: ['c'] },
  )

  expect([next.selected.join(''), next.held.join('')]).toEqual(expected)
})

test('node ports are used on a few nodes, masters first, or on all if only those with pods answer', () => {
  const nodes = [...'01234567'].map((name) => ({
    metadata: { name, labels: name === '7' ? { 'node-role.kubernetes.io/control-plane': '' } : {} },
    status: { addresses: ['fd00::1', `10.0.0.${name}`].map((one) => ({ type: 'InternalIP', address: one })) },
  }))
  const ports = [
    { port: 80, protocol: 'UDP', nodePort: 30_001 },
    { port: 80, nodePort: 30_002 },
  ]

  const backends = nodeBackends('east', { spec: { ports } }, 80, nodes)

  expect(backends.map((one) => `${one.address}:${one.port}`)).toEqual(
    [...'70123'].map((last) => `10.0.0.${last}:30002`),
  )
  expect(nodeBackends('east', { spec: { ports, externalTrafficPolicy: 'Local' } }, 80, nodes)).toHaveLength(8)
})

test('a selected member without its instance, or an instance that is not held, is drift; a slow start is not', () => {
  const [starting, absent] = [
    { exists: true, isComplete: true, problem: 'not ready' },
    { exists: false, isComplete: false, problem: 'missing' },
  ]
  const isAstray = (held: string[], copies: object) =>
    whyDrifted({ selected: ['a'], held }, new Map(Object.entries(copies))) !== undefined

  expect(isAstray(['a'], { a: starting, b: absent })).toBe(false)
  expect(isAstray(['a', 'b'], { a: starting, b: starting })).toBe(false)
  expect(isAstray(['a'], { a: absent })).toBe(true)
  expect(isAstray(['a'], { a: starting, b: starting })).toBe(true)
})

describe('an external member', () => {
  const folder = mkdtempSync(join(tmpdir(), 'hf-foreign-'))
  afterAll(() => rmSync(folder, { recursive: true }))
  const path = join(folder, 'config')
  const write = (user: object, { current = 'north', server = 'https://north.example' } = {}) =>
    writeFileSync(
      path,
      JSON.stringify({
        'current-context': current,
        clusters: [
          ['north', server],
          ['other', 'https://other.example'],
        ].map(([name, at]) => ({
          name,
          cluster: { server: at, 'certificate-authority-data': btoa('CA') },
        })),
        users: [{ name: 'me', user }],
        contexts: ['north', 'other'].map((name) => ({ name, context: { cluster: name, user: 'me' } })),
      }),
    )
  const plugin = (script: string) => {
    writeFileSync(join(folder, 'plugin'), `#!/bin/sh\n${script}`, { mode: 0o755 })
    const env = [{ name: 'WHO', value: 'me' }]
    return {
      exec: { apiVersion: 'client.authentication.k8s.io/v1beta1', command: './plugin', args: ['hello'], env },
    }
  }

  test('gets its token from a plugin next to the file', async () => {
    write(
      plugin(`case $KUBERNETES_EXEC_INFO in *v1beta1*) printf '{"status":{"token":"%s %s"}}' $1 $WHO; esac`),
    )

    expect(await externalConnection(await externalMember('north', path))).toMatchObject({
      token: 'hello me',
      ca: 'CA',
    })
  })

  test('shows why its plugin failed, but not what it printed', async () => {
    write(plugin('echo top-secret; echo log in again >&2; exit 1'))

    const { message } = await externalConnection(await externalMember('north', path)).catch((error) => error)

    expect([message.includes('log in again'), message.includes('top-secret')]).toEqual([true, false])
  })

  test("is reached without impersonation, which the hub's token may not use", async () => {
    write({ token: 'a', as: 'admin' })

    expect(await externalConnection(await externalMember('north', path))).not.toHaveProperty('headers')
  })

  test('stays the same cluster whatever happens to its file', async () => {
    write({ token: 'a' })
    const member = await externalMember('north', path)

    write({ token: 'b' }, { current: 'other' })
    expect(await externalConnection(member)).toMatchObject({ server: 'https://north.example', token: 'b' })

    write({ token: 'b' }, { server: 'https://new.example' })
    await expect(externalConnection(member)).rejects.toMatchObject({ code: 'kubeconfig-unusable' })
  })

  test.each([
    ['https://north.example', 'CA', 0],
    ['https://127.0.0.1:38211', 'CA', 1],
    ['https://north.example', '', 1],
    ['https://hub.example', 'CA', 1],
  ])('at %s with the authority %j has %i problems', (server, caPem, count) => {
    const endpoints = new Map([
      ['hub', { uid: 'hub' }],
      ['north', { uid: server.includes('hub') ? 'hub' : 'north', caPem }],
    ])
    const fleet = { hub: 'hub', members: ['north'], kubeconfigs: [{ member: 'north', server }] }

    expect(externalProblems(fleet, endpoints)).toHaveLength(count)
  })
})

test('a failover changes no backend, and every host that can be a master is one', () => {
  const pool = [...'345678']
  const backendsWith = (masters: string) => {
    const nodes = [...'012345678'].map((name) => ({
      metadata: {
        name,
        labels: masters.includes(name) ? { 'node-role.kubernetes.io/control-plane': '' } : {},
      },
      status: { addresses: [{ type: 'InternalIP', address: `10.0.0.${name}` }] },
    }))
    const service = { spec: { ports: [{ port: 80, nodePort: 30_002 }] } }
    return nodeBackends('east', service, 80, nodes, pool).map(({ address }) => address.at(-1))
  }

  expect([backendsWith('345'), backendsWith('678')]).toEqual([pool, pool])
})

test('spares may hold the virtual IP too, after two masters of each member', () => {
  const traitsWith = (member: string, roles: string) => {
    const hosts = roles.split(' ').map((role, at) => ({ name: `${member}${at}`, address: '10.0.0.1', role }))
    return [member, fleetTraits({ cloud: 'hosts', hosts } as never)] as const
  }
  const traits = new Map([
    traitsWith('e', 'spare master master master node spare'),
    traitsWith('w', 'master master master spare'),
  ])

  const names = vipCandidates(['e', 'external', 'w'], traits).map(({ host }) => host.name)

  expect(names).toEqual(['e1', 'w0', 'e2', 'w1', 'e0', 'w3', 'e5'])
})
