import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { mkdir, mkdtemp, readFile, symlink } from 'node:fs/promises'
import type { RequestListener, ServerResponse } from 'node:http'
import { createServer } from 'node:net'
import { dirname, join } from 'node:path'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { volumeFor } from '../src/agent/addons/storage/volumes.ts'
import { adminConf } from '../src/agent/context.ts'
import { lineOf, type Orders, workloadsSocket } from '../src/agent/workloads/protocol.ts'
import { workloadsNodeFlags } from '../src/agent/workloads/supervise.ts'
import { bundleAgent } from '../src/assets/agent-bundle.ts'
import { until } from '../src/base/until.ts'
import { recycleBinKey } from '../src/core/plan/recycle-bin.ts'
import { declarationFromFlags } from '../src/spec/flags.ts'
import type { Measurement } from './measurement.ts'
import { serveApi } from './stand-in-api.ts'

const count = 5_000
/** By then, every add-on and its watches have started. */
const shortestRunMs = 15_000
/** As in the unit of the workloads process, on a machine with 4 GB. */
const flags = [...workloadsNodeFlags, '--max-old-space-size=1024']
const env = { MALLOC_ARENA_MAX: '1', MALLOC_TRIM_THRESHOLD_: '65536', UV_THREADPOOL_SIZE: '2' }
/** The process gets its own directories, and cannot change this machine's network. */
const isolated = [
  ...['--map-root-user', '--mount', 'sh', '-ec'],
  'node=$1; shift; exec 3<"$node"; for one in run opt var/lib etc; do mount -n --rbind "$one" "/$one"; done; exec /proc/self/fd/3 "$@"',
  'sh',
]
const agents = { local: 'clouds/local/agent-main.ts', hosts: 'control-plane/kubeadm/agent/main.ts' }

export const recycleBin: Measurement = {
  name: 'recycle-bin',
  runsSource: true,
  title: 'Memory with 5,000 volumes',
  runsOnce: true,
  async run({ folder }) {
    const measure = async (cloud: keyof typeof agents) => ({
      name: `workloads process (${cloud}), peak`,
      unit: 'MB' as const,
      values: [await peakMegabytes(cloud, await mkdtemp(join(folder, 'bin-')))],
      judged: 'worst' as const,
      atMost: 90,
    })
    return [await measure('local'), await measure('hosts')]
  },
}

/** Runs the coordinating master's workloads process until it has marked every volume of the built-in provisioner. */
async function peakMegabytes(cloud: keyof typeof agents, root: string): Promise<number> {
  const bundle = await bundleAgent(join(import.meta.dirname, '../src', agents[cloud]), root)
  const pairs = Array.from({ length: count }, (_, index) =>
    boundPair(index, cloud === 'hosts' ? `node-${index % 50}` : undefined),
  )
  const folders = ['run', 'opt/holdfast/bin', dirname(adminConf)]
  for (const path of [...folders, ...pairs.map(({ volume }) => volume.spec.local.path)])
    await mkdir(join(root, path), { recursive: true })
  await symlink('/bin/true', join(root, 'opt/holdfast/bin/nft'))
  const marked = new Set<string>()
  const close = await serveApi(volumesApi(pairs, marked), join(root, adminConf))
  const line = lineOf(orders(cloud))
  const agent = createServer((socket) => socket.on('data', () => socket.write(line)).on('error', () => {}))
  agent.listen(join(root, workloadsSocket))
  const words = [...isolated, process.execPath, ...flags, bundle.path, 'workloads']
  const child = spawn('unshare', words, { cwd: root, env, stdio: ['ignore', 'ignore', 'inherit'] })
  try {
    await sleep(shortestRunMs)
    await until(() => marked.size === count || child.exitCode !== null, { timeoutMs: 300_000, everyMs: 200 })
    if (marked.size < count) throw new Error(`only ${marked.size} volumes were marked`)
    await sleep(3_000)
    return Number(/^VmHWM:\s+(\d+)/m.exec(await readFile(`/proc/${child.pid}/status`, 'utf8'))?.[1]) / 1000
  } finally {
    child.kill()
    agent.close()
    close()
  }
}

function orders(cloud: string): Orders {
  const cluster = declarationFromFlags({ name: 'large', cloud: 'local' }).declaration?.cluster
  if (!cluster) throw new Error('the default cluster is invalid')
  cluster.spec.recycleBin = {}
  cluster.spec.addons.loadBalancer = cloud === 'local'
  const identity = { cluster: 'large', machineId: 'node-0', role: 'master', address: '127.0.0.1' }
  return { identity: identity as Orders['identity'], cluster, declared: cluster, coordinates: true }
}

const managedFields: object[] = [
  {
    manager: 'kube-controller-manager',
    fieldsV1: Object.fromEntries(Array.from({ length: 80 }, (_, index) => [`f:field-${index}`, {}])),
  },
]
/** Without it, a marked volume would count as changed by someone else, and be left alone. */
const ownFields = {
  manager: 'holdfast',
  fieldsV1: { 'f:metadata': { 'f:labels': { [`f:${recycleBinKey}`]: {} } } },
}

function boundPair(index: number, node: string | undefined) {
  const stored = () => ({ uid: randomUUID(), resourceVersion: '1', managedFields })
  const status = { phase: 'Bound' as const, lastPhaseTransitionTime: new Date(index * 1000).toISOString() }
  const claim = {
    metadata: { namespace: `team-${index % 200}`, name: `data-database-${index}`, ...stored() },
    spec: { storageClassName: 'standard', resources: { requests: { storage: '10Gi' } } },
    status,
  }
  const { metadata, spec } = volumeFor(claim, 'Delete', node)
  return { claim, volume: { metadata: { ...metadata, ...stored() }, spec, status } }
}

/** Lists PVs and PVCs in pages, and sends each patched PV to its watchers. */
function volumesApi(pairs: ReturnType<typeof boundPair>[], marked: Set<string>): RequestListener {
  const volumes = new Map(pairs.map(({ volume }) => [volume.metadata.name, volume]))
  const lists: Record<string, object[]> = {
    persistentvolumes: [...volumes.values()],
    persistentvolumeclaims: pairs.map(({ claim }) => claim),
  }
  const watchers: ServerResponse[] = []
  return async (request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? '', 'https://api')
    const name = pathname.split('/').at(-1) ?? ''
    const object = volumes.get(name)
    if (object) {
      const patch = (await json(request)) as typeof object
      Object.assign(object.metadata, patch.metadata, {
        annotations: { ...object.metadata.annotations, ...patch.metadata.annotations },
        resourceVersion: String(1 + marked.add(name).size),
        managedFields: [...managedFields, ownFields],
      })
      Object.assign(object.spec, patch.spec)
      for (const watcher of watchers) watcher.write(`${JSON.stringify({ type: 'MODIFIED', object })}\n`)
      response.end(JSON.stringify(object))
    } else if (searchParams.has('watch')) {
      if (name === 'persistentvolumes') watchers.push(response)
      response.flushHeaders()
    } else {
      const [all, from] = [lists[name] ?? [], Number(searchParams.get('continue'))]
      const to = from + Number(searchParams.get('limit'))
      const metadata = { resourceVersion: '1', ...(to < all.length && { continue: String(to) }) }
      response.end(JSON.stringify({ metadata, items: all.slice(from, to) }))
    }
  }
}
