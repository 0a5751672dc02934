import { serveApi } from '../../bench/stand-in-api.ts'
import { removeDeadNodes } from '../../src/agent/seats/duties/dead-nodes.ts'
import { keepSuccessors } from '../../src/agent/seats/duties/successors.ts'
import { kubeApi } from '../../src/kube/api/api.ts'
import { readKubeconfig } from '../../src/state/pki/kubeconfig.ts'
import { keys } from '../../src/state/store/keys.ts'
import { givePki, testOperation } from './support.ts'

const isObject = (value: unknown) => typeof value === 'object' && value !== null && !Array.isArray(value)

function merged(object, patch) {
  if (!isObject(patch)) return patch
  const result = { ...object }
  for (const [key, value] of Object.entries(patch))
    if (value === null) delete result[key]
    else result[key] = merged(result[key], value)
  return result
}

export const ready = { conditions: [{ type: 'Ready', status: 'True' }] }

/** An instant cloud, and an apiserver that keeps objects by path and checks resource versions. */
export async function clusterWithNodes() {
  const setup = testOperation()
  const { operation, cloud } = setup
  const objects = new Map()
  const hooks = { before: (_method: string, _path: string): number | undefined => undefined }
  let [version, clockMs] = [0, Date.now() - 3600_000]

  function put(path: string, object) {
    objects.set(path, merged(object, { metadata: { resourceVersion: String(++version) } }))
    return objects.get(path)
  }

  function answer(method: string, path: string, body): [number, object] {
    const refusal = hooks.before(method, path)
    if (refusal) return [refusal, { kind: 'Status', message: 'denied' }]
    const found = objects.get(path)
    const failure = (code: number, reason: string): [number, object] => [code, { kind: 'Status', reason }]
    if (method === 'POST') {
      const own = `${path}/${body.metadata.name}`
      return objects.has(own) ? failure(409, 'AlreadyExists') : [201, put(own, body)]
    }
    if (method === 'GET' && /\/v1\/[a-z]+$/.test(path)) {
      const items = [...objects].flatMap(([key, one]) => (key.startsWith(`${path}/`) ? one : []))
      return [200, { metadata: {}, items }]
    }
    if (!found) return failure(404, 'NotFound')
    if (method === 'DELETE') objects.delete(path)
    if (method !== 'PATCH') return [200, found]
    const { resourceVersion = found.metadata.resourceVersion } = body.metadata ?? {}
    return resourceVersion === found.metadata.resourceVersion
      ? [200, put(path, merged(found, body))]
      : failure(409, 'Conflict')
  }

  const file = `${operation.kubeconfig.files[0]}-api`
  const close = await serveApi(async (request, response) => {
    const text = Buffer.concat(await request.toArray()).toString()
    const [status, body] = answer(request.method, request.url.split('?')[0], text && JSON.parse(text))
    response.writeHead(status).end(JSON.stringify(body))
  }, file)
  const kubeconfig = await readKubeconfig(file)
  const api = kubeApi(kubeconfig)
  const provider = await operation.controlPlaneProvider('local')
  const administrator = () => ({ server: kubeconfig.server, caPem: kubeconfig.ca })
  operation.controlPlaneProvider = async () => ({
    ...provider,
    open: async () => ({ administrator, createKeys() {} }),
  })
  await givePki(operation)

  const nodeOf = (id: string) => objects.get(`/api/v1/nodes/${id}`)
  const time = () => new Date(clockMs).toISOString()

  /** Each machine starts a minute after the last one. */
  function launch(id: string, { zone = 'a', group = 'nodes', role = 'node', userData = undefined } = {}) {
    clockMs += 60_000
    const machine = { id, group, role, zone, state: 'running', address: '127.0.0.1', bootedAt: time() }
    cloud.inventory.machines.push({ ...machine, userData })
  }

  function register(id: string, more = {}) {
    const { zone, group } = cloud.inventory.machines.find((one) => one.id === id)
    const labels = {
      'kubernetes.io/hostname': id,
      'topology.kubernetes.io/zone': zone,
      'holdfast.dev/group': group,
    }
    const metadata = { name: id, creationTimestamp: time(), labels }
    put(`/api/v1/nodes/${id}`, merged({ metadata, spec: {}, status: ready }, more))
  }

  function kill(id: string) {
    clockMs += 60_000
    put(`/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/${id}`, {
      spec: { renewTime: time() },
    })
    cloud.inventory.machines = cloud.inventory.machines.filter((one) => one.id !== id)
  }

  /** @returns one round of a new coordinating master */
  function coordinator(now?: () => number) {
    const recallAll = async (prefix: string) =>
      (await operation.store.entries(prefix)).map((stored) => ({ key: stored.key, stored }))
    const context = {
      store: { recallAll },
      identity: { cluster: 'try' },
      provider: {},
      workloads: { assign() {} },
    }
    const successors = keepSuccessors(context, now)
    const remove = removeDeadNodes(context, successors.remember)
    return async () => {
      const { items } = await api.list('/api/v1/nodes')
      const nodes = new Map(items.map((one) => [one.metadata.name, one]))
      const observation = { nodes, machines: cloud.inventory.machines }
      await remove(api, observation)
      await successors.fill(api, observation)
    }
  }

  return {
    ...setup,
    hooks,
    put,
    nodeOf,
    launch,
    register,
    kill,
    coordinator,
    join(id: string, more = {}, where = {}) {
      launch(id, where)
      register(id, more)
    },
    recorded: () =>
      Object.keys(
        objects.get('/api/v1/namespaces/kube-system/configmaps/holdfast-replaced-nodes')?.data ?? {},
      ),
    async markAsRun() {
      const genesis = { uuid: 'u', generation: 1, attempt: 1, phase: 'formed', founders: [] }
      await operation.store.put(keys.genesis('try', 'main'), JSON.stringify(genesis))
    },
    async close() {
      api.close()
      await close()
      setup.remove()
    },
  }
}
