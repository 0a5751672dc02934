import { setTimeout as sleep } from 'node:timers/promises'
import { beforeAll, expect, test } from 'vitest'
import { reportAnnotation } from '../../../src/kube/api/node-report.ts'
import { etcdClient } from '../../../src/kube/etcd/client.ts'
import { openGateway } from '../../../src/kube/etcd/gateway.ts'
import { atEachBoot, kubectl, sh } from '../../e2e/support/administrator.ts'
import {
  call,
  ensure,
  get,
  isReady,
  type KubeList,
  nodes,
  type Pod,
  type Target,
  targetIn,
} from '../../e2e/support/client.ts'
import { convertTo, expectReporting, hostBed, watchForOutage } from '../../e2e/support/host-bed.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { restartHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'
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

const probed = '/apis/apps/v1/namespaces/default/daemonsets'
const readyPods = async () =>
  (await get<KubeList<Pod>>(old, '/api/v1/namespaces/default/pods?labelSelector=app%3Dprobed')).items.filter(
    isReady,
  ).length

async function startProbedPods(): Promise<void> {
  const labels = { app: 'probed' }
  const container = {
    name: 'one',
    image: `registry.k8s.io/etcd:${oldest.etcdVersion}-0`,
    command: ['etcd', '--data-dir=/tmp/data'],
    // If one success were enough, a restart could take the pod out too briefly to be seen.
    readinessProbe: { exec: { command: ['etcdctl', 'version'] }, timeoutSeconds: 10, successThreshold: 2 },
  }
  const spec = { tolerations: [{ operator: 'Exists' }], containers: [container] }
  await ensure(old, probed, {
    metadata: { name: 'probed' },
    spec: { selector: { matchLabels: labels }, template: { metadata: { labels }, spec } },
  })
  await eventually('its pods are ready', 90_000, async () => expect(await readyPods()).toBe(3))
}

/** For every member. */
async function etcdConnections() {
  const read = (file: string) => host('a').host.readFile(`/etc/kubernetes/pki/${file}`)
  const [ca, cert, key] = await Promise.all(
    ['etcd/ca.crt', 'apiserver-etcd-client.crt', 'apiserver-etcd-client.key'].map(read),
  )
  return bed.hosts.map(({ address }) => ({
    endpoints: [`https://${address}:2379`],
    ca,
    cert,
    key,
    timeoutMs: 20_000,
  }))
}

/** As etcd does when a member reaches its quota. */
async function raiseAlarm(): Promise<void> {
  const gateway = openGateway((await etcdConnections())[0])
  const { header } = await gateway.call('/v3/maintenance/status')
  await gateway.call('/v3/maintenance/alarm', {
    action: 'ACTIVATE',
    alarm: 'NOSPACE',
    memberID: header.member_id,
  })
  gateway.close()
  expect((await call(old, 'POST', configMaps, { metadata: { name: 'refused' } })).status).toBe(500)
}

test('two masters become three, a Service never loses two nodes at once, and the last worker still runs pods', async () => {
  await startProbedPods()
  expect(await run(bed.adoption('b'))).toMatch(/host-a +\S+ +master/)
  const expectNoOutage = await watchForOutage(old)

  let isConverted = false
  const converting = run(convertTo('abc')).finally(() => {
    isConverted = true
  })
  const counts = new Set<number>()
  for (; !isConverted; await sleep(250)) counts.add(await readyPods())
  await converting

  // Each restart of this kubelet takes its pod out for a while.
  expect([...counts].sort()).toEqual([2, 3])
  await expectNoOutage()
  await kubectl(host('a'), 'run', 'web', '--image=registry.k8s.io/pause:3.10.2')
  await kubectl(host('a'), 'wait', 'pod/web', '--for=condition=Ready', '--timeout=90s')
  expect(JSON.parse(await run(['etcd', 'status', 'shop', '--output=json']))).toHaveLength(3)
})

test('`etcd defrag` clears the alarm', async () => {
  await raiseAlarm()

  await run(['etcd', 'defrag', 'shop'])

  await write('defragmented')
})

test('agents defragment etcd and restart an apiserver that hangs, which `validate` reports', async () => {
  const members = (await etcdConnections()).map(etcdClient)
  const apiserver = () => sh(host('c'), 'pgrep -x kube-apiserver')
  const hung = await apiserver()
  await sh(host('c'), `kill -STOP ${hung}`)
  for (let count = 0; count < 90; count++) await members[0].put('/junk', 'x'.repeat(2 ** 20))
  const full = await members[0].status()

  await members[0].compact(full.revision, { physical: true })

  expect(full.dbSizeBytes).toBeGreaterThan(80e6)
  expect((await bed.start(['validate', 'cluster', 'shop', '--quick'])).said).toContain(
    'host-c: its apiserver is not ready',
  )
  await eventually(
    'all members are small',
    240_000,
    async () => {
      for (const member of members) expect((await member.status()).dbSizeBytes).toBeLessThan(30e6)
    },
    2_000,
  )
  await eventually(
    'there is a new apiserver',
    300_000,
    async () => expect(await apiserver()).not.toBe(hung),
    2_000,
  )
  await run(['validate', 'cluster', 'shop', '--quick', '--wait=2m'])
  for (const member of members) member.close()
})

test('a backup of a full etcd 3.5 is restored, but not while a disk is too full', async () => {
  await write('early')
  await raiseAlarm()
  const [{ id, etcdVersion }] = JSON.parse(await run(['backup', 'create', 'shop', '--output=json']))
  await run(['etcd', 'defrag', 'shop'])
  await write('late')
  const restore = ['etcd', 'restore', id, '--name=shop', '--yes']
  await sh(host('c'), 'mount -t tmpfs -o size=100m tmpfs /var/lib/holdfast')
  const refused = await bed.start([...restore, '--no-backup'])
  await sh(host('c'), 'umount --lazy /var/lib/holdfast')
  expect(refused.said).toMatch(/host-c: \S+ needs \d+ MB more disk space/)
  expect(await statusOf('late')).toBe(200)

  await run(restore)

  await write('writable')
  expect(etcdVersion).toMatch(/^3\.5\./)
  expect([await statusOf('early'), await statusOf('late')]).toEqual([200, 404])
})

test('every host restarts, and the cluster runs on without Holdfast', async () => {
  await run(['host', 'release', 'shop', '--yes'])
  expect(JSON.stringify(await nodes(old))).not.toContain(reportAnnotation)
  await Promise.all(bed.hosts.map((one) => restartHost(bed.home, one)))

  await expectReporting(old)
  for (const one of bed.hosts) {
    await sh(one, '! systemctl is-active holdfast-agent')
    // The nodes still need their load balancers.
    expect(await sh(one, 'ls -A /opt/holdfast')).toBe('balancer\n')
  }
})
