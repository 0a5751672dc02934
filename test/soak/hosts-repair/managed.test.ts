import { expect, test } from 'vitest'
import { kubectl, sh, withEtcdctl } from '../../e2e/support/administrator.ts'
import { loginTo } from '../../e2e/support/diagnosis.ts'
import { hostBed } from '../../e2e/support/host-bed.ts'
import { lastingOutages } from '../../e2e/support/lasting-outages.ts'
import { runAt } from '../../e2e/support/operator.ts'

/** Three masters with agents and load balancers, and a second operator. */
const bed = hostBed('abc')
const timeout = 900_000
const validate = () => bed.run(['validate', 'cluster', 'farm', '--quick', '--wait=4m'])

async function run(words: string[]): Promise<void> {
  const { code, said } = await bed.start(words)
  console.log(said)
  expect(code, said).toBe(0)
}

test('the cluster is created', { timeout }, async () => {
  const hosts = bed.hosts.map(({ name, ssh }) => ({ name, ...ssh, role: 'master' }))
  const addons = { storage: false, metricsServer: false, loadBalancer: false }
  await bed.run(['create', '-f', await bed.declare({ cloud: 'hosts', hosts, addons })])
  await bed.run(['update', 'cluster', 'farm', '--yes', '--accept-new-host-keys'])
  await validate()
})

test('one master has a new address, and the other operator follows', { timeout }, async () => {
  const [moved, other] = [bed.host('c'), await bed.newFolder()]
  expect(await runAt(other, ['host', 'adopt', ...loginTo(bed.host('a'))])).toMatchObject({ code: 0 })
  await lastingOutages['a new address'].cause({ home: bed.home, masters: [moved] })

  await run(['host', 'adopt', ...loginTo(moved)])
  await bed.killAt(['recover', 'farm', '--yes'], '"title":"Point')
  await run(['recover', 'farm', '--yes'])

  await validate()
  expect(await withEtcdctl(moved, 'etcdctl member list')).toContain(`https://${moved.address}:2380`)
  await runAt(other, ['update', 'cluster', 'farm', '--accept-new-host-keys'])
  expect((await runAt(other, ['get', 'cluster', 'farm', '--output=yaml'])).out).toContain(moved.address)
})

test('all masters have new addresses', { timeout }, async () => {
  await kubectl(bed.host('a'), 'create', 'configmap', 'before-the-move')
  for (const host of bed.hosts)
    await lastingOutages['a new address'].cause({ home: bed.home, masters: [host] })

  await run([
    'host',
    'adopt',
    ...loginTo(bed.host('a')),
    ...bed.hosts.map(({ name, address }) => `--host=${name}=${address}`),
  ])
  await run(['recover', 'farm', '--yes'])

  await kubectl(bed.host('b'), 'get', 'configmap', 'before-the-move')
})

test('the CAs of all masters have expired', { timeout }, async () => {
  await lastingOutages['expired CAs'].cause({ home: bed.home, masters: bed.hosts })

  await run(['certs', 'renew', 'farm'])

  await validate()
  const sums = await Promise.all(bed.hosts.map((host) => sh(host, 'cat /etc/kubernetes/pki/etcd/ca.crt')))
  expect(new Set(sums).size).toBe(1)
})
