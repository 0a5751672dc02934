import { expect, test } from 'vitest'
import { diffText, restoreText } from '../../../src/cli/show-snapshot.ts'
import { nameOf } from '../../../src/features/snapshots/objects.ts'
import { planObjectRestore } from '../../../src/features/snapshots/plan.ts'
import { withDependents } from '../../../src/features/snapshots/scope.ts'

const of = (apiVersion: string, kind: string, rest = {}, metadata = {}) => ({
  apiVersion,
  kind,
  metadata: { name: 'x', uid: kind, ...metadata },
  ...rest,
})

function plan(past, { live = [], ...facts } = {}) {
  const items = past.map((object) => ({
    object,
    resource: { isCustom: /^example|(cert-manager|istio|storage\.k8s)\.io/.test(object.apiVersion) },
  }))
  const present = new Map(live.map((object) => [nameOf(object), object]))
  return planObjectRestore({
    namespace: 'shop',
    past: items,
    live: present,
    named: [],
    needed: new Map(),
    volumes: new Map(),
    chosenVolumes: [],
    releasedBefore: [],
    recreatedVolumes: [],
    snapshotContents: [],
    nowMs: 100_000,
    ...facts,
  } as never)
}

test('overwriting does not scale down a StatefulSet that would delete its claims', () => {
  const set = (replicas: number, whenScaled: string) =>
    of('apps/v1', 'StatefulSet', {
      spec: { replicas, minReadySeconds: replicas, persistentVolumeClaimRetentionPolicy: { whenScaled } },
    })
  const replicasWith = (policy: string) =>
    plan([set(3, policy)], { live: [set(5, policy)], overwrites: true })[0].object.spec.replicas

  expect(['Delete', 'Retain'].map(replicasWith)).toEqual([5, 3])
})

test('what could act on the original is skipped in a copy, unless it is named', () => {
  const past = [
    of('v1', 'Secret', { type: 'helm.sh/release.v1' }),
    of('networking.k8s.io/v1', 'Ingress'),
    of('example.com/v1', 'Widget'),
  ]
  const actions = (facts) => plan(past, facts).map(({ action }) => action)

  expect(actions({})).toEqual(['create', 'create', 'create'])
  expect(actions({ isBeside: true, named: ['widget.example.com/x'] })).toEqual(['skip', 'skip', 'create'])
})

test('nothing that may have finished runs again', () => {
  const job = (status, ttlSecondsAfterFinished?: number) =>
    of('batch/v1', 'Job', { spec: { template: { metadata: {} }, ttlSecondsAfterFinished }, status })
  const done = {
    conditions: [{ type: 'Complete', status: 'True', lastTransitionTime: new Date(0).toISOString() }],
  }

  const steps = plan([
    job({}),
    job(done, 200),
    job(done, 50),
    of('v1', 'Pod', { spec: { restartPolicy: 'Never' } }),
  ])

  expect(steps.map(({ action, object }) => [action, object.spec.suspend])).toEqual([
    ['skip', undefined],
    ['create', true],
    ['create', true],
    ['skip', undefined],
  ])
})

test('a custom resource has its status from the start, and keeps the live one if it is overwritten', () => {
  const widget = (size: number) => of('example.com/v1', 'Widget', { spec: { size }, status: { size } })

  expect(plan([widget(1)])[0].object.status).toEqual({ size: 1 })
  expect(plan([widget(1)], { live: [widget(2)], overwrites: true })[0].object).toMatchObject({
    spec: { size: 1 },
    status: { size: 2 },
  })
})

test('a custom resource that owns a PVC is only overwritten by name, because its operator could delete that', () => {
  const database = (instances: number) => of('example.com/v1', 'Cluster', { spec: { instances } })
  const ownedBy = (uid: string) => ({ ownerReferences: [{ uid }] })
  const set = of('apps/v1', 'StatefulSet', {}, ownedBy('Cluster'))
  const stepWith = (owner: string, named = []) => {
    const claim = of('v1', 'PersistentVolumeClaim', {}, ownedBy(owner))
    return plan([database(1)], { live: [database(3), set, claim], overwrites: true, named })[0]
  }

  for (const owner of ['Cluster', 'StatefulSet'])
    expect(stepWith(owner)).toMatchObject({ action: 'keep', obstacle: expect.stringContaining('--object') })
  expect(stepWith('Cluster', ['cluster.example.com/x']).action).toBe('overwrite')
  expect(stepWith('other').action).toBe('overwrite')
})

test('a ReplicaSet that its living Deployment has removed stays away', () => {
  const deployment = of('apps/v1', 'Deployment')
  const set = of(
    'apps/v1',
    'ReplicaSet',
    {},
    {
      ownerReferences: [
        { ...deployment.metadata, apiVersion: 'apps/v1', kind: 'Deployment', controller: true },
      ],
    },
  )
  const kinds = (live) => plan([deployment, set], { live }).map(({ object }) => object.kind)

  expect([kinds([]), kinds([deployment])]).toEqual([['ReplicaSet', 'Deployment'], ['Deployment']])
})

test('a copy leaves out what would write to the storage of the original', () => {
  const pods = (volume) => ({ template: { spec: { volumes: [{ name: 'data', ...volume }] } } })
  const past = [
    of('apps/v1', 'Deployment', { spec: pods({ nfs: { server: 'files' } }) }),
    of('batch/v1', 'CronJob', { spec: { jobTemplate: { spec: pods({ hostPath: { path: '/data' } }) } } }),
    of('apps/v1', 'StatefulSet', { spec: pods({ csi: { readOnly: true } }) }),
    of('apps/v1', 'DaemonSet', { spec: pods({ emptyDir: {} }) }),
  ]

  expect(plan(past, { isBeside: true }).map(({ action }) => action)).toEqual([
    'skip',
    'skip',
    'create',
    'create',
  ])
})

test('overwriting a copy neither resumes its CronJobs nor gives it the addresses of the original', () => {
  const objects = (schedule: string, suspend: boolean, externalIPs?: string[]) => [
    of('v1', 'Service', { spec: { externalIPs } }),
    of('batch/v1', 'CronJob', { spec: { schedule, suspend } }),
  ]

  const steps = plan(objects('@daily', false, ['192.0.2.1']), {
    live: objects('@hourly', true),
    isBeside: true,
    overwrites: true,
  })

  expect(steps.map(({ action }) => action)).toEqual(['keep', 'overwrite'])
  expect(steps[1].object.spec).toEqual({ schedule: '@daily', suspend: true })
})

test('the RoleBindings of a copy name its own accounts', () => {
  const subjects = [{ namespace: 'shop' }, { namespace: 'monitoring' }, { name: 'admins' }]
  const binding = of('rbac.authorization.k8s.io/v1', 'RoleBinding', { subjects }, { namespace: 'shop' })

  const [{ object }] = plan([binding], { isBeside: true, namespace: 'copy' })

  expect(object.subjects).toEqual([{ namespace: 'copy' }, ...subjects.slice(1)])
})

test('a ReplicaSet that its Deployment has removed returns only if it is named', () => {
  const owner = { apiVersion: 'apps/v1', kind: 'Deployment', name: 'x', controller: true }
  const past = [of('apps/v1', 'ReplicaSet', {}, { ownerReferences: [owner] })]
  const live = [of('apps/v1', 'Deployment')]

  expect(plan(past, { live })).toEqual([])
  expect(plan(past, { live, named: ['replicaset.apps/x'] })).toMatchObject([{ action: 'create' }])
})

test('a claim that is being deleted says how to save its data', () => {
  const claim = (metadata = {}) => of('v1', 'PersistentVolumeClaim', { spec: { volumeName: 'x' } }, metadata)
  const obstacleWith = (persistentVolumeReclaimPolicy: string) =>
    plan([claim()], {
      live: [claim({ deletionTimestamp: '2026-01-01T00:00:00Z' })],
      volumes: new Map([['x', of('v1', 'PersistentVolume', { spec: { persistentVolumeReclaimPolicy } })]]),
    })[0].obstacle

  expect(obstacleWith('Delete')).toContain('kubectl patch pv x')
  expect(obstacleWith('Retain')).not.toContain('kubectl')
})

const actionsOf = (past, facts = {}) =>
  Object.fromEntries(plan(past, facts).map(({ object, action }) => [object.kind, action]))
const ownedBy = ({ apiVersion, kind, metadata }) => ({
  ownerReferences: [{ apiVersion, kind, ...metadata, controller: true }],
})

test.each([
  ['PerconaXtraDBClusterRestore', {}, 'skip'],
  ['RestoreSession', { spec: { schedule: '@daily' } }, 'skip'],
  ['Backup', {}, 'skip'],
  ['PipelineRun', {}, 'skip'],
  ['SGDbOps', {}, 'skip'],
  ['Wipe', { status: { state: 'Succeeded' } }, 'skip'],
  ['Wipe', { status: { finishedAt: '2026-01-01T00:00:00Z' } }, 'skip'],
  ['Wipe', { status: { conditions: [{ type: 'Complete', status: 'True' }] } }, 'skip'],
  ['MariaDB', { spec: { bootstrapFrom: { s3: {} } } }, 'skip'],
  ['PostgresCluster', { spec: { backups: { pgbackrest: { restore: { enabled: true } } } } }, 'skip'],
  ['PostgresCluster', { spec: { backups: { pgbackrest: { restore: { enabled: false } } } } }, 'create'],
  ['MariaDB', { spec: { galera: { recovery: { enabled: true } } }, status: { phase: 'Ready' } }, 'create'],
  ['ScheduledBackup', {}, 'create'],
  ['SecretStore', {}, 'create'],
  ['FeatureStore', {}, 'create'],
])('a custom resource must not repeat an action: %s %j', (kind, rest, action) => {
  const object = of('example.com/v1', kind, rest)

  expect(plan([object])[0].action).toBe(action)
  expect(plan([object], { named: [nameOf(object)] })).toMatchObject([
    { action: 'create', warning: expect.any(String) },
  ])
})

test.each([
  ['Rollout', { conditions: [{ type: 'Completed', status: 'True' }] }, 'ReplicaSet'],
  ['ClickHouseInstallation', { status: 'Completed' }, 'StatefulSet'],
  ['Database', { phase: 'Failed' }, 'Deployment'],
])('a %s that runs an application is restored, although its status reports an end', (kind, status, owned) => {
  const owner = of('example.com/v1', kind, { status })

  const actions = actionsOf([owner, of('apps/v1', owned, {}, ownedBy(owner))], {})

  expect(actions).toEqual({ [kind]: 'create', [owned]: 'create' })
})

test('a one-time action is not overwritten, and only its data is restored', () => {
  const restore = (from: string) => of('example.com/v1', 'Restore', { spec: { from } })
  const past = [
    restore('a'),
    of('apps/v1', 'Deployment', {}, ownedBy(restore('a'))),
    of('v1', 'Secret', {}, ownedBy(restore('a'))),
  ]

  expect(actionsOf(past, { live: [restore('b')], overwrites: true })).toEqual({
    Restore: 'keep',
    Deployment: 'skip',
    Secret: 'create',
  })
})

test('cert-manager finds the Secret before the Certificate, that before the Ingress, and no request', () => {
  const ingress = of('networking.k8s.io/v1', 'Ingress')
  const certificate = of('cert-manager.io/v1', 'Certificate', { spec: { secretName: 'x' } }, ownedBy(ingress))
  const past = [
    ingress,
    certificate,
    of('cert-manager.io/v1', 'CertificateRequest'),
    of('acme.cert-manager.io/v1', 'Order'),
    of('v1', 'Secret'),
  ]

  const created = plan(past).filter(({ action }) => action === 'create')

  expect(created.map(({ object }) => object.kind)).toEqual(['Secret', 'Certificate', 'Ingress'])
  expect(
    withDependents(
      created.map(({ item }) => item),
      [nameOf(ingress)],
    ),
  ).toHaveLength(3)
})

test.each(['isBeside', 'isOtherCluster'])(
  'a copy gets its policies first, and nothing of the original: %s',
  (flag) => {
    const annotations = {
      'external-dns.alpha.kubernetes.io/hostname': 'shop.example.com',
      'metallb.io/loadBalancerIPs': '192.0.2.1',
      'holdfast.dev/load-balancer-address': '192.0.2.1',
      team: 'shop',
    }
    const past = [
      of('example.com/v1', 'Database'),
      of('networking.k8s.io/v1', 'Ingress'),
      of(
        'v1',
        'Service',
        { spec: { type: 'LoadBalancer', externalTrafficPolicy: 'Local' } },
        { annotations },
      ),
      of('security.istio.io/v1', 'AuthorizationPolicy'),
    ]

    const steps = plan(past, { [flag]: true })

    expect(steps.map(({ action }) => action)).toEqual(['create', 'create', 'skip', 'skip'])
    expect(steps[1].object.spec).toEqual({ type: 'ClusterIP' })
    expect(Object.keys(steps[1].object.metadata.annotations)).toEqual(['team', 'holdfast.dev/restored-from'])
  },
)

test("Helm's records do not mix with those of a new installation, but complete an interrupted restore", () => {
  const record = (revision: number, metadata = {}) =>
    of(
      'v1',
      'Secret',
      { type: 'helm.sh/release.v1' },
      { name: `sh.helm.release.v1.shop.v${revision}`, uid: `${revision}`, ...metadata },
    )
  const actions = (live) =>
    plan([record(1), record(7)], { live: [live], overwrites: true }).map(({ action }) => action)

  expect(actions(record(1, { uid: 'new', labels: { status: 'deployed' } }))).toEqual(['keep', 'skip'])
  expect(actions(record(1, { uid: 'new', annotations: { 'holdfast.dev/restored-from': '1' } }))).toEqual([
    'keep',
    'create',
  ])
})

test('a database whose volumes are newer than its status is only restored by name', () => {
  const database = of('example.com/v1', 'Cluster', { status: { currentPrimary: 'db-1' } })
  const ownerReferences = [{ apiVersion: 'example.com/v1', kind: 'Cluster', name: 'x', uid: 'Cluster' }]
  const claim = of('v1', 'PersistentVolumeClaim', { spec: { volumeName: 'pv' } }, { ownerReferences })
  const claimRef = { namespace: 'shop', name: 'x', uid: 'PersistentVolumeClaim' }
  const volume = of(
    'v1',
    'PersistentVolume',
    { spec: { claimRef, persistentVolumeReclaimPolicy: 'Retain' }, status: { phase: 'Released' } },
    { name: 'pv' },
  )
  const volumes = new Map([['pv', volume]])
  const stepWith = (facts) => plan([database, claim], facts).at(-1)
  const refused = { action: 'skip', obstacle: expect.stringContaining('--object cluster.example.com/x') }
  const emptied = { ...claim, spec: { volumeName: 'new' } }

  expect(stepWith({ volumes })).toMatchObject(refused)
  // An earlier run has bound the volume.
  expect(stepWith({ volumes, live: [claim] })).toMatchObject(refused)
  for (const facts of [
    { volumes, named: ['cluster.example.com/x'] },
    { allowsEmpty: true },
    { allowsEmpty: true, live: [emptied] },
  ]) {
    const { action, obstacle } = stepWith(facts)
    expect([action, obstacle]).toEqual(['create', undefined])
  }
})

test('a VolumeSnapshot is not taken again, and an empty volume has no source', () => {
  const spec = { volumeName: 'gone', dataSource: { name: 'x' }, dataSourceRef: { name: 'x' } }
  const past = [
    of('v1', 'PersistentVolumeClaim', { spec }, { annotations: { 'cnpg.io/pvcStatus': 'ready' } }),
    of('snapshot.storage.k8s.io/v1', 'VolumeSnapshot', {
      status: { boundVolumeSnapshotContentName: 'content-1' },
    }),
  ]

  const [claim, snapshot] = plan(past, { allowsEmpty: true, snapshotContents: ['content-1'] })

  expect(claim.object.spec).toEqual({})
  expect(claim.object.metadata.annotations).not.toHaveProperty(['cnpg.io/pvcStatus'])
  expect(snapshot).toMatchObject({ action: 'skip', warning: expect.stringContaining('content-1') })
})

test('no name, value or message can control the terminal', () => {
  const text = 'a\u001b[2K\u009b\u202e\nb'
  const fields = [{ path: text, before: text }]

  const printed =
    diffText('x', 'shop', { changes: [{ object: text, change: 'changed', fields }], unreadable: [] }) +
    restoreText('x', [{ object: text, action: 'overwrite', fields, warnings: [text], error: text }], true)

  expect(printed).not.toMatch(/(?!\n)[\p{Cc}\p{Cf}]|\nb/u)
})
