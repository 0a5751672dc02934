import { beforeAll, expect, test } from 'vitest'
import { atEachBoot, kubectl, sh } from '../../e2e/support/administrator.ts'
import { call, ensure, type Target, targetIn } from '../../e2e/support/client.ts'
import { convertTo, expectNoOutage, expectReporting, hostBed } from '../../e2e/support/host-bed.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { restartHost } from '../../e2e/support/ssh-hosts.ts'
import { startWriter } from '../../e2e/support/writer.ts'
import { installOldest, oldest } from './oldest-version.ts'

/** A dual-stack cluster of the oldest version with exactly three nodes. kubeadm has made two of them masters. */
const bed = hostBed('abc')
const { run, host } = bed
let old: Target

const configMaps = '/api/v1/namespaces/default/configmaps'
const write = (name: string) => ensure(old, configMaps, { metadata: { name } })
const statusOf = async (name: string) => (await call(old, 'GET', `${configMaps}/${name}`)).status

beforeAll(async () => {
  await installOldest(bed.hosts, bed.home.cache, await bed.newFolder())
  const ipv6 = (letter: string) => `fd00:1::${letter}`
  for (const letter of 'abc')
    await atEachBoot(
      host(letter),
      `echo 0 >/proc/sys/net/ipv6/conf/all/disable_ipv6; ip address replace ${ipv6(letter)}/64 dev eth0 nodad`,
    )
  const kubeconfig = await kubeadmCluster(bed.hosts, {
    versions: oldest,
    endpoint: host('a').address,
    masters: 2,
    edit(document, { name, address }) {
      if (document.networking)
        document.networking = {
          podSubnet: '10.244.0.0/16,fd00:2::/56',
          serviceSubnet: '10.96.0.0/12,fd00:3::/112',
        }
      const kubeletExtraArgs = [{ name: 'node-ip', value: `${address},${ipv6(name.slice(-1))}` }]
      if (document.nodeRegistration)
        document.nodeRegistration = { ...document.nodeRegistration, kubeletExtraArgs }
    },
  })
  old = targetIn(kubeconfig)
})

test('two masters become three, and the last worker still runs pods', async () => {
  expect(await run(bed.adoption('b'))).toMatch(/host-a +\S+ +master/)
  const writer = await startWriter(old)

  await run(convertTo('abc'))

  expectNoOutage(await writer.stop())
  await kubectl(host('a'), 'run', 'web', '--image=registry.k8s.io/pause:3.10.2')
  await kubectl(host('a'), 'wait', 'pod/web', '--for=condition=Ready', '--timeout=90s')
  expect(JSON.parse(await run(['etcd', 'status', 'shop', '--output=json']))).toHaveLength(3)
  await run(['etcd', 'defrag', 'shop'])
})

test('a backup of etcd 3.5 is restored', async () => {
  await write('early')
  const [{ id, etcdVersion }] = JSON.parse(await run(['etcd', 'backup', 'now', 'shop', '--output=json']))
  await write('late')

  await run(['etcd', 'restore', id, '--name=shop', '--yes'])

  expect(etcdVersion).toMatch(/^3\.5\./)
  expect([await statusOf('early'), await statusOf('late')]).toEqual([200, 404])
})

test('every host restarts, and the cluster runs on without Holdfast', async () => {
  await run(['release', 'shop'])
  await Promise.all(bed.hosts.map((one) => restartHost(bed.home, one)))

  await expectReporting(old)
  for (const one of bed.hosts) await sh(one, '[ ! -e /opt/holdfast ]; ! systemctl is-active holdfast-agent')
})
