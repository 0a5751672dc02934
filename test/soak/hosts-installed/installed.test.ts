import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { deflateRawSync, inflateRawSync } from 'node:zlib'
import { beforeAll, expect, test } from 'vitest'
import { kubernetes } from '../../../src/base/constants.ts'
import { kubectl, sh } from '../../e2e/support/administrator.ts'
import { ensure, get, isReady, remove, type Target, targetIn } from '../../e2e/support/client.ts'
import { expectReporting, hostBed } from '../../e2e/support/host-bed.ts'
import { makeOlder, olderVersion } from '../../e2e/support/older-version.ts'
import { eventually } from '../../e2e/support/wait.ts'

/** A master and a worker that Holdfast created, whose objects an administrator edits and deletes. */
const bed = hostBed('ab')
const { start, run, host } = bed
const system = (...words: string[]) => kubectl(host('a'), '--namespace=kube-system', ...words)
const read = async (object: string) => JSON.parse(await system('get', object, '--output=json'))
const master = 'node-role.kubernetes.io/control-plane'
let target: Target

beforeAll(async () => {
  const hosts = bed.hosts.map(({ name, ssh }, at) => ({ name, role: at === 0 ? 'master' : 'node', ...ssh }))
  const spec = { hosts, addons: { storage: false, metricsServer: false } }
  const file = await bed.declare(spec)
  await run(['create', '-f', file, '--accept-new-host-keys'])
  await run(['update', 'cluster', 'farm', '--yes'])
  await run(['validate', 'cluster', 'farm', '--quick', '--wait=2m'])
  target = {
    ...targetIn(await host('a').host.readFile('/etc/kubernetes/admin.conf')),
    server: `https://${host('a').address}:6443`,
  }
})

test('deleted objects of CoreDNS and kube-proxy return as they were installed', async () => {
  const objects = [
    'deployment/coredns',
    'service/kube-dns',
    'configmap/kube-proxy',
    'serviceaccount/kube-proxy',
  ]
  const before = await Promise.all(objects.map(read))

  await system('delete', ...objects)

  const after = await eventually('they are back', 60_000, () => Promise.all(objects.map(read)))
  expect(after[1].spec.clusterIP).toBe(before[1].spec.clusterIP)
  expect(after[2].data).toEqual(before[2].data)
  for (const workload of ['deployment/coredns', 'daemonset/kube-proxy'])
    await system('rollout', 'status', workload, '--timeout=100s')
})

test('a deleted cluster-admin role returns without a restart of the apiserver', async () => {
  const apiserver = await sh(host('a'), 'pgrep -x kube-apiserver')
  const { rules } = await read('clusterrole/cluster-admin')

  await system('delete', 'clusterrole/cluster-admin', '--wait=false')

  const role = await eventually('it is back', 60_000, () => read('clusterrole/cluster-admin'))
  expect(role.rules).toEqual(rules)
  expect(await sh(host('a'), 'pgrep -x kube-apiserver')).toBe(apiserver)
})

test("a master's kubelet gets a new certificate for a lost one, but not while it is stopped", async () => {
  const file = '/var/lib/kubelet/pki/kubelet-client-current.pem'
  await sh(
    host('a'),
    'systemctl stop kubelet; rm /var/lib/kubelet/pki/kubelet-client-*; sleep 12; test ! -e "$1"',
    file,
  )

  await sh(host('a'), 'systemctl start kubelet')

  await eventually('it has one that it can rotate', 60_000, () => sh(host('a'), 'test -L "$1"', file))
  await expectReporting(target)
})

test('validate reports the webhook that keeps a deleted Node away; then both Nodes return with their roles', async () => {
  await system('taint', 'node', 'host-b', 'team=shop:PreferNoSchedule')
  await system('label', 'node', 'host-b', 'example.com/rack=7', 'node-role.kubernetes.io/worker=')
  const webhooks = '/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations'
  const webhook = {
    ...{ name: 'nodes.example.com', admissionReviewVersions: ['v1'], sideEffects: 'None' },
    rules: [{ apiGroups: [''], apiVersions: ['v1'], operations: ['CREATE'], resources: ['nodes'] }],
    clientConfig: { url: 'https://127.0.0.1:9/' },
  }
  await ensure(target, webhooks, { metadata: { name: 'nodes' }, webhooks: [webhook] })
  expect(await run(['validate', 'cluster', 'farm', '--quick', '--wait=2m'])).toMatch(
    /No webhook.*nothing is blocked/,
  )
  // The agents read their Nodes every five seconds.
  await sh(host('a'), 'sleep 6')
  const etcd = await sh(host('a'), 'pgrep -x etcd')

  await system('delete', 'node', 'host-b')
  const { code, said } = await start(['validate', 'cluster', 'farm', '--quick'])
  await remove(target, `${webhooks}/nodes`)
  await system('delete', 'node', 'host-a')

  expect([code, said]).toEqual([
    3,
    expect.stringMatching(/webhook "nodes.example.com" blocks the registration of host-b/),
  ])
  const [a, b] = await eventually('both are ready', 90_000, async () => {
    const both = await Promise.all(['a', 'b'].map((letter) => get(target, `/api/v1/nodes/host-${letter}`)))
    expect(both.map(isReady)).toEqual([true, true])
    return both
  })
  expect(a.metadata.labels).toHaveProperty([master])
  expect(a.spec.taints).toContainEqual({ key: master, effect: 'NoSchedule' })
  expect(b.metadata.labels).toMatchObject({ 'example.com/rack': '7', 'kubernetes.io/hostname': 'host-b' })
  expect(b.spec.taints).toContainEqual({ key: 'team', value: 'shop', effect: 'PreferNoSchedule' })
  await sh(host('a'), 'sleep 15')
  await run(['validate', 'cluster', 'farm', '--quick', '--wait=2m'])
  expect(await sh(host('a'), 'pgrep -x etcd')).toBe(etcd)
})

test('an upgrade changes the image of kube-proxy, and keeps edits', async () => {
  const [image, older] = [kubernetes.defaultVersion, olderVersion].map(
    (one) => `registry.k8s.io/kube-proxy:v${one}`,
  )
  for (const one of bed.hosts) await sh(one, 'ctr --namespace=k8s.io images tag "$1" "$2"', image, older)
  const key = 'holdfast.dev/last-manifest'
  const installed = inflateRawSync(
    Buffer.from((await read('daemonset/kube-proxy')).metadata.annotations[key], 'base64'),
  )
  const patch = {
    metadata: {
      annotations: { [key]: deflateRawSync(String(installed).replace(image, older)).toString('base64') },
    },
    spec: { template: { spec: { containers: [{ name: 'kube-proxy', image: older }] } } },
  }
  await system(
    'patch',
    'daemonset/kube-proxy',
    '--field-manager=holdfast',
    `--patch=${JSON.stringify(patch)}`,
  )
  for (const workload of ['daemonset/kube-proxy', 'deployment/coredns'])
    await system('set', 'resources', workload, '--requests=cpu=7m')
  const { data } = await read('configmap/kube-proxy')
  await makeOlder(bed.hosts)
  await eventually('both nodes are older', 60_000, async () =>
    expect((await system('get', 'nodes')).split(`v${olderVersion}`)).toHaveLength(3),
  )

  expect(await run(['upgrade', 'cluster', 'farm', '--yes'])).not.toContain(
    'keeps the image that you have set',
  )

  const containerOf = async (workload: string) => (await read(workload)).spec.template.spec.containers[0]
  const resources = { requests: { cpu: '7m' } }
  expect(await containerOf('daemonset/kube-proxy')).toMatchObject({ image, resources })
  expect(await containerOf('deployment/coredns')).toMatchObject({ resources })
  expect((await read('configmap/kube-proxy')).data).toEqual(data)
})

test('kube-proxy stays away once its key is removed from the record', async () => {
  await system('patch', 'configmap/holdfast-installed', '--patch={"data": {"kube-proxy": null}}')
  await sh(host('a'), 'sleep 15')

  await system('delete', 'daemonset/kube-proxy', 'deployment/coredns')

  await eventually('CoreDNS is back', 60_000, () => read('deployment/coredns'))
  expect(await system('get', 'daemonsets', '--output=name')).not.toContain('kube-proxy')
})

test('the recycle bin is turned off and on, and a release restores the policies without deleting data', async () => {
  const declare = async (recycleBin: object): Promise<string> => {
    const [{ cluster }] = JSON.parse(await run(['get', 'cluster', 'farm', '-o', 'json']))
    const file = join(bed.computer, 'bin.yaml')
    await writeFile(file, JSON.stringify({ ...cluster, spec: { ...cluster.spec, recycleBin } }))
    const plan = await run(['replace', '-f', file])
    await run(['update', 'cluster', 'farm', '--yes'])
    return plan
  }
  const becomes = (name: string, state: string) =>
    eventually(`${name} is ${state}`, 90_000, async () => {
      const { spec, status } = await read(`pv/${name}`)
      expect(`${status.phase} ${spec.persistentVolumeReclaimPolicy}`).toBe(state)
    })
  const [common, size] = [{ accessModes: ['ReadWriteOnce'], storageClassName: '' }, { storage: '1Gi' }]
  for (const name of ['used', 'deleted']) {
    await ensure(target, '/api/v1/persistentvolumes', {
      metadata: { name },
      spec: {
        ...common,
        capacity: size,
        csi: { driver: 'disks.example.com', volumeHandle: name },
        persistentVolumeReclaimPolicy: 'Delete',
      },
    })
    await ensure(target, '/api/v1/namespaces/kube-system/persistentvolumeclaims', {
      metadata: { name },
      spec: { ...common, volumeName: name, resources: { requests: size } },
    })
    await becomes(name, 'Bound Retain')
  }
  await system('delete', 'pvc/deleted')
  await becomes('deleted', 'Released Retain')

  await declare({ enabled: false })
  await becomes('used', 'Bound Delete')
  expect(await declare({ retention: '96h' })).toContain('96h')
  await becomes('used', 'Bound Retain')
  expect(await run(['recycle-bin', 'list', 'farm'])).toContain('kube-system/deleted')
  expect(await run(['host', 'release', 'farm', '--dry-run'])).toContain('kube-system/deleted')
  await run(['host', 'release', 'farm', '--yes'])

  await becomes('used', 'Bound Delete')
  await becomes('deleted', 'Released Retain')
})
