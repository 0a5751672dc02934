import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import type { RequestListener, ServerResponse } from 'node:http'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { workloadsNodeFlags } from '../src/agent/workloads/supervise.ts'
import { bundleAgent } from '../src/assets/agent-bundle.ts'
import { until } from '../src/base/until.ts'
import type { Measurement } from './measurement.ts'
import { serveApi } from './stand-in-api.ts'

const count = 5_000
const driver = 'disks.example.com'
/** As in the unit of the workloads process, on a machine with 4 GB. */
const flags = [...workloadsNodeFlags, '--max-old-space-size=1024']
const env = { MALLOC_ARENA_MAX: '1', MALLOC_TRIM_THRESHOLD_: '65536', UV_THREADPOOL_SIZE: '2' }

export const recycleBin: Measurement = {
  name: 'recycle-bin',
  title: 'Memory with 5,000 volumes',
  runsOnce: true,
  async run({ folder }) {
    const { path } = await bundleAgent(join(import.meta.dirname, 'recycle-bin-process.ts'), folder)
    const values = [await peakMegabytes(path, join(folder, 'stand-in-kubeconfig'))]
    return [
      { name: 'recycle bin and storage controllers, peak', unit: 'MB', values, judged: 'worst', atMost: 90 },
    ]
  },
}

async function peakMegabytes(bundle: string, kubeconfig: string): Promise<number> {
  const marked = new Set<string>()
  const close = await serveApi(volumesApi(marked), kubeconfig)
  const child = spawn(process.execPath, [...flags, bundle, kubeconfig], { env, stdio: 'inherit' })
  try {
    if (!(await until(() => marked.size === count, { timeoutMs: 300_000, everyMs: 200 })))
      throw new Error(`only ${marked.size} volumes were marked`)
    await sleep(3_000)
    return Number(/^VmHWM:\s+(\d+)/m.exec(await readFile(`/proc/${child.pid}/status`, 'utf8'))?.[1]) / 1000
  } finally {
    child.kill()
    close()
  }
}

const managedFields = [
  { fieldsV1: Object.fromEntries(Array.from({ length: 80 }, (_, index) => [`f:field-${index}`, {}])) },
]

function boundPair(index: number) {
  const claimRef = { namespace: `team-${index % 200}`, name: `data-database-${index}`, uid: randomUUID() }
  const name = `pvc-${claimRef.uid}`
  const metadata = {
    resourceVersion: '1',
    annotations: { 'pv.kubernetes.io/provisioned-by': driver },
    managedFields,
  }
  const spec = { accessModes: ['ReadWriteOnce'], storageClassName: 'standard', capacity: { storage: '10Gi' } }
  const status = { phase: 'Bound', lastPhaseTransitionTime: new Date().toISOString() }
  return {
    claim: { metadata: { ...metadata, ...claimRef }, spec: { ...spec, volumeName: name }, status },
    volume: {
      metadata: { ...metadata, name, uid: randomUUID() },
      spec: {
        ...spec,
        claimRef,
        csi: { driver, volumeHandle: name },
        persistentVolumeReclaimPolicy: 'Delete',
      },
      status,
    },
  }
}

/** Lists PVs and PVCs in pages, and sends each patched PV to its watchers. */
function volumesApi(marked: Set<string>): RequestListener {
  const pairs = Array.from({ length: count }, (_, index) => boundPair(index))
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
      Object.assign(object.metadata, patch.metadata, { resourceVersion: String(1 + marked.add(name).size) })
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
