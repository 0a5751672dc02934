import { expect, test } from 'vitest'
import { osdLabels, replicated } from '../../core/ceph/rook.ts'
import { claim, image, inspect, node, type Objects, object, pods, volume } from './managed-cluster.ts'

const shared = (spec: object) => volume({ accessModes: ['ReadWriteMany'], ...spec })
const labelled = (name: string, on: string, labels: object, kind?: string) =>
  pods(name, on, {}, kind, { labels: { 'pod-template-hash': 'x', ...labels } })
/** Rook runs a Deployment for each. */
const ceph = (daemon: string, on: string) =>
  on.split(' ').flatMap((one, index) => labelled(`${daemon}-${index}`, one, { app: `rook-ceph-${daemon}` }))

/** The nodes whose loss stops it, with the outlook for each. */
async function stoppedBy(name: string, objects: Objects) {
  const { atRisk } = (await inspect(objects)).applications
  const outages = atRisk.find((one) => one.name === `shop/${name}`)?.outages ?? []
  return outages.filter(({ loss }) => loss === 'node').map((one) => `${one.name}: ${one.outlook}`)
}

const nfsServer = [
  ...pods('files', 'a1'),
  object('Service', 'files', { selector: { app: 'files' }, clusterIP: '10.96.0.5' }),
]
const cephVolume = shared({
  csi: { driver: 'shop.cephfs.csi.ceph.com', volumeAttributes: { clusterID: 'shop' } },
})

test.each<[string, Objects]>([
  ['NFS server', [nfsServer, shared({ nfs: { server: '10.96.0.5' } })]],
  [
    'NFS server',
    [
      nfsServer,
      shared({ csi: { driver: 'nfs', volumeAttributes: { server: 'files.shop.svc.cluster.local' } } }),
    ],
  ],
  ['Ceph cluster', [ceph('mon', 'a1 a1 b1'), cephVolume]],
  [
    'Longhorn share manager',
    [
      pods('pv-1', 'a1', {}, 'ShareManager'),
      shared({ csi: { driver: 'driver.longhorn.io', volumeHandle: 'pv-1' } }),
    ],
  ],
])('replicas on other nodes stop with their %s', async (title, objects) => {
  expect(await stoppedBy('web', [pods('web', 'a2 b1', claim), ...objects])).toEqual([
    `a1: whether it comes back is unknown: its ${title} stops too`,
  ])
})

test('they do not while most of the monitors remain', async () => {
  expect(await stoppedBy('web', [pods('web', 'a2 b1', claim), ceph('mon', 'a1 a2 b1'), cephVolume])).toEqual(
    [],
  )
})

test("a pod that cannot move keeps that outlook if its NFS server's pod stops with it", async () => {
  const objects = [pods('web', 'a1', claim, ''), nfsServer, shared({ nfs: { server: '10.96.0.5' } })]

  expect(await stoppedBy('web', objects)).toEqual([expect.stringContaining('never returns')])
})

test.each([
  ['a1', [expect.stringMatching(/^a1: .*CloudNativePG's operator/)]],
  ['a2', []],
  ['a1 b1', []],
])('CloudNativePG with its primary on a1 and its operator on %s', async (on, expected) => {
  const instances = (role: string, where: string) =>
    labelled('db', where, { 'cnpg.io/cluster': 'db', 'cnpg.io/instanceRole': role }, 'Cluster')
  const operator = labelled('operator', on, { 'app.kubernetes.io/name': 'cloudnative-pg' })

  expect(
    await stoppedBy('db', [instances('primary', 'a1'), instances('replica', 'a2 b1'), operator]),
  ).toEqual(expected)
})

test("Strimzi's controllers need a majority across their pools, and its budget does not count", async () => {
  const labels = { 'strimzi.io/cluster': 'k', 'strimzi.io/controller-role': 'true' }
  const budget = object('PodDisruptionBudget', 'k', { minAvailable: 3, selector: { matchLabels: labels } })
  const pools = (on: string) =>
    on.split(' ').flatMap((one, index) => labelled(`pool-${index}`, one, labels, 'StrimziPodSet'))

  expect(await stoppedBy('k-controllers', [pools('a1 a2 b1'), budget])).toEqual([])
  expect(await stoppedBy('k-controllers', [pools('a1 a1 b1')])).toEqual([expect.stringMatching(/^a1: /)])
})

test("MongoDB's arbiter votes, and its routers need no majority", async () => {
  const mongo = (name: string, on: string) => [
    object('StatefulSet', name, { replicas: on.split(' ').length }),
    ...pods(name, on, image('bitnami/mongodb:8.0'), 'StatefulSet'),
  ]

  expect(await stoppedBy('db', [mongo('db', 'a1 a2')])).toHaveLength(2)
  expect(await stoppedBy('db', [mongo('db', 'a1 a2'), mongo('db-arbiter', 'b1')])).toEqual([])
  expect(await stoppedBy('db-mongos', [mongo('db-mongos', 'a1 a1 b1')])).toEqual([])
})

test('the OSDs of one host count once, and several hosts in a zone get a note', async () => {
  const more = ['b2', 'c1', 'c2'].map((name) => node(name))

  expect(await stoppedBy('rook-ceph-osd', [ceph('osd', 'a1 a1 a2 b1')])).toEqual([])
  expect((await inspect([more, ceph('osd', 'a1 a2 b1 b2 c1 c2')])).applications.notes).toEqual([
    'shop/rook-ceph-osd loses 2 of 6 hosts with zone a, and stops unless its pools span zones',
  ])
})

const osds = (on: string) =>
  on.split(' ').flatMap((host, index) => labelled(`osd-${index}`, host, osdLabels(host)))
const pool = (spec: object) => object('CephBlockPool', 'data', spec)

test.each([
  ['three replicas on three hosts', 'a1 b1 c1', pool(replicated(3)), []],
  ['one replica', 'a1 b1 c1', pool(replicated(1)), ['a1', 'b1', 'c1', 'a', 'b', 'c']],
  ['two replicas on two hosts', 'a1 b1', pool(replicated(2)), []],
  ['replicas on any OSDs', 'a1 a1 b1 c1', pool(replicated(3, 'osd')), ['a1', 'a']],
  ['two hosts in one zone', 'a1 a2 b1 c1 c2', pool(replicated(3)), ['a', 'c']],
  ['a replica in each zone', 'a1 a2 b1 c1', pool(replicated(3, 'zone')), []],
  [
    "a file system's data pool",
    'a1 b1 c1',
    object('CephFilesystem', 'files', { metadataPool: replicated(3), dataPools: [replicated(1)] }),
    ['a1', 'b1', 'c1', 'a', 'b', 'c'],
  ],
])('the OSDs are judged by their pools: %s', async (_, on, ofRook, stopping) => {
  const { atRisk, notes } = (await inspect([node('c1'), node('c2'), osds(on), ofRook])).applications

  const { outages = [] } = atRisk.find(({ name }) => name === 'shop/rook-ceph-osd') ?? {}
  expect(outages.map(({ name }) => name).sort()).toEqual(stopping.sort())
  expect(notes).toBeUndefined()
})

test('a pool with more replicas than failure domains gets a note', async () => {
  const { notes } = (await inspect([osds('a1 a2 b1'), pool(replicated(3, 'zone'))])).applications

  expect(notes).toEqual([expect.stringMatching(/CephBlockPool shop\/data .* 3 .* 2/)])
})

// The labels, selectors and volumes below are those of a running Rook 1.20.6.
const daemonLabels = (type: string, id: string) => ({
  app: `rook-ceph-${type}`,
  ceph_daemon_id: id,
  [type]: id,
})
const daemon = (type: string, id: string, on: string, labels = {}, spec = {}) => {
  const [name, matchLabels] = [`rook-ceph-${type}-${id}`, daemonLabels(type, id)]
  return [
    object('Deployment', name, { replicas: 1, selector: { matchLabels } }),
    ...pods(name, on, spec, 'ReplicaSet', {
      labels: { 'pod-template-hash': 'x', ...matchLabels, ...labels },
    }),
  ]
}
const unready = (objects: ReturnType<typeof daemon>) => objects.map((one) => ({ ...one, status: {} }))
const risksOf = async (objects: Objects) =>
  (await inspect(objects)).applications.atRisk.map(({ name, down, outages }) => [
    name,
    down ? 'down' : outages.flatMap(({ loss, name }) => (loss === 'node' ? name : [])).sort(),
  ])

test('a standby manager takes over, and a manager has no files to lose', async () => {
  const logs = { volumes: [{ name: 'rook-ceph-log', hostPath: { path: '/var/lib/rook/rook-ceph/log' } }] }
  const manager = (id: string, on: string) => daemon('mgr', id, on, {}, logs)

  expect(await risksOf([manager('a', 'a1'), manager('b', 'b1')])).toEqual([])
  expect(await stoppedBy('rook-ceph-mgr', [manager('a', 'a1')])).toEqual([
    expect.not.stringContaining('hostPath'),
  ])
})

test.each<[string, Objects]>([
  ['is unready', []],
  ['has a second pod', [unready(daemon('mon', 'c', ''))]],
  ['is being replaced', [unready(daemon('mon', 'd', '', { mon_canary: 'true' }))]],
])('two of three monitors have a quorum while the third %s', async (_, more) => {
  const monitors = [daemon('mon', 'a', 'a1'), daemon('mon', 'b', 'b1'), unready(daemon('mon', 'c', 'c1'))]

  expect(
    await risksOf([node('c1', 'Unknown'), ...monitors, ...more, pods('web', 'a2 b1', claim), cephVolume]),
  ).toEqual([
    ['shop/web', ['a1', 'b1']],
    ['shop/rook-ceph-mon', ['a1', 'b1']],
  ])
})

test("Rook's budgets for single failure domains are neither an outage nor a problem", async () => {
  const blocking = object(
    'PodDisruptionBudget',
    'rook-ceph-osd-host-a1',
    { maxUnavailable: 0, selector: { matchLabels: { 'topology-location-host': 'a1' } } },
    {},
    { expectedPods: 1, currentHealthy: 1, desiredHealthy: 1, disruptionsAllowed: 0 },
  )

  const report = await inspect([node('c1'), osds('a1 b1 c1'), pool(replicated(3)), blocking])

  expect(report.applications.atRisk).toEqual([])
  expect(JSON.stringify(report)).not.toContain('rook-ceph-osd-host-a1')
})
