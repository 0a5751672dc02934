import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { mapLimit } from '../src/base/pool.ts'
import { until } from '../src/base/until.ts'
import { fromKubeconfig, type KubeApi } from '../src/kube/api/api.ts'
import type { Backup } from '../src/state/backups/backup.ts'
import { type Measurement, ratio } from './measurement.ts'

const applications = 100
const replicas = 3
/** Helm stores each revision of a release in a Secret. It is compressed and then encrypted, like random bytes. */
const releases = { revisions: 3, bytes: 8_000 }
const certificateBytes = 3_000

/** The cluster is deleted at the end, because its objects would slow other measurements down. */
export const backupSize: Measurement = {
  name: 'backup-size',
  title: 'Stored size of a backup',
  async run(bench) {
    await bench.deleteCluster()
    await bench.ensureCluster()
    const api = await fromKubeconfig(join(bench.folder, 'kubeconfig'), { timeoutMs: 60_000 })
    await moveIn(api).finally(api.close)
    const backups: Backup[] = []
    for (let round = 1; round <= bench.rounds; round += 1) {
      const { stdout } = await bench.holdfast(['backup', 'create', bench.cluster, '-o', 'json'])
      backups.push((JSON.parse(stdout) as [Backup])[0])
    }
    await bench.deleteCluster()
    const plain = backups.map(({ sizeBytes }) => sizeBytes / 1e6)
    const stored = backups.map(({ encrypted }) => (encrypted?.sizeBytes ?? Number.NaN) / 1e6)
    return [
      { name: 'snapshot', unit: 'MB', values: plain, judged: 'median' },
      { name: 'stored file', unit: 'MB', values: stored, judged: 'median' },
      ratio('ratio of the medians', stored, plain, 0.3),
    ]
  },
}

async function moveIn(api: KubeApi): Promise<void> {
  const names = Array.from({ length: applications }, (_, index) => `app-${index}`)
  await mapLimit(names, 4, (name) => install(api, name))
  const hasPods = async (): Promise<boolean> =>
    (await api.list('/api/v1/pods?labelSelector=app')).items.length === applications * replicas
  if (!(await until(hasPods, { timeoutMs: 5 * 60_000, everyMs: 2_000 })))
    throw new Error('the Deployments did not get their pods')
}

/** The pods stay pending, because the machines share one computer. */
async function install(api: KubeApi, name: string): Promise<void> {
  const labels = { app: name }
  const create = (group: string, resource: string, object: object, suffix = ''): Promise<unknown> =>
    api.create(`${group}/namespaces/${name}/${resource}`, {
      metadata: { name: name + suffix, labels },
      ...object,
    })
  const secret = (suffix: string, bytes: number): Promise<unknown> =>
    create('/api/v1', 'secrets', { data: { value: randomBytes(bytes).toString('base64') } }, suffix)
  const settings = Array.from({ length: 20 }, (_, index) => [
    `SETTING_${index}`,
    randomBytes(8).toString('hex'),
  ])
  const container = {
    name,
    image: `example.com/${name}@sha256:${randomBytes(32).toString('hex')}`,
    env: settings.slice(0, 5).map(([key, value]) => ({ name: key, value })),
    resources: { requests: { cpu: '100m', memory: '128Mi' } },
    readinessProbe: { httpGet: { path: '/healthz', port: 8080 } },
  }
  const template = { metadata: { labels }, spec: { containers: [container], nodeSelector: { pool: 'none' } } }
  await api.create('/api/v1/namespaces', { metadata: { name } })
  await create('/api/v1', 'configmaps', { data: Object.fromEntries(settings) })
  await create('/api/v1', 'services', { spec: { selector: labels, ports: [{ port: 8080 }] } })
  await secret('-tls', certificateBytes)
  for (let revision = 1; revision <= releases.revisions; revision += 1)
    await secret(`-v${revision}`, releases.bytes)
  await create('/apis/apps/v1', 'deployments', {
    spec: { replicas, selector: { matchLabels: labels }, template },
  })
}
