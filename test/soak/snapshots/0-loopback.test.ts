import { once } from 'node:events'
import { existsSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { execa } from 'execa'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { readServed } from '../../../src/features/snapshots/open/folder.ts'
import { project } from '../../e2e/support/place.ts'
import { eventually, throughout } from '../../e2e/support/wait.ts'
import { startControlPlane } from './support.ts'

/* Real etcd, apiserver and controllers, without nodes. The cases build on each other. */

let live: Awaited<ReturnType<typeof startControlPlane>>
let file: string
let calls = 0
/** The snapshot's webhooks and aggregated API lead here. */
const counter = createServer((socket) => {
  calls += 1
  socket.destroy()
})

const core = '/api/v1/namespaces/shop'
const apps = '/apis/apps/v1/namespaces/shop'
const job = '/apis/batch/v1/namespaces/shop/jobs/migrate'
const widgets = '/apis/example.com/v1/namespaces/shop/widgets'
const definition = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.example.com'
const apiServices = '/apis/apiregistration.k8s.io/v1/apiservices'
const hooks = '/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations'

const get = (path: string) => live.api.get(path)
const list = async (path: string) => (await live.api.list(path)).items
const withKey = (verb: string, ...words: string[]) =>
  live.backup(verb, file, `--encryption-config=${live.encryption}`, ...words)
const past = (words: string) => withKey('kubectl', '--', ...words.split(' '))
async function json(verb: string, ...words: string[]) {
  const { out, err, code } = await withKey(verb, '-n', 'shop', '-o', 'json', ...words)
  expect(out, err).not.toBe('')
  return { code, ...JSON.parse(out) }
}
const named = ({ objects }, name: string) => objects.find(({ object }) => object === name)
const revisions = async () =>
  (await list(`${apps}/replicasets`))
    .map(({ metadata }) => metadata.annotations['deployment.kubernetes.io/revision'])
    .sort()
const phaseOf = async (claim: string, namespace = core) =>
  (await get(`${namespace}/persistentvolumeclaims/${claim}`)).status.phase
const url = (): string => `https://127.0.0.1:${(counter.address() as AddressInfo).port}`
const webhookOn = (resources: string[]) => ({
  metadata: { name: 'policy' },
  webhooks: [
    {
      name: 'policy.example.com',
      admissionReviewVersions: ['v1'],
      sideEffects: 'None',
      rules: [{ apiGroups: ['*'], apiVersions: ['*'], operations: ['CREATE'], resources }],
      clientConfig: { url: url() },
    },
  ],
})

async function deleteShop(): Promise<void> {
  await live.api.delete(core)
  await eventually('it is gone', 90_000, async () => expect(await live.api.tryGet(core)).toBeUndefined())
}

beforeAll(async () => {
  await once(counter.listen(0, '127.0.0.1'), 'listening')
  live = await startControlPlane()
  const shop = readFileSync(join(import.meta.dirname, 'shop.yaml'), 'utf8')
  await eventually('the objects exist', 60_000, () => live.kubectl('apply -f -', shop))
  for (const revision of [2, 3]) {
    await eventually('it has rolled out', 60_000, async () =>
      expect(await revisions()).toHaveLength(revision - 1),
    )
    await live.kubectl(`-n shop set image deployment/web web=web:${revision}`)
  }
  const widget = await eventually('there is a widget', 30_000, () =>
    live.api.create(widgets, {
      apiVersion: 'example.com/v1',
      kind: 'Widget',
      metadata: { name: 'one' },
      spec: { size: 3 },
    }),
  )
  await live.api.patch(`${widgets}/one/status`, { status: { externalId: 'w-17' } })
  const owner = { apiVersion: 'example.com/v1', kind: 'Widget', name: 'one', uid: widget.metadata.uid }
  await live.api.patch(`${core}/configmaps/settings`, { metadata: { ownerReferences: [owner] } })
  await eventually('the Job is done, and the claims are bound', 60_000, async () => {
    for (const { metadata } of await list(`${core}/pods?labelSelector=job-name`))
      await live.api.patch(`${core}/pods/${metadata.name}/status`, { status: { phase: 'Succeeded' } })
    expect((await get(job)).status.completionTime).toBeDefined()
    expect([await phaseOf('data-db-0'), await phaseOf('scratch')]).toEqual(['Bound', 'Bound'])
    expect(await revisions()).toEqual(['1', '2', '3'])
  })
  // Only the snapshot has these.
  const webhook = { conversionReviewVersions: ['v1'], clientConfig: { url: url() } }
  await live.api.patch(definition, { spec: { conversion: { strategy: 'Webhook', webhook } } })
  const { port } = counter.address() as AddressInfo
  await live.api.create('/api/v1/namespaces/default/services', {
    metadata: { name: 'metrics' },
    spec: { type: 'ExternalName', externalName: 'localhost' },
  })
  await live.api.create(apiServices, {
    metadata: { name: 'v1.metrics.example.com' },
    spec: {
      group: 'metrics.example.com',
      version: 'v1',
      groupPriorityMinimum: 100,
      versionPriority: 100,
      insecureSkipTLSVerify: true,
      service: { namespace: 'default', name: 'metrics', port },
    },
  })
  await eventually('the live apiserver calls it', 30_000, async () => expect(calls).toBeGreaterThan(0))
  await live.api.create(hooks, webhookOn(['*']))
  file = await live.save('etcd.db')
  await live.api.delete(`${apiServices}/v1.metrics.example.com`)
  await live.api.delete(`${hooks}/policy`)
  await live.api.patch(definition, { spec: { conversion: { strategy: 'None', webhook: null } } })
})

afterAll(async () => {
  counter.close()
  await live?.stop()
})

test('the past can be read but not changed, by this user alone, and calls nothing that it names', async () => {
  // The live apiserver may still call them for a moment.
  await sleep(2_000)
  calls = 0
  const began = performance.now()
  const secret = await past('get secret db -n shop -o jsonpath={.data.password}')
  console.log(`opened in ${Math.round(performance.now() - began)} ms`)

  expect(atob(secret.out), secret.err).toBe('swordfish')
  expect((await past('delete secret db -n shop')).out).toContain('Forbidden')
  expect((await past('get widgets.v2.example.com -n shop')).code).toBe(1)
  expect((await past('get --raw=/apis/metrics.example.com/v1')).code).toBe(1)
  expect(calls).toBe(0)
  const [folder] = live.openFolders()
  const { etcdPort, apiPort } = await readServed(folder)
  expect(statSync(folder).mode & 0o077).toBe(0)
  const anonymous = (address: string) => execa('curl', ['-sfk', '--noproxy', '*', address], { reject: false })
  for (const address of [`https://127.0.0.1:${etcdPort}/version`, `https://127.0.0.1:${apiPort}/api`])
    expect((await anonymous(address)).failed).toBe(true)
})

test('nothing differs at first; then a changed Secret is named without its value, and only --overwrite brings it back', async () => {
  expect(await json('diff')).toMatchObject({ code: 0, changes: [], unreadable: [] })
  await live.api.patch(`${core}/secrets/db`, { stringData: { password: 'oops' } })
  await live.api.create(`${core}/configmaps`, { metadata: { name: 'later' } })
  const password = async () => atob((await get(`${core}/secrets/db`)).data.password)

  const { out } = await withKey('diff', '-n', 'shop')

  console.log(out)
  expect(out).toMatch(/added +configmap\/later\nchanged +secret\/db\n +data.password/)
  expect(out).not.toMatch(new RegExp(`swordfish|${btoa('swordfish')}|${btoa('oops')}`))
  expect(JSON.stringify(await json('diff', '--show-secrets'))).toContain(btoa('swordfish'))
  await json('restore', '--object=secret/db', '--yes')
  await json('restore', '--object=secret/db', '--overwrite')
  expect(await password()).toBe('oops')
  expect((await json('restore', '--object=secret/db', '--overwrite', '--yes')).code).toBe(0)
  expect(await password()).toBe('swordfish')
  await get(`${core}/configmaps/later`)
})

test.each(['kube-system', 'default'])(
  'what the scratch apiserver writes to %s is no difference',
  async (namespace) => {
    const { out } = await withKey('diff', '-n', namespace)

    expect(out).toContain(`Nothing in ${namespace} has changed`)
  },
)

test('without the key, Secrets are unreadable and not absent, and the namespace is not restored', async () => {
  const diff = await live.backup('diff', file, '-n', 'shop')
  const restore = await live.backup('restore', file, '-n', 'shop', '--yes')

  expect(diff).toMatchObject({ code: 5, out: expect.stringContaining('aescbc key first') })
  expect(diff.out).not.toContain('secret/db')
  expect(restore).toMatchObject({ code: 1, err: expect.stringContaining('aescbc key first') })
  expect((await live.backup('restore', file, '-n', 'shop', '--object=widget/one')).code).toBe(1)
  expect((await live.backup('restore', file, '-n', 'shop', '--object=deploy/web')).code).toBe(0)
})

test('a copy gets neither the volumes nor the addresses of the original', async () => {
  const copy = '/api/v1/namespaces/copy'

  const result = await json('restore', '--as=copy', '--yes')

  expect([result.code, named(result, 'widget.example.com/one').action]).toEqual([0, 'skip'])
  const { spec } = await get(`${copy}/services/web`)
  expect([spec.clusterIP === '10.96.0.10', spec.type]).toEqual([false, 'ClusterIP'])
  expect((await get(`${copy}/persistentvolumeclaims/data-db-0`)).spec.volumeName).toBe('not-restored')
  expect((await get('/apis/batch/v1/namespaces/copy/cronjobs/report')).spec.suspend).toBe(true)
  expect(await phaseOf('data-db-0')).toBe('Bound')
  await live.api.delete(copy)
})

test('a terminating namespace is refused if it is about to lose a volume, and always in the snapshot', async () => {
  await live.api.patch(`${core}/configmaps/later`, { metadata: { finalizers: ['example.com/keep'] } })
  const claim = `${core}/persistentvolumeclaims/scratch`
  await live.api.patch(claim, { metadata: { finalizers: ['example.com/keep'] } })
  await live.api.delete(core)

  expect(await withKey('restore', '-n', 'shop', '--yes')).toMatchObject({
    code: 1,
    err: expect.stringMatching(/still being deleted.*kubectl patch pv doomed -p/s),
  })

  await live.api.patch(claim, { metadata: { finalizers: null } })
  const during = await live.save('during.db')
  await live.api.patch(`${core}/configmaps/later`, { metadata: { finalizers: null } })
  await deleteShop()
  expect((await live.backup('restore', during, '-n', 'shop', '--yes')).err).toContain(
    'while shop was being deleted',
  )
})

test('nothing changes if a volume is lost', async () => {
  const before = await get('/api/v1/persistentvolumes/retained')

  const [plan, result] = [await json('restore'), await json('restore', '--yes')]

  expect([plan.code, named(plan, 'persistentvolumeclaim/scratch').error]).toEqual([
    1,
    expect.stringContaining('doomed'),
  ])
  expect(result).toMatchObject({ code: 1, error: { code: 'volume-missing' } })
  expect(await live.api.tryGet(core)).toBeUndefined()
  expect((await get('/api/v1/persistentvolumes/retained')).spec).toEqual(before.spec)
})

test('no workload is created while a webhook refuses its Secrets', async () => {
  await live.api.delete(definition)
  const squatter = { type: 'NodePort', clusterIP: '10.96.0.11', ports: [{ port: 80, nodePort: 30011 }] }
  await eventually('another Service has the address', 30_000, () =>
    live.api.create('/api/v1/namespaces/default/services', {
      metadata: { name: 'squatter' },
      spec: squatter,
    }),
  )
  await live.api.create(hooks, webhookOn(['secrets']))
  await eventually('it is in force', 10_000, () =>
    expect(
      live.api.create('/api/v1/namespaces/default/secrets?dryRun=All', { metadata: { name: 'x' } }),
    ).rejects.toThrow(),
  )
  const plan = await withKey('restore', '-n', 'shop', '--empty-volumes')
  console.log(plan.out)
  expect(plan.code, plan.err).toBe(0)
  expect(await live.api.tryGet(core)).toBeUndefined()

  const result = await json('restore', '--yes', '--empty-volumes', '--wait=0')

  expect(result.code).toBe(1)
  expect(named(result, 'deployment.apps/web').error).toContain('not attempted')
  expect(named(result, 'service/old').warnings).toHaveLength(2)
  expect(named(result, 'persistentvolumeclaim/scratch').warnings.join()).toContain('empty volume')
  expect(await list(`${apps}/replicasets`)).toEqual([])
  await live.api.delete(`${hooks}/policy`)
  // The definition's own webhook is gone for good.
  await live.api.patch(definition, { spec: { conversion: { strategy: 'None', webhook: null } } })
})

test('although it is killed, the namespace returns with its owners, history, addresses and retained volume', async () => {
  const words = ['backup', 'restore', file, `--encryption-config=${live.encryption}`, '-n', 'shop', '--yes']
  const running = execa(process.execPath, [join(project, 'src/cli/main.ts'), ...words], {
    env: live.env,
    reject: false,
  })
  await eventually(
    'it has created a workload',
    60_000,
    async () => expect(await list(`${apps}/replicasets`)).not.toEqual([]),
    5,
  )
  running.kill('SIGKILL')
  expect((await running).signal).toBe('SIGKILL')

  const result = await json('restore', '--yes')

  expect(result.objects.filter(({ error }) => error)).toEqual([])
  await eventually('the claim is bound', 30_000, async () => expect(await phaseOf('data-db-0')).toBe('Bound'))
  await throughout(6_000, async () => {
    expect(await revisions()).toEqual(['1', '2', '3'])
    expect(await list(`${core}/pods?labelSelector=job-name`)).toEqual([])
    expect(await phaseOf('scratch')).toBe('Pending')
  })
  const [deployment, widget] = [await get(`${apps}/deployments/web`), await get(`${widgets}/one`)]
  for (const { metadata } of await list(`${apps}/replicasets`))
    expect(metadata.ownerReferences).toMatchObject([{ uid: deployment.metadata.uid }])
  expect(await list(`${apps}/controllerrevisions`)).toMatchObject([
    { metadata: { ownerReferences: [{ uid: (await get(`${apps}/statefulsets/db`)).metadata.uid }] } },
  ])
  await get(`${core}/pods/db-0`)
  expect((await get(`${core}/configmaps/settings`)).metadata.ownerReferences).toMatchObject([
    { uid: widget.metadata.uid },
  ])
  expect(named(result, 'persistentvolumeclaim/scratch').warnings.join()).toContain('doomed')
  expect(widget.metadata.annotations).not.toHaveProperty(['holdfast.dev/restoring'])
  expect(widget.status).toEqual({ externalId: 'w-17' })
  expect((await get(`${core}/persistentvolumeclaims/data-db-0`)).spec.volumeName).toBe('retained')
  expect((await get(`${core}/services/web`)).spec).toMatchObject({
    clusterIP: '10.96.0.10',
    ports: [{ nodePort: 30010 }],
  })
  expect(await get(job)).toMatchObject({ spec: { suspend: false }, status: { succeeded: 1 } })
  expect((await get('/apis/batch/v1/namespaces/shop/cronjobs/report')).spec.suspend).toBe(false)
  expect((await get(`${core}/secrets/token`)).data.token).toBeDefined()
  expect((await get(`${core}/serviceaccounts/default`)).imagePullSecrets).toEqual([{ name: 'registry' }])
  expect((await json('diff')).changes.map(({ object }) => object)).toEqual([
    'persistentvolumeclaim/scratch',
    'service/old',
  ])
})

test('a StatefulSet waits for a claim that is being deleted, and then brings it back', async () => {
  await live.kubectl('-n shop delete statefulset/db --cascade=foreground')
  const claim = `${core}/persistentvolumeclaims/data-db-0`
  await live.api.patch(claim, { metadata: { finalizers: ['example.com/keep'] } })
  await live.api.delete(claim)
  expect(
    named(await json('restore', '--object=sts/db', '--yes', '--wait=1s'), 'statefulset.apps/db').error,
  ).toContain('not attempted')

  const running = json('restore', '--object=sts/db', '--yes')
  await sleep(3_000)
  await live.api.patch(claim, { metadata: { finalizers: null } })

  expect((await running).code).toBe(0)
  await eventually('the claim is bound', 30_000, async () =>
    expect(await get(`${core}/persistentvolumeclaims/data-db-0`)).toMatchObject({
      spec: { volumeName: 'retained' },
      status: { phase: 'Bound' },
    }),
  )
})

test('a running operator finds what its resource owned, and its own status is not replaced later', async () => {
  const settings = `${core}/configmaps/settings`
  await live.kubectl('-n shop delete widget/one --cascade=foreground')
  expect(await live.api.tryGet(settings)).toBeUndefined()
  let isRunning = true
  const operator = (async () => {
    for (; isRunning; await sleep(5))
      if ((await live.api.tryGet(`${widgets}/one`)) && !(await live.api.tryGet(settings)))
        await live.api.create(`${core}/configmaps`, {
          metadata: { name: 'settings' },
          data: { colour: 'new' },
        })
  })()

  const result = await json('restore', '--object=widget/one', '--yes').finally(() => {
    isRunning = false
  })

  await operator
  expect(result.code).toBe(0)
  expect((await get(settings)).data).toEqual({ colour: 'red' })
  await live.api.patch(`${widgets}/one/status`, { status: { externalId: 'w-18' } })
  // As if it had an owner that is missing.
  await live.api.patch(`${widgets}/one`, {
    metadata: { annotations: { 'holdfast.dev/restoring': 'owners' } },
  })
  await json('restore', '--object=widget/one', '--yes')
  expect((await get(`${widgets}/one`)).status).toEqual({ externalId: 'w-18' })
})

test('the Events of the past outlast their lease', async () => {
  expect((await past('get events -n shop')).out).toContain('ScalingReplicaSet')
})

test.each([
  ['a truncated file', () => readFileSync(file).subarray(0, 100_000)],
  ['a file that is no snapshot', () => 'hello\n'],
])('%s is refused, and leaves nothing', async (_, content) => {
  const before = live.openFolders()
  writeFileSync(join(live.cli.cwd, 'bad.db'), content())

  const { code, err } = await live.backup('diff', 'bad.db', '-n', 'shop')

  console.log(err)
  expect([code, err]).toEqual([2, expect.stringContaining('cannot be restored')])
  expect(live.openFolders()).toEqual(before)
})

test('a snapshot of a newer Kubernetes is refused', async () => {
  const data = { ClusterConfiguration: 'kind: ClusterConfiguration\nkubernetesVersion: v1.99.0\n' }
  await live.api.create('/api/v1/namespaces/kube-system/configmaps', {
    metadata: { name: 'kubeadm-config' },
    data,
  })

  expect(await live.backup('diff', await live.save('newer.db'), '-n', 'shop')).toMatchObject({
    code: 2,
    err: expect.stringContaining('Kubernetes 1.99'),
  })
})

test('an open snapshot ends its servers if it is not used, or if its folder is removed', async () => {
  const folders = live.openFolders()
  const pids = folders.flatMap((folder) =>
    ['etcd', 'apiserver'].map((name) => JSON.parse(readFileSync(join(folder, `${name}.json`), 'utf8')).pid),
  )
  expect(pids).toHaveLength(6)
  rmSync(folders.pop(), { recursive: true })

  for (const folder of folders) utimesSync(folder, new Date(0), new Date(0))

  await eventually('they are gone', 30_000, async () => expect(live.openFolders()).toEqual([]))
  await eventually('their servers have ended', 10_000, async () =>
    expect(pids.filter((pid) => existsSync(`/proc/${pid}/cwd`))).toEqual([]),
  )
})
