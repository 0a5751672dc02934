import { writeFileSync } from 'node:fs'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { openJournal } from '../../src/operations/journal.ts'
import { openFileStore } from '../../src/state/store/file.ts'
import { type TestCli, testCli } from './support.ts'

let cli: TestCli
beforeEach(() => {
  cli = testCli()
})
afterEach(() => cli.remove())

/** Nothing listens there. */
const spec = { cloud: 'hosts', hosts: [{ name: 'a', address: '127.0.0.9', port: 9, role: 'master' }] }
const cluster = { apiVersion: 'holdfast.dev/v1', kind: 'Cluster', metadata: { name: 'farm' }, spec }

const names = async () => JSON.parse((await cli.run(['get', 'clusters', '-o', 'json'])).out).length

test('a cluster without hosts can be deleted again', async () => {
  await cli.run(['create', 'cluster', 'farm', '--cloud', 'hosts', '--zones', 'a'])
  expect(await names()).toBe(1)

  expect(await cli.run(['delete', 'cluster', 'farm', '--yes'])).toMatchObject({ code: 0 })

  expect(await names()).toBe(0)
})

test('hosts that Holdfast did not create are never deleted, only forgotten', async () => {
  writeFileSync(`${cli.cwd}/farm.yaml`, JSON.stringify(cluster))
  await cli.run(['create', '-f', 'farm.yaml'])

  const refused = await cli.run(['delete', 'cluster', 'farm', '--yes'])
  expect(refused.code).toBe(2)
  expect(refused.err).toContain('holdfast host release farm')
  expect(await names()).toBe(1)

  expect(await cli.run(['host', 'release', 'farm', '--yes'])).toMatchObject({ code: 0 })
  expect(await names()).toBe(0)
})

test('the masters of other clusters cannot be chosen by host', async () => {
  await cli.run(['create', 'cluster', 'try'])

  const refused = await cli.run(['host', 'convert', 'try', '--masters', 'a,b,c'])

  expect(refused.code).toBe(2)
  expect(refused.err).toContain('holdfast scale cluster try --masters 3')
})

test.each([
  ['haproxy', 'vip=ADDRESS'],
  ['vip', 'needs an address'],
  ['nginx=a', 'a is a master'],
])('the load balancer %s cannot be chosen', async (balancer, expected) => {
  writeFileSync(`${cli.cwd}/farm.yaml`, JSON.stringify(cluster))
  await cli.run(['create', '-f', 'farm.yaml'])

  const refused = await cli.run(['host', 'convert', 'farm', '--balancer', balancer, '--yes'])

  expect(refused.code).toBe(2)
  expect(refused.err).toContain(expected)
})

test('a change that existing hosts would ignore is refused', async () => {
  const write = (more: object) =>
    writeFileSync(`${cli.cwd}/farm.yaml`, JSON.stringify({ ...cluster, spec: { ...spec, ...more } }))
  write({})
  await cli.run(['create', '-f', 'farm.yaml'])
  write({ api: { extraNames: ['api.example.com'] }, etcd: { main: { quotaBytes: 2 ** 31 + 1 } } })

  const { code, out } = await cli.run(['replace', '-f', 'farm.yaml', '-o', 'json'])

  expect(code).toBe(2)
  expect(JSON.parse(out).error.problems).toMatchObject([
    { path: 'cluster.spec.api.extraNames' },
    { path: 'cluster.spec.etcd.main.quotaBytes' },
  ])
})

test('the network and pod security can change only until the cluster exists', async () => {
  const replace = async (more: object) => {
    writeFileSync(`${cli.cwd}/farm.yaml`, JSON.stringify({ ...cluster, spec: { ...spec, ...more } }))
    return (await cli.run(['replace', '-f', 'farm.yaml'])).code
  }
  writeFileSync(`${cli.cwd}/farm.yaml`, JSON.stringify(cluster))
  await cli.run(['create', '-f', 'farm.yaml'])
  expect(
    await replace({ networking: { podCidr: '10.50.0.0/16' }, podSecurity: 'baseline', api: { port: 7443 } }),
  ).toBe(0)

  await openJournal(openFileStore(`${cli.home}/store`), 'farm', 'update')

  expect(await replace({ networking: { podCidr: '10.60.0.0/16' } })).toBe(2)
  expect(await replace({ podSecurity: 'restricted' })).toBe(2)
  expect(await replace({ networking: { clusterDomain: 'farm.local' } })).toBe(2)
  expect(await replace({ api: { port: 8443 } })).toBe(2)
  expect(await replace({})).toBe(0)
  expect((await cli.run(['get', 'cluster', 'farm', '-o', 'yaml'])).out).toContain('port: 7443')
})

const createWith = (fields: object, ...flags: string[]) => {
  writeFileSync(`${cli.cwd}/farm.yaml`, JSON.stringify({ ...cluster, spec: { ...spec, ...fields } }))
  return cli.run(['create', '-f', 'farm.yaml', ...flags])
}

test.each([
  ['api.dnsName', { api: { dnsName: 'api.example.com' } }],
  ['api.extraNames', { api: { extraNames: ['api.example.com'] } }],
  ['etcd.main.quotaBytes', { etcd: { main: { quotaBytes: 2 ** 30 } } }],
])('a new cluster is refused if the hosts would ignore its %s', async (field, fields) => {
  for (const flags of [['--dry-run'], []])
    expect(await createWith(fields, ...flags)).toMatchObject({ code: 2, err: expect.stringContaining(field) })

  expect(await names()).toBe(0)
})

test.each([
  ['spec.egress', { egress: 'none' }],
  ['etcd.main', { etcd: { main: { volumeSizeGib: 50 } } }],
  ['etcd.events', { etcd: { events: { quotaBytes: 2 ** 29 } } }],
])('%s means nothing on hosts, and a new cluster says so', async (field, fields) => {
  expect((await createWith({}, '--dry-run')).err).not.toContain(field)
  expect(await createWith(fields, '--dry-run')).toMatchObject({
    code: 0,
    err: expect.stringContaining(field),
  })
})
