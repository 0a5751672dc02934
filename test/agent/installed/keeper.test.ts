import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { startKeeper } from '../../../src/agent/installed/keeper.ts'
import { configMap, pathOf } from '../../../src/agent/installed/manifest.ts'
import { type KubeApi, KubeApiError } from '../../../src/kube/api/api.ts'

/** An API that stores objects, selects them by label or name, and reports changes to watches. */
function memoryApi() {
  const objects = new Map()
  const watches = new Set<{ path: string; onEvent: (event: object) => void }>()
  const requests: string[] = []
  const refused = new Set<string>()
  let uid = 0
  function selects(selection: string, path: string, object): boolean {
    const { pathname, searchParams } = new URL(selection, 'https://api')
    if (!object || !path.startsWith(`${pathname}/`)) return false
    const label = searchParams.get('labelSelector')
    if (label) return object.metadata.labels?.[label] !== undefined
    return searchParams.get('fieldSelector') === `metadata.name=${object.metadata.name}`
  }
  function put(path: string, object?) {
    const before = objects.get(path)
    if (object) objects.set(path, { ...object, metadata: { uid: String(++uid), ...object.metadata } })
    else objects.delete(path)
    for (const { path: selection, onEvent } of watches) {
      if (selects(selection, path, object)) onEvent({ type: 'MODIFIED', object: objects.get(path) })
      else if (selects(selection, path, before)) onEvent({ type: 'DELETED', object: before })
    }
    return objects.get(path)
  }
  async function write(path: string, object?) {
    requests.push(`write ${path}`)
    if (refused.has(path)) throw new KubeApiError(400, 'Http400', 'admission webhook "no" denied the request')
    return put(path, object)
  }
  const api = {
    async tryGet(path: string) {
      requests.push(`get ${path}`)
      return objects.get(path)
    },
    create: (path: string, object) => write(`${path}/${object.metadata.name}`, object),
    replace: write,
    delete: (path: string) => write(path),
    async each(selection: string, onObject) {
      for (const [path, object] of objects) if (selects(selection, path, object)) onObject(object)
      return '1'
    },
    watch: (path: string, onEvent) => new Promise(() => watches.add({ path, onEvent })),
  } as unknown as KubeApi
  return { api, objects, watches, requests, refused, put }
}

const first = configMap('first', { a: '1' })
const second = configMap('second', { a: '1' })
const pods = {
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name: 'pods', namespace: 'kube-system' },
}
const component = (isOn = true) => [{ name: 'dns', isOn, manifests: [first, second, pods] }]
const pace = { graceMs: 20, watchAfterMs: 0, retryMs: 5, longestPauseMs: 20 }
const eventually = (look: () => void) => vi.waitFor(look, { timeout: 30_000, interval: 2 })

let ended: AbortController
beforeEach(() => {
  ended = new AbortController()
})
afterEach(() => ended.abort())

function started(ownPace = pace) {
  const memory = memoryApi()
  const said: (string | undefined)[] = []
  const options = {
    api: async () => memory.api,
    reportWaiting: (reason) => said.push(reason),
    signal: ended.signal,
  }
  return { ...memory, said, keeper: startKeeper(options, ownPace) }
}

async function installed(ownPace = pace) {
  const all = started(ownPace)
  all.keeper.keep(component())
  await all.keeper.isSettled(30_000)
  await eventually(() => expect(all.watches.size).toBe(2))
  all.requests.length = 0
  return all
}

test('the same components cost no request, and a deleted object returns', async () => {
  const { keeper, objects, requests, put } = await installed()

  keeper.keep(component())
  put(pathOf(second))

  await eventually(() => expect(objects.get(pathOf(second))).toMatchObject({ data: { a: '1' } }))
  expect(requests.filter((request) => !request.endsWith('/second'))).toEqual([])
})

test('a user who deletes an object has time to create another', async () => {
  const { keeper, requests, put } = await installed({ ...pace, graceMs: 600_000 })

  put(pathOf(first))

  expect(await keeper.isSettled(50)).toBe(false)
  expect(requests).toEqual([`get ${pathOf(first)}`])
})

test('a user’s own object stays, and Holdfast’s returns once it is deleted', async () => {
  const { keeper, objects, watches, put } = await installed()

  put(pathOf(first), configMap('first', { a: 'mine' }))
  await eventually(() => expect(watches.size).toBe(3))
  await keeper.isSettled(30_000)
  expect(objects.get(pathOf(first)).data).toEqual({ a: 'mine' })

  put(pathOf(first))
  await eventually(() => expect(objects.get(pathOf(first))?.data).toEqual({ a: '1' }))
})

test('a refused object is reported once and tried again, and holds up no other', async () => {
  const { keeper, objects, refused, requests, said } = started()
  refused.add(pathOf(first))

  keeper.keep(component())

  await eventually(() =>
    expect(requests.filter((one) => one === `write ${pathOf(first)}`).length).toBeGreaterThan(2),
  )
  expect([...objects.keys()]).toEqual([pathOf(second), pathOf(pods)])
  expect(said).toEqual([expect.stringMatching(/ConfigMap first.*webhook "no"/)])
  expect(await keeper.isSettled(0)).toBe(false)

  refused.clear()
  expect(await keeper.isSettled(30_000)).toBe(true)
  expect(said.at(-1)).toBeUndefined()
})

test('a component that is turned off goes, and comes back', async () => {
  const { keeper, objects } = await installed()

  keeper.keep(component(false))
  await keeper.isSettled(30_000)
  expect(objects.size).toBe(0)

  keeper.keep(component())
  await keeper.isSettled(30_000)
  expect(objects.size).toBe(3)
})

test('what a restore brings back is upgraded or removed again', async () => {
  const { keeper, objects, put } = await installed()
  const backup = new Map(objects)
  keeper.keep([
    { name: 'dns', isOn: true, manifests: [configMap('first', { a: '2' })] },
    { name: 'dns', isOn: false, manifests: [second] },
  ])
  await keeper.isSettled(30_000)

  for (const [path, object] of backup) put(path, object)

  await keeper.isSettled(30_000)
  expect(objects.get(pathOf(first)).data).toEqual({ a: '2' })
  expect(objects.has(pathOf(second))).toBe(false)
})

test('pods that a user took over keep what they need, until they are deleted', async () => {
  const { keeper, objects, put } = await installed()
  objects.get(pathOf(pods)).metadata.labels['app.kubernetes.io/managed-by'] = 'me'

  keeper.keep(component(false))

  expect(await keeper.isSettled(30_000)).toBe(true)
  expect(objects.size).toBe(3)

  put(pathOf(pods))
  await eventually(() => expect(objects.size).toBe(0))
})

test('an edit of a declared field is reverted, and other edits stay', async () => {
  const { keeper, objects, watches, put } = started()
  const manifest = configMap('proxy', { file: 'kind: ProxyConfiguration\na: 1\nb: 1\n' })
  const path = pathOf(manifest)
  keeper.keep([{ name: 'proxy', isOn: true, manifests: [manifest], declared: { file: { a: 1 } } }])
  await eventually(() => expect(watches.size).toBe(1))

  put(path, { ...objects.get(path), data: { file: 'kind: ProxyConfiguration\na: 2\nb: 2\n' } })

  await eventually(() => expect(objects.get(path).data.file).toBe('kind: ProxyConfiguration\na: 1\nb: 2\n'))
})
