import { once } from 'node:events'
import { createServer } from 'node:https'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { revisionsPerGeneration } from '../../src/core/quorum/records.ts'
import * as kube from '../../src/kube/api/api.ts'
import { collect } from '../../src/kube/api/collect.ts'
import { asOf, oldestRevision } from '../../src/kube/api/history.ts'
import { kubeletSync } from '../../src/kube/workloads/confirmed.ts'
import { writeBaseline } from '../../src/kube/workloads/stored-baseline.ts'
import { recordRestored } from '../../src/operations/baseline/restored.ts'
import { createAuthority, issueCertificate } from '../../src/state/pki/certificates.ts'
import { readyNode, standInApi } from '../kube/smoke-test/stand-in-api.ts'
import { declare, testOperation } from './support.ts'

const usual = { ...kubeletSync }
beforeEach(() => void Object.assign(kubeletSync, { withinMs: 0 }))
afterEach(() => {
  Object.assign(kubeletSync, usual)
  vi.restoreAllMocks()
})

const backedUpAt = '2020-01-01T00:00:00Z'
const restoredRevision = revisionsPerGeneration + 900
const leases = '/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases'

const { kubeApi, KubeApiError } = kube

/** A stand-in with revisions. A second one serves the objects as they were at the last compaction. */
async function withHistory() {
  const [now, past] = [await standInApi(), await standInApi()]
  const etcd = {
    revision: 1,
    compacted: 0,
    compact() {
      etcd.compacted = etcd.revision
      past.world.nodes = structuredClone(now.world.nodes)
      for (const [path, object] of now.world.objects) past.world.objects.set(path, structuredClone(object))
    },
  }
  const wrap = (live) => ({
    ...live,
    async each(path, onObject, options = {}) {
      const { revision = etcd.revision } = options
      if (revision < etcd.compacted) throw new KubeApiError(410, 'Expired', 'too old')
      await (options.revision === etcd.compacted ? past.api : live).each(path, onObject, options)
      return String(revision)
    },
  })
  vi.spyOn(kube, 'kubeApi').mockImplementation((connection) => wrap(kubeApi(connection)))
  return { ...now, api: wrap(now.api), etcd }
}

/** Three nodes, and a Deployment with a pod on each of the first two. What is set up before `restore` is the backup. */
async function shop() {
  const { api, world, etcd, caPem } = await withHistory()
  const { operation, events, remove } = testOperation()
  onTestFinished(remove)
  const stop = new AbortController()
  const cluster = {
    name: 'try',
    declaration: declare(),
    controlPlane: async () => ({ administrator: async () => ({ server: api.server, caPem }) }),
  }
  const next = () => String(++etcd.revision)

  function renew(...nodes: string[]) {
    for (const name of nodes)
      world.objects.set(`${leases}/${name}`, {
        metadata: { name, resourceVersion: next(), managedFields: [{ time: backedUpAt }] },
      })
  }

  /** @param counted how many pods the controller reports as ready */
  function deploy({
    name = 'web',
    ready = ['a', 'b'],
    failing = [],
    counted = ready.length,
    crashedAt = undefined,
  } = {}) {
    const replicas = ready.length + failing.length
    world.objects.set(`/apis/apps/v1/deployments/${name}`, {
      metadata: { namespace: 'shop', name, uid: name, resourceVersion: next() },
      spec: { replicas, selector: { matchLabels: { app: name } } },
      status: { replicas, updatedReplicas: replicas, readyReplicas: counted },
    })
    for (const [at, nodeName] of [...ready, ...failing].entries()) {
      const isReady = at < ready.length
      const terminated = { exitCode: 7, reason: 'Error', finishedAt: crashedAt }
      const state = isReady ? { running: {} } : { terminated }
      const history = crashedAt && { restartCount: 9, lastState: { terminated } }
      const pod = {
        metadata: {
          namespace: 'shop',
          name: `${name}-${at}`,
          labels: { app: name, 'pod-template-hash': 'x' },
          ownerReferences: [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name: `${name}-x` }],
        },
        spec: { nodeName, containers: [] },
        status: {
          conditions: [{ type: 'Ready', status: isReady ? 'True' : 'False' }],
          containerStatuses: [{ name: 'app', ready: isReady, state, ...history }],
        },
      }
      for (const list of ['/api/v1/pods', '/api/v1/namespaces/shop/pods'])
        world.objects.set(`${list}/${name}-${at}`, pod)
    }
  }

  /** As `etcdutl snapshot restore --bump-revision --mark-compacted`. Then these kubelets report. */
  function restore(reporting = ['a', 'b', 'c']) {
    etcd.revision = restoredRevision
    etcd.compact()
    renew(...reporting)
  }

  async function compare(comparison = {}) {
    const own = { ...operation, stop: stop.signal, comparison: { timeoutMs: 1, ...comparison } }
    const recorded = await recordRestored(own, cluster)
    return recorded.finish('restore', 'To undo it: this').catch((error) => error)
  }

  const said = (wanted: string) => events.flatMap(({ type, message }) => (type === wanted ? message : []))
  renew('a', 'b', 'c')
  deploy()
  return {
    api,
    world,
    etcd,
    stop,
    renew,
    deploy,
    restore,
    compare,
    said,
    untilWaiting: () => vi.waitFor(() => expect(said('note').join()).toContain('API is back'), 30_000),
    lose(name: string) {
      world.nodes = world.nodes.map((node) =>
        node.metadata.name === name ? { ...readyNode(name), status: {} } : node,
      )
    },
  }
}

test('a healthy cluster passes without a word, and nothing is written', async () => {
  const { world, restore, compare, said } = await shop()
  restore()
  const methods = new Set()
  world.refuse = (request) => void methods.add(request.split(' ')[0])

  expect(await compare()).toBeUndefined()

  expect([said('note'), said('warning'), [...methods]]).toEqual([[], [], ['GET']])
})

test('an application fails although its status was rewritten before the first read', async () => {
  const { deploy, restore, compare } = await shop()
  restore()
  deploy({ ready: [], failing: ['a', 'b'] })

  const error = await compare()

  expect(error).toMatchObject({ code: 'regression', exitCode: 3 })
  expect(error.message).toMatch(
    /restore of try is complete.*\n +shop\/Deployment\/web has 0 of 2 .* on a: .*code 7/,
  )
  expect(error.remedy).toMatch(/Do not repeat the restore.*To undo it: this/)
})

test.each([
  ['its kubelet has not reported', ['a', 'c'], ['a', 'b', 'c']],
  ['its node has been deleted', ['a', 'b', 'c'], ['a', 'c']],
])('a pod that was ready in the backup does not count if %s', async (_, reporting, nodes) => {
  const { world, restore, compare } = await shop()
  restore(reporting)
  world.nodes = nodes.map((name) => readyNode(name))

  expect((await compare()).message).toMatch(/1 of 2 replicas ready: pod web-1 on b: its node is gone/)
})

test('a kubelet gets time to correct its pods, and a stale count of the controller hides nothing', async () => {
  const { world, deploy, restore, compare } = await shop()
  kubeletSync.withinMs = 1_500
  restore()
  let nodeLists = 0
  // The first list finds the heartbeats.
  world.refuse = (request) => {
    if (request === 'GET /api/v1/nodes' && ++nodeLists === 2)
      deploy({ ready: ['a'], failing: ['b'], counted: 2 })
  }

  expect((await compare()).message).toContain('1 of 2 replicas ready')
})

test('it says that the API is back, and waits for pods to be replaced', async () => {
  const { world, deploy, restore, compare, untilWaiting, said } = await shop()
  restore(['c'])
  world.nodes = [readyNode('c')]
  const compared = compare({ timeoutMs: 60_000 })

  await untilWaiting()
  deploy({ ready: ['c', 'c'] })

  expect([await compared, said('warning')]).toEqual([undefined, []])
})

test('replicas on an unreachable node are named, but a workload needs one that is ready', async () => {
  const { deploy, restore, lose, compare, said } = await shop()
  deploy({ name: 'single', ready: ['b'] })
  restore(['a', 'c'])
  lose('b')

  const error = await compare()
  const accepted = await compare({ acceptedOutages: ['shop/deployment/single'] })

  expect(error.message.match(/shop\/\S+/g)).toEqual(['shop/Deployment/single'])
  expect(accepted).toBeUndefined()
  expect(said('warning')).toEqual([
    expect.stringMatching(/^shop\/Deployment\/single .*\(b\).*five minutes/),
    expect.stringMatching(/\(b\).*: shop\/Deployment\/web$/),
  ])
})

test.each([
  ['is not waited for if no node has room for it', undefined, undefined],
  ['must become ready once it has a node', 'c', 'regression'],
])('the replacement of a replica on an unreachable node %s', async (_, node, code) => {
  const { world, deploy, restore, lose, compare } = await shop()
  restore(['a', 'c'])
  lose('b')
  const { metadata, ...old } = world.objects.get('/api/v1/pods/web-1')
  deploy({ ready: ['a'], failing: [node] })
  world.objects.set('/api/v1/pods/old', {
    ...old,
    metadata: { ...metadata, name: 'old', deletionTimestamp: backedUpAt },
  })

  expect((await compare())?.code).toBe(code)
})

test('a node that reports but is not ready excuses nothing', async () => {
  const { restore, lose, compare } = await shop()
  restore()
  lose('b')

  expect(await compare()).toMatchObject({ code: 'regression' })
})

test('what was broken or flapping in an old backup may go on failing', async () => {
  const { deploy, restore, compare, said } = await shop()
  deploy({ ready: ['a'], failing: ['b'] })
  deploy({ name: 'flapping', ready: ['a'], crashedAt: '2019-12-31T23:58:00Z' })
  restore()
  deploy({ name: 'flapping', ready: [], failing: ['a'] })

  expect(await compare()).toBeUndefined()

  expect(said('note')).toEqual([expect.stringMatching(/Deployment\/web and shop\/Deployment\/flapping$/)])
})

test("an unfinished change's baseline is neither used nor deleted", async () => {
  const { api, world, deploy, restore, compare } = await shop()
  const workloads = { 'shop/Deployment/web': { revision: 'web/undefined', desired: 2, ready: 2 } }
  const rest = { nodes: {}, passed: {}, changed: [], suspects: [], pending: [] }
  await writeBaseline(api, { recordedAt: backedUpAt, workloads, ...rest })
  deploy({ ready: ['a'], failing: ['b'] })
  restore()

  expect(await compare()).toBeUndefined()

  expect(world.objects.has('/api/v1/namespaces/kube-system/configmaps/holdfast-baseline')).toBe(true)
})

test('a workload that has been deleted since is named, and one that was scaled down is not missed', async () => {
  const { world, deploy, restore, compare, said } = await shop()
  deploy({ name: 'engine' })
  restore()
  world.objects.delete('/apis/apps/v1/deployments/engine')
  deploy({ ready: [] })

  expect(await compare()).toBeUndefined()

  expect(said('warning')).toEqual([expect.stringContaining('shop/Deployment/engine (deleted)')])
})

test('after a later compaction, what has failed already is named as not compared', async () => {
  const { etcd, deploy, renew, restore, compare, said } = await shop()
  restore()
  deploy({ ready: [], failing: ['a', 'b'] })
  etcd.compact()
  renew('a', 'b', 'c')

  expect(await compare()).toBeUndefined()

  expect(said('warning')).toEqual([expect.stringContaining('not compared')])
  expect(said('note')).toEqual([expect.stringContaining('shop/Deployment/web')])
})

test.each([
  ['the workloads cannot be read', 1],
  ['the timeout is 0', 0],
])('it says that it has compared nothing if %s', async (_, timeoutMs) => {
  const { world, deploy, restore, compare, said } = await shop()
  restore()
  deploy({ ready: [], failing: ['a', 'b'] })
  if (timeoutMs > 0) world.refuse = () => [503, 'starting']

  expect(await compare({ timeoutMs })).toBeUndefined()

  expect(said('warning')).toEqual([expect.stringContaining('not compared')])
})

test.each([
  ['interrupted', 60_000, ({ stop }) => stop.abort()],
  ['cluster-incomplete', 3_000, ({ world }) => Object.assign(world, { refuse: () => [503, 'down'] })],
])('a wait that ends as %s does not ask for another restore', async (code, timeoutMs, end) => {
  const bed = await shop()
  bed.restore([])
  const compared = bed.compare({ timeoutMs })

  await bed.untilWaiting()
  end(bed)

  expect(await compared).toMatchObject({ code, remedy: expect.stringContaining('Do not repeat') })
})

test.each([0, 1, 2, 7, 1_000])('the oldest revision is found after %i writes', async (writes) => {
  const { api, etcd, restore } = await shop()
  restore([])
  etcd.revision += writes

  expect(await oldestRevision(api)).toBe(restoredRevision)
})

test('only the first page of an old list names its revision, as the apiserver demands', async () => {
  const authority = await createAuthority('kubernetes')
  const { certPem, keyPem } = await issueCertificate(authority, {
    commonName: 'api',
    ipAddresses: ['127.0.0.1'],
    usages: 'server',
  })
  const server = createServer({ cert: certPem, key: keyPem }, ({ url }, response) => {
    const metadata = url.includes('continue') ? {} : { continue: 'token' }
    response.end(JSON.stringify({ metadata, items: [{ url }] }))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const api = kubeApi({ server: `https://127.0.0.1:${server.address().port}`, ca: authority.certPem })
  onTestFinished(() => {
    api.close()
    server.close()
  })

  expect(await collect(asOf(api, 7), '/pods', ({ url }) => [url])).toEqual([
    '/pods?limit=500&resourceVersion=7&resourceVersionMatch=Exact',
    '/pods?limit=500&continue=token',
  ])
})
