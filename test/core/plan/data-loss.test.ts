import { describe, expect, test } from 'vitest'
import { volumeFor } from '../../../src/agent/addons/storage/volumes.ts'
import { dataLoss, describeLoss, preventsRepair } from '../../../src/core/plan/data-loss.ts'
import { KubeApiError } from '../../../src/kube/api/api.ts'
import { kubeApiError } from '../../../src/kube/api/api-transport.ts'
import { readNodeData } from '../../../src/kube/api/node-data.ts'
import { cephCluster, osdLabels, replicated } from '../ceph/rook.ts'

const hostname = 'kubernetes.io/hostname'
const nodes = [
  {
    metadata: {
      name: 'a',
      labels: {
        [hostname]: 'host-a',
        disk: 'ssd',
        'kubernetes.io/os': 'linux',
        zone: '1',
        'topology.ebs.csi.aws.com/zone': 'x',
      },
    },
  },
  { metadata: { name: 'b', labels: { [hostname]: 'b', 'kubernetes.io/os': 'linux', zone: '1' } } },
]

/** The losses of the nodes a, b and c. The last has no Node. */
async function lostWith(lists: Record<string, object[] | KubeApiError>): Promise<string[]> {
  const each = async (path, onObject) => {
    const none =
      'persistentvolumes persistentvolumeclaims pods deployments statefulsets cronjobs ceph-mon ceph-osd'
    const all = { nodes, ...Object.fromEntries(none.split(' ').map((list) => [list, []])), ...lists }
    const list = Object.entries(all).find(([end]) => path.endsWith(end))?.[1] ?? kubeApiError(404, '', path)
    if (list instanceof KubeApiError) throw list
    list.forEach(onObject)
    return ''
  }
  const data = await readNodeData({ each }, ['a', 'b', 'c'])
  return ['a', 'b', 'c'].map((id) => describeLoss(dataLoss({ machine: { id }, group: {}, data })))
}

const claimRef = { namespace: 'shop', name: 'db' }
const on = (key: string, value: string, field = 'matchExpressions') => ({
  nodeAffinity: {
    required: { nodeSelectorTerms: [{ [field]: [{ key, operator: 'In', values: [value] }] }] },
  },
})
const local = 'the local volume of PVC shop/db'
const podWith = (volume: object, { owner = 'ReplicaSet', readOnly = false, namespace = 'shop' } = {}) => ({
  metadata: { namespace, name: 'web', ownerReferences: [{ kind: owner }] },
  spec: {
    nodeName: 'b',
    volumes: [{ name: 'v', ...volume }],
    containers: [{ volumeMounts: [{ name: 'v', readOnly }] }],
  },
})

describe('a machine', () => {
  test.each([
    ['local, by host name', { local: {}, ...on(hostname, 'host-a') }, [local, '', '']],
    ['local, by another label', { local: {}, ...on('disk', 'ssd') }, [local, '', '']],
    ['local, by a field', { local: {}, ...on('metadata.name', 'b', 'matchFields') }, ['', local, '']],
    ['hostPath, on a machine without a Node', { hostPath: {}, ...on(hostname, 'c') }, ['', '', local]],
    ['a driver for local disks', { csi: {}, ...on('topology.topolvm.io/node', 'a') }, [local, '', '']],
    ['a disk of a zone', { csi: {}, ...on('zone', '1') }, ['', '', '']],
    ['a driver that has its own label for a node', { csi: {}, ...on('disk', 'ssd') }, [local, '', '']],
    [
      'a disk of a zone with one node',
      { csi: {}, ...on('topology.ebs.csi.aws.com/zone', 'x') },
      ['', '', ''],
    ],
    ['never claimed', { local: {}, ...on(hostname, 'b'), claimRef: undefined }, ['', '', '']],
  ])('a volume: %s', async (_, spec, lost) => {
    expect(await lostWith({ persistentvolumes: [{ spec: { claimRef, ...spec } }] })).toEqual(lost)
  })

  test('a released volume counts only if it is retained', async () => {
    const released = (persistentVolumeReclaimPolicy: string, node: string) => ({
      spec: { claimRef, local: {}, persistentVolumeReclaimPolicy, ...on(hostname, node) },
      status: { phase: 'Released' },
    })

    const persistentvolumes = [released('Retain', 'b'), released('Delete', 'c')]
    expect(await lostWith({ persistentvolumes })).toEqual(['', local, ''])
  })

  test('a retained volume counts even if its claim reference was cleared', async () => {
    const spec = { local: {}, persistentVolumeReclaimPolicy: 'Retain', ...on(hostname, 'b') }
    const persistentvolumes = [{ metadata: { name: 'disk' }, spec, status: { phase: 'Available' } }]

    expect(await lostWith({ persistentvolumes })).toEqual(['', 'the volume disk', ''])
  })

  test('a hostPath volume that has neither affinity nor a pod may be anywhere', async () => {
    const persistentvolumes = [{ spec: { claimRef, hostPath: {} } }]

    for (const lost of await lostWith({ persistentvolumes })) expect(lost).toMatch(/shop\/db/)
  })

  test('an ephemeral volume is no loss after its pod was evicted either', async () => {
    const metadata = { namespace: 'shop', name: 'web-v' }
    const spec = {
      claimRef: metadata,
      local: {},
      persistentVolumeReclaimPolicy: 'Delete',
      ...on(hostname, 'b'),
    }
    const persistentvolumes = [{ spec, status: { phase: 'Bound' } }]
    const lostIf = async (...persistentvolumeclaims: object[]) =>
      (await lostWith({ persistentvolumes, persistentvolumeclaims }))[1]

    expect(await lostIf()).toBe('')
    expect(await lostIf({ metadata: { ...metadata, ownerReferences: [{ kind: 'Pod', name: 'web' }] } })).toBe(
      '',
    )
    expect(await lostIf({ metadata })).toContain('shop/web-v')
  })

  test('a PVC is deleted with the Node that owns it', async () => {
    const metadata = { ...claimRef, ownerReferences: [{ apiVersion: 'v1', kind: 'Node', name: 'b' }] }

    expect(await lostWith({ persistentvolumeclaims: [{ metadata }] })).toEqual(['', 'the PVC shop/db', ''])
  })

  test('a workload without pods has its directory on the node which it names', async () => {
    const { metadata, spec } = podWith({ hostPath: { path: '/srv/db' } })
    const template = { spec }
    const lost = ['', 'the hostPath directory /srv/db of shop/web', '']

    expect(await lostWith({ statefulsets: [{ metadata, spec: { replicas: 0, template } }] })).toEqual(lost)
    expect(
      await lostWith({ cronjobs: [{ metadata, spec: { jobTemplate: { spec: { template } } } }] }),
    ).toEqual(lost)
  })

  test("the storage add-on's volume counts only if one node has it", async () => {
    const claim = { metadata: { ...claimRef, uid: '1' } }

    expect(await lostWith({ persistentvolumes: [volumeFor(claim)] })).toEqual(['', '', ''])
    expect(await lostWith({ persistentvolumes: [volumeFor(claim, 'Delete', 'b')] })).toEqual(['', local, ''])
  })

  test('a hostPath volume without affinity is where its pod is', async () => {
    const pods = [podWith({ persistentVolumeClaim: { claimName: 'db' } })]

    const persistentvolumes = [{ spec: { claimRef, hostPath: {} } }]
    expect(await lostWith({ persistentvolumes, pods })).toEqual(['', local, ''])
  })

  test.each([
    ['/srv/db', {}, 'the hostPath directory /srv/db of shop/web'],
    ['/srv/db', { readOnly: true }, ''],
    ['/srv/db', { owner: 'DaemonSet' }, 'the per-node directory /srv/db of shop/web'],
    ['/srv/db', { owner: 'Node' }, 'the per-node directory /srv/db of shop/web'],
    ['/var/lib/etcd', { owner: 'Node', namespace: 'kube-system' }, ''],
    ['/usr/local/mysql', {}, 'the hostPath directory /usr/local/mysql of shop/web'],
    ['/var/lib/docker/volumes/db', {}, 'the hostPath directory /var/lib/docker/volumes/db of shop/web'],
    ['/usr/local/bin', {}, ''],
    ['/var/run/docker.sock', {}, ''],
  ])("a pod's hostPath %s %j", async (path, how, lost) => {
    expect((await lostWith({ pods: [podWith({ hostPath: { path } }, how)] }))[1]).toBe(lost)
  })

  test.each([
    ['/var/log', false],
    ['/var/lib/kubelet/plugins', false],
    ['/etc/cni/net.d', false],
    ['/etc/localtime', true],
    ['/var/log/db', true],
  ])('a DaemonSet that also mounts %s has data: %s', async (path, hasData) => {
    const pod = podWith({ hostPath: { path: '/var/lib/own' } }, { owner: 'DaemonSet' })
    pod.spec.volumes.push({ name: 'other', hostPath: { path } })

    expect((await lostWith({ pods: [pod] }))[1] !== '').toBe(hasData)
  })

  test("a DaemonSet's directory does not keep every broken machine in place", () => {
    const { spec } = podWith({ hostPath: { path: '/srv/db' } })
    const pods = [{ name: 'shop/web', node: 'b', owners: ['DaemonSet'], claims: [], spec }]

    const lost = dataLoss({ machine: { id: 'b' }, group: {}, data: { volumes: [], daemons: [], pods } })

    expect(lost.map(preventsRepair)).toEqual([false])
  })

  test('a pod that waits for the node which it names has its directory there', async () => {
    const { metadata, spec } = podWith({ hostPath: { path: '/srv/db' } })
    const waiting = (choice: object) => ({ metadata, spec: { ...spec, nodeName: undefined, ...choice } })
    const { required } = on(hostname, 'c').nodeAffinity
    const affinity = { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: required } }
    const lost = 'the hostPath directory /srv/db of shop/web'

    const selected = waiting({ nodeSelector: { [hostname]: 'host-a' } })
    expect(await lostWith({ pods: [selected] })).toEqual([lost, '', ''])
    expect(await lostWith({ pods: [waiting({ affinity })] })).toEqual(['', '', lost])
    expect(await lostWith({ pods: [waiting({})] })).toEqual(['', '', ''])
  })

  test("a pod's ephemeral volume is no loss, even on a local disk", async () => {
    const metadata = { namespace: 'shop', name: 'web-v' }
    const persistentvolumes = [
      { spec: { claimRef: metadata, csi: {}, ...on(hostname, 'b') }, status: { phase: 'Bound' } },
    ]
    const stored = { persistentvolumes, persistentvolumeclaims: [{ metadata }] }

    expect(await lostWith({ ...stored, pods: [podWith({ ephemeral: {} })] })).toEqual(['', '', ''])
    expect((await lostWith({ ...stored, pods: [podWith({ emptyDir: {} })] }))[1]).toContain('web-v')
  })

  test("the Ceph daemons and Longhorn's replicas are where they are pinned", async () => {
    const daemon = (name: string, host?: string) => ({
      metadata: { name },
      spec: { template: { spec: { nodeSelector: host && { [hostname]: host } } } },
      status: { readyReplicas: 1 },
    })

    expect(
      await lostWith({
        'ceph-mon': [daemon('mon-a', 'host-a'), daemon('mon-on-a-claim'), daemon('mon-c', 'x')],
        'ceph-osd': [daemon('osd-0', 'b'), daemon('osd-1', 'b')],
        replicas: [{ metadata: { name: 'r-1' }, spec: { nodeID: 'c' } }],
      }),
    ).toEqual(['the Ceph monitor mon-a', 'the Ceph OSDs osd-0 and osd-1', 'the Longhorn replica r-1'])
  })

  test('a Ceph daemon is also found by a custom hostname label', async () => {
    const spec = { template: { spec: { nodeSelector: { disk: 'ssd' } } } }

    expect(await lostWith({ 'ceph-mon': [{ metadata: { name: 'mon-a' }, spec }] })).toEqual([
      'the Ceph monitor mon-a',
      '',
      '',
    ])
  })

  test("the logs of Rook's daemons under a custom dataDirHostPath are no data", async () => {
    const pod = podWith({ hostPath: { path: '/data/rook/rook-ceph/log' } })
    const labels = { app: 'rook-ceph-crashcollector', rook_cluster: 'rook-ceph' }

    expect(await lostWith({ pods: [{ ...pod, metadata: { ...pod.metadata, labels } }] })).toEqual([
      '',
      '',
      '',
    ])
  })

  const coded = (codingChunks: number, failureDomain: string) => ({
    failureDomain,
    erasureCoded: { dataChunks: 2, codingChunks },
  })
  test.each([
    ['three replicas on three hosts', replicated(3), [false, false, false]],
    ['one replica', replicated(1), [true, true, true]],
    ['two replicas on any two OSDs', replicated(2, 'osd'), [false, true, false]],
    ['a device class on one host', { ...replicated(3), deviceClass: 'hdd' }, [false, false, true]],
    ['a chunk on each host', coded(1, 'host'), [false, false, false]],
    ['two chunks on one host', coded(1, 'osd'), [false, true, false]],
  ])('a Ceph pool with %s', async (_, spec, isLost) => {
    const metadata = { namespace: 'rook-ceph', name: 'data' }
    const osds = ['host-a', 'b', 'b', 'c'].map((host, at) => ({
      metadata: { ...metadata, name: `osd-${at}`, labels: osdLabels(host, host === 'c' ? 'hdd' : 'ssd') },
      spec: { template: { spec: { nodeSelector: { [hostname]: host } } } },
      status: { readyReplicas: 1 },
    }))

    const lost = await lostWith({ 'ceph-osd': osds, cephblockpools: [{ metadata, spec }] })

    expect(lost.map((text) => text.includes('CephBlockPool rook-ceph/data'))).toEqual(isLost)
  })

  test.each([
    ['the only monitor', { b: 1 }, true],
    ['one of two', { b: 1, x: 1 }, true],
    ['one of three', { b: 1, x: 1, y: 1 }, false],
    ['the one of three that is down', { b: 0, x: 1, y: 1 }, false],
    ['one of three, while another is down', { b: 1, x: 0, y: 1 }, true],
    ['one of three, beside a canary', { b: 1, x: 1, y: 1, canary: 0 }, false],
  ])("Ceph's quorum without %s", async (_, ready, isLost) => {
    const daemon = (namespace: string, host: string, readyReplicas: number) => ({
      metadata: { namespace, name: host, labels: host === 'canary' ? { mon_canary: 'true' } : {} },
      spec: { template: { spec: { nodeSelector: { [hostname]: host } } } },
      status: { readyReplicas },
    })
    const own = Object.entries(ready).map(([host, count]) => daemon('rook-ceph', host, count))
    const others = ['x', 'y', 'z'].map((host) => daemon('other', host, 1))

    const lost = await lostWith({
      'ceph-mon': [...own, ...others],
      'ceph-osd': [daemon('rook-ceph', 'x', 1)],
    })

    expect(lost).toEqual([
      '',
      `the Ceph monitor b${isLost ? '; the quorum of the Ceph cluster in rook-ceph' : ''}`,
      '',
    ])
  })

  test.each([
    ['three replicas, one host down', replicated(3), ['x'], 'PG_DEGRADED', false],
    ['three replicas, two hosts down', replicated(3), ['x', 'y'], 'PG_AVAILABILITY', true],
    ['two replicas, one host down', replicated(2), ['x'], 'PG_DEGRADED', true],
    ['chunks, one host down', coded(1, 'host'), ['x'], 'PG_DEGRADED', true],
    ['two replicas, and no answer from Ceph', replicated(2), ['x'], 'error', true],
    ['two replicas that Ceph has rebuilt', replicated(2), ['x'], '', false],
  ])('an OSD that is down is no copy: %s', async (_, spec, down, codes, isLost) => {
    const metadata = { namespace: 'rook-ceph', name: 'data' }
    const osds = ['b', 'x', 'y'].map((host) => ({
      metadata: { ...metadata, name: `osd-${host}`, labels: osdLabels(host) },
      spec: { template: { spec: { nodeSelector: { [hostname]: host } } } },
      status: down.includes(host) ? {} : { readyReplicas: 1 },
    }))
    const cephclusters = [cephCluster(codes)]

    const lost = await lostWith({ 'ceph-osd': osds, cephblockpools: [{ metadata, spec }], cephclusters })

    expect(lost.map((text) => text.includes('CephBlockPool rook-ceph/data'))).toEqual([false, isLost, false])
  })

  test.each(['nodes', 'persistentvolumes', 'persistentvolumeclaims', 'pods', 'ceph-mon', 'replicas'])(
    'the loss is unknown if %s cannot be read',
    async (list) => {
      for (const lost of await lostWith({ [list]: kubeApiError(503, '', list) }))
        expect(lost).toMatch(/could not be checked/)
    },
  )

  test('raw disks are those it was created with, and a group can protect it', () => {
    const data = { volumes: [], pods: [], daemons: [] }
    const rawDisks = [{ sizeGib: 1 }]
    const kinds = (machine: object, group?: object) =>
      dataLoss({ machine: { id: 'a', ...machine }, group, data }).map(({ kind }) => kind)

    expect(kinds({ userData: { settings: { rawDisks } } })).toEqual(['raw-disks'])
    expect(kinds({ hasRawDisks: true }, {})).toEqual(['raw-disks'])
    expect(kinds({}, { rawDisks })).toEqual(['raw-disks'])
    expect(kinds({ userData: { settings: {} } }, { rawDisks })).toEqual([])
    expect(kinds({}, { repair: { replace: false } })).toEqual(['protected'])
  })
})

const object = (apiVersion: string, kind: string, spec: object = {}, name = 'db') => ({
  apiVersion,
  kind,
  metadata: { namespace: 'shop', name },
  spec,
})
const claim = object('v1', 'PersistentVolumeClaim')
const namespace = object('v1', 'Namespace')
const crd = object('apiextensions.k8s.io/v1', 'CustomResourceDefinition', { versions: [{ storage: true }] })
const set = (policy: object, replicas = 3) =>
  object('apps/v1', 'StatefulSet', {
    replicas,
    volumeClaimTemplates: [{}],
    persistentVolumeClaimRetentionPolicy: policy,
  })

describe('objects', () => {
  const kinds = (objects: object[], remaining: object[] = [], claims: object = []) =>
    dataLoss({ objects, remaining, claims }).map(({ kind }) => kind)

  test('holders of data count unless they remain', () => {
    const all = [claim, namespace, crd, object('ceph.rook.io/v1', 'CephBlockPool'), object('v1', 'Service')]

    expect(kinds(all)).toEqual(['claim', 'namespace', 'crd', 'ceph'])
    expect(kinds(all, all)).toEqual([])
    expect(kinds([claim], [object('v1', 'PersistentVolumeClaim', {}, 'renamed')])).toEqual(['claim'])
  })

  test('a StatefulSet counts only if its policy deletes the PVCs', () => {
    expect(kinds([set({})])).toEqual([])
    expect(kinds([set({ whenDeleted: 'Delete' })])).toEqual(['claims-of'])
    expect(kinds([set({})], [set({}, 1)])).toEqual([])
    expect(kinds([set({})], [set({ whenScaled: 'Delete' }, 1)])).toEqual(['claims-of'])
  })

  test('a StatefulSet loses the PVCs of the ordinals that it gives up', () => {
    const from = (start: number, replicas: number) => {
      const one = set({ whenScaled: 'Delete' }, replicas)
      return { ...one, spec: { ...one.spec, ordinals: { start } } }
    }

    expect(kinds([from(0, 3)], [from(1, 3)])).toEqual(['claims-of'])
    expect(kinds([from(1, 3)], [from(0, 3)])).toEqual(['claims-of'])
    expect(kinds([from(1, 3)], [from(0, 4)])).toEqual([])
    expect(kinds([from(0, 0)], [from(1, 3)])).toEqual([])
  })

  test('a live retention policy holds unless the manifest sets another', () => {
    expect(kinds([set({ whenScaled: 'Delete' })], [set({}, 1)])).toEqual(['claims-of'])
    expect(kinds([set({ whenScaled: 'Delete' })], [set({ whenScaled: 'Retain' }, 1)])).toEqual([])
  })

  test("an operator's resource that owns PVCs counts if it shrinks", () => {
    const database = (instances: number) => object('example.org/v1', 'Database', { pool: { instances } })
    const claims = [{ claim: 'shop/db-1', owners: [database(3)] }]

    expect(kinds([database(3)], [database(1)], claims)).toEqual(['claims-of'])
    expect(kinds([database(3)], [database(4)], claims)).toEqual([])
    expect(kinds([database(3)], [database(1)], [])).toEqual([])
    expect(kinds([database(3)], [database(1)], { unknown: 'no answer' })).toEqual(['unknown'])
  })

  test('a volume counts if its policy becomes Delete', () => {
    const volume = (persistentVolumeReclaimPolicy: string) =>
      object('v1', 'PersistentVolume', { persistentVolumeReclaimPolicy })

    expect(kinds([volume('Retain')], [volume('Delete')])).toEqual(['volume'])
    expect(kinds([volume('Delete')], [volume('Delete')])).toEqual([])
  })

  test('a rollout deletes the PVCs that its pods own', () => {
    const web = (image: string) => object('apps/v1', 'Deployment', { template: { image } })
    const claims = [{ claim: 'shop/db-1', owners: [object('v1', 'Pod'), web('1')] }]

    expect(kinds([web('1')], [web('2')], claims)).toEqual(['claim'])
    expect(kinds([web('1')], [web('1')], claims)).toEqual([])
  })

  test('PVCs are deleted with their owners, in any version of their API', () => {
    const claims = [{ claim: 'shop/db-1', owners: [object('example.org/v2', 'Database')] }]

    expect(kinds([object('example.org/v1', 'Database')], [], claims)).toEqual(['claim'])
    expect(kinds([object('example.com/v1', 'Database')], [], claims)).toEqual([])
    expect(kinds([object('v1', 'Service')], [], { unknown: 'no answer' })).toEqual(['unknown'])
  })
})
