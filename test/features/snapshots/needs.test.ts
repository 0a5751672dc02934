import { expect, test } from 'vitest'
import { checkEarlierBackups } from '../../../src/features/snapshots/earlier-backups.ts'
import { restoreObjects } from '../../../src/features/snapshots/restore-objects.ts'
import { finish } from '../../../src/features/snapshots/write.ts'
import { memoryApi, of } from './memory-api.ts'

const operation = { report() {}, stop: new AbortController().signal }
const everywhere = [
  ...['kube-system', 'default', 'shop'].map((name) => of('Namespace', name)),
  of('CustomResourceDefinition', 'scalers.example.com'),
]

/** Plans a restore from a backup of `past`. `failed` and the actions list objects as `kind/name`. */
async function plan(past, present, { findDeleted, ...options } = {}) {
  const live = memoryApi([...everywhere, ...present])
  const rows = await restoreObjects(
    operation,
    { past: { api: memoryApi([...everywhere, ...past]), findDeleted }, live } as never,
    { namespace: 'shop', objects: [], volumes: [], waitMs: 0, yes: false, ...options } as never,
  )
  const names = (isWanted) => rows.filter(isWanted).map(({ object }) => object.replace(/\..*\//, '/'))
  return {
    failed: names(({ error }) => error),
    created: names(({ action }) => action === 'create'),
    overwritten: names(({ action }) => action === 'overwrite'),
    said: JSON.stringify(rows),
    written: live.written,
  }
}

const pod = (spec = {}) => ({ containers: [{ name: 'main', image: 'main' }], ...spec })
const web = (spec = {}) => of('Deployment', 'shop/web', { spec: { template: { spec: pod(spec) } } })
const mounting = (secretName: string) => ({ volumes: [{ name: 'a', secret: { secretName } }] })
const ownedBy = ({ apiVersion, kind, metadata: { name, uid } }) => ({
  ownerReferences: [{ apiVersion, kind, name, uid, controller: true }],
})
const account = of('ServiceAccount', 'shop/app')
const app = { kind: 'ServiceAccount', name: 'app', namespace: 'shop' }
const asApp = web({ serviceAccountName: 'app' })
const binding = (kind: string, path: string, subjects: object[] = [app]) =>
  of(`${kind}Binding`, path, { roleRef: { kind, name: 'reader' }, subjects })
const onlyWeb = { objects: ['deployment/web'] }

test('a class that pods need is required, even if it belongs to the Helm release', async () => {
  const annotations = { 'meta.helm.sh/release-namespace': 'shop' }
  const past = [web({ priorityClassName: 'high' }), of('PriorityClass', 'high', {}, { annotations })]

  expect((await plan(past, [], { clusterObjects: false })).failed).toEqual(['priorityclass/high'])
  expect(await plan(past, [], { clusterObjects: true })).toMatchObject({
    failed: [],
    created: ['priorityclass/high', 'deployment/web'],
  })
})

test.each([
  ['ClusterRole', '', {}],
  ['ClusterRole', '', onlyWeb],
  ['Role', 'default/', {}],
  ['Role', 'shop/', onlyWeb],
])('a binding that still exists needs its %s %sreader, with %j', async (kind, prefix, options) => {
  const kept = [account, binding(kind, `${prefix}app`)]
  const past = [...kept, asApp, of(kind, `${prefix}reader`)]
  const role = `${kind.toLowerCase()}/reader`

  expect((await plan(past, kept, options)).failed).toEqual([role])
  expect(await plan(past, kept, { ...options, clusterObjects: true })).toMatchObject({
    failed: [],
    created: [role, 'deployment/web'],
  })
})

test('a binding that now grants its role to others fails the restore, and is not changed', async () => {
  const role = of('ClusterRole', 'reader')
  const past = [account, asApp, role, binding('ClusterRole', 'app')]
  const live = [role, binding('ClusterRole', 'app', [{ ...app, namespace: 'other' }])]

  for (const clusterObjects of [undefined, true])
    expect(await plan(past, live, { clusterObjects, overwrite: true })).toMatchObject({
      failed: ['clusterrolebinding/app'],
      created: ['serviceaccount/app', 'deployment/web'],
      overwritten: [],
    })
  expect((await plan(past, live, { clusterObjects: false })).failed).toEqual([])
  expect((await plan(past, past)).failed).toEqual([])
})

test('an account does not bring back the permissions of others', async () => {
  const shared = binding('Role', 'shop/team', [app, { kind: 'User', name: 'former' }])
  const past = [account, asApp, of('Role', 'shop/reader'), binding('Role', 'shop/app'), shared]

  const result = await plan(past, [], onlyWeb)

  expect(result.created).toEqual(['serviceaccount/app', 'role/reader', 'rolebinding/app', 'deployment/web'])
  expect(result.failed).toEqual(['rolebinding/team'])
  expect(result.said).toContain('User former')
})

test('--overwrite leaves alone what is only needed', async () => {
  const secret = (key: string, metadata = {}) => of('Secret', 'shop/db', { data: { key } }, metadata)
  const past = [web(mounting('db')), secret('old')]
  const live = [secret('rotated', { annotations: { 'holdfast.dev/restoring': 'owners' } })]

  expect((await plan(past, live, { ...onlyWeb, overwrite: true })).overwritten).toEqual([])
  expect((await plan(past, live, { objects: ['secret/db'], overwrite: true })).overwritten).toEqual([
    'secret/db',
  ])
})

test.each([
  ['StorageClass', 'storageclass.kubernetes.io/is-default-class'],
  ['StorageClass', 'storageclass.beta.kubernetes.io/is-default-class'],
  ['IngressClass', 'ingressclass.kubernetes.io/is-default-class'],
  ['PriorityClass', undefined],
])('a %s with %s is only the default again if there is no other', async (kind, mark) => {
  const classOf = (name: string, isDefault: boolean) =>
    of(kind, name, mark ? {} : { globalDefault: isDefault }, {
      annotations: { 'meta.helm.sh/release-namespace': 'shop', ...(mark && { [mark]: `${isDefault}` }) },
    })
  const isDefaultBeside = async (other: object) => {
    const { written } = await plan([classOf('old', true)], [other], { clusterObjects: true })
    const [{ metadata, globalDefault }] = written.values()
    return globalDefault === true || metadata.annotations[mark] === 'true'
  }

  expect(await isDefaultBeside(classOf('new', true))).toBe(false)
  expect(await isDefaultBeside(classOf('new', false))).toBe(true)
})

test('a webhook that fails closed does not return if its backend could not answer', async () => {
  const clientConfig = { service: { namespace: 'shop', name: 'web' } }
  const webhook = (failurePolicy: string) =>
    of('ValidatingWebhookConfiguration', 'check', {
      webhooks: [{ clientConfig, rules: [{}], failurePolicy }],
    })
  const [backend, service, tls] = [web(mounting('tls')), of('Service', 'shop/web'), of('Secret', 'shop/tls')]
  const name = 'validatingwebhookconfiguration/check'
  const restore = (policy: string, ...past: object[]) =>
    plan([webhook(policy), backend, ...past], [], { clusterObjects: true })

  expect((await restore('Fail', service, tls)).created).toContain(name)
  expect((await restore('Ignore')).created).toContain(name)
  for (const { created, failed } of [await restore('Fail', service), await restore('Fail', tls)]) {
    expect(created).not.toContain(name)
    expect(failed).toContain(name)
  }
})

test('a Secret that comes and goes with its pods is named, but fails nothing', async () => {
  const running = of('Pod', 'shop/web-1', { spec: pod() }, ownedBy(web()))
  const past = [web(mounting('synced')), running, of('Secret', 'shop/synced', {}, ownedBy(running))]

  expect(await plan(past, [])).toMatchObject({ failed: [], said: expect.stringContaining('secret/synced') })
})

test("a finished Job does not stand in for its owner's pod template", async () => {
  const template = { metadata: {}, spec: pod(mounting('db')) }
  const scaler = of('Scaler', 'shop/jobs', { spec: { jobTargetRef: { template } } })
  const status = { conditions: [{ type: 'Complete', status: 'True' }] }
  const job = of('Job', 'shop/jobs-1', { spec: { template }, status }, ownedBy(scaler))

  expect((await plan([scaler, job], [])).failed).toEqual(['secret/db'])
})

test('a token returns with its account, because Kubernetes would delete it otherwise', async () => {
  const annotations = { 'kubernetes.io/service-account.name': 'app' }
  const token = of('Secret', 'shop/token', { type: 'kubernetes.io/service-account-token' }, { annotations })

  expect((await plan([account, token], [], { objects: ['secret/token'] })).created).toEqual([
    'serviceaccount/app',
    'secret/token',
  ])
})

test('a volume that is yet to be filled needs its source', async () => {
  const spec = { dataSource: { kind: 'PersistentVolumeClaim', name: 'seed' } }
  const past = [web({ volumes: [{ name: 'a', ephemeral: { volumeClaimTemplate: { spec } } }] })]

  expect((await plan(past, [])).failed).toEqual(['persistentvolumeclaim/seed'])
})

test('a bare pod gets the priority that its class has now', async () => {
  const spec = pod({ restartPolicy: 'Always', priority: 7, preemptionPolicy: 'Never' })

  const { written } = await plan([of('Pod', 'shop/bare', { spec })], [])

  expect(written.get('pod/bare').spec).toEqual(pod({ restartPolicy: 'Always' }))
})

test('an object in another namespace gets the owner from that namespace', async () => {
  const owners = ['default/keys', 'shop/keys'].map((path) => of('ConfigMap', path))
  const object = of('Secret', 'default/keys', {}, ownedBy(owners[0]))
  const patches = []
  const api = {
    ...memoryApi([...owners, of('Secret', 'default/keys')]),
    patch: async (_path: string, body: object) => patches.push(body),
  }
  const resourceOf = (kind: string) => ({
    group: '',
    version: 'v1',
    kind,
    plural: `${kind.toLowerCase()}s`,
    isNamespaced: true,
  })
  const step = { object, item: { object, resource: resourceOf('Secret'), namespace: 'default' } }

  await finish({ api, namespace: 'shop', resources: [resourceOf('ConfigMap')] }, step, { warnings: [] })

  expect(patches[0].metadata.ownerReferences).toEqual(object.metadata.ownerReferences)
})

test('the search for deleted objects knows those that a restore never creates', async () => {
  const objects = [
    of('Service', 'default/kubernetes'),
    of('Pod', 'default/done', { status: { phase: 'Succeeded' } }),
  ]
  const going = of('Secret', 'default/going', {}, { deletionTimestamp: '2026-01-01T00:00:00Z' })
  const known = new Set()
  const findDeleted = async (items) => {
    for (const { object } of items) known.add(object.metadata.name)
    return { backups: [], unchecked: [] }
  }

  await plan([...objects, going], objects, { namespace: 'default', findDeleted })

  expect(known).toEqual(new Set(['kubernetes', 'done']))
})

test('the backup with the application is offered before newer ones with only Jobs and pods', async () => {
  const backups = [['jobs/a'], ['pods/debug'], ['deployments/shop', 'jobs/b'], ['secrets/old']].map(
    (objects, at) => ({ backup: { id: `main-${at}`, takenAt: '2026-01-01T00:00:00Z' }, objects }),
  )
  const findDeleted = async () => ({ backups, unchecked: [] })

  await expect(
    checkEarlierBackups(operation, { findDeleted, known: [], steps: [], lacksNeeds: false } as never),
  ).rejects.toMatchObject({ remedy: expect.stringContaining('backup restore main-2`') })
})
