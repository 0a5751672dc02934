import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { apiTarget } from '../src/features/drills/api-client.ts'
import {
  acknowledged,
  type LoadGenerator,
  startLoadGenerator,
} from '../src/features/drills/load-generator.ts'
import { readBack } from '../src/features/drills/readback.ts'
import type { Backup } from '../src/state/backups/backup.ts'
import { throughLibrary } from './library.ts'
import { loseFollowers } from './masters.ts'
import { type Bench, type Figure, inSeconds, type Measurement, ratio } from './measurement.ts'
import { processorSeconds } from './processor.ts'
import { ensureUpTimed } from './time-up.ts'

const megabytes = 100
const deployments = 200
const backupIntervalSeconds = 15 * 60
const restMs = 15_000

/** With 100 MB of data in etcd: a backup, the restoration of that backup, and two of three masters lost for good. */
export const recovery: Measurement = {
  name: 'recovery',
  title: '100 MB backups and quorum loss',
  async run(bench) {
    await ensureUpTimed(bench)
    await bench.ensureCluster()
    const small = await restoreBothWays(bench, 'new cluster')
    await loseFollowers(bench, 2)
    const { secondsUntil } = await bench.holdfast(['recover', bench.cluster, '--yes'])
    small.push(
      inSeconds('new cluster: `recover` until three masters pass validation', [
        secondsUntil('is ready again'),
      ]),
    )
    await fill(bench)
    const shares: number[] = []
    const delays: number[] = []
    const restored: number[] = []
    const recovered: number[] = []
    const served: number[] = []
    const lost: number[] = []
    for (let round = 1; round <= bench.rounds; round += 1) {
      const { share, delayMs, id } = await backUp(bench)
      shares.push(share)
      delays.push(delayMs)
      restored.push((await bench.holdfast(['etcd', 'restore', id, '--name', bench.cluster, '--yes'])).seconds)
      const load = await write(bench)
      await loseFollowers(bench, 2)
      // `up` runs without load too.
      const written = await load.stop()
      const run = await bench.holdfast(['recover', bench.cluster, '--yes'])
      bench.say(run.stderr)
      served.push(run.secondsUntil('Wait for the cluster'))
      recovered.push(run.secondsUntil('is ready again'))
      lost.push(await countLost(bench, written))
      bench.say(
        `round ${round}: restore ${restored.at(-1)?.toFixed(1)} s, recover ${recovered.at(-1)?.toFixed(1)} s, ${lost.at(-1)} lost`,
      )
    }
    await addDeployments(bench)
    const large = await restoreBothWays(bench, `${megabytes} MB and ${deployments} Deployments`)
    await bench.holdfast([
      '--name',
      bench.cluster,
      'kubectl',
      'delete',
      'deployments',
      '--selector=bench=filling',
    ])
    return [
      {
        name: 'backup cost, as a share of one CPU over 15 minutes',
        unit: '%',
        values: shares,
        judged: 'worst',
        atMost: 5,
      },
      {
        name: 'slowest request during a backup, compared with just before',
        unit: 's',
        values: delays.map((ms) => ms / 1000),
        judged: 'median',
      },
      {
        name: '`etcd restore` until three voters have the data and validation passes',
        unit: 's',
        values: restored,
        judged: 'median',
        atMost: 60,
      },
      {
        name: '`recover` from one master of three until the API responds',
        unit: 's',
        values: served,
        judged: 'median',
      },
      {
        name: '`recover` until three masters pass validation',
        unit: 's',
        values: recovered,
        judged: 'median',
      },
      ratio('ratio of the medians, that time to `up`', recovered, bench.upSeconds, 1.3),
      { name: 'acknowledged writes lost', unit: '', values: lost, judged: 'worst', atMost: 0 },
      ...small,
      ...large,
    ]
  },
}

/** The title of a restore's last step. */
const comparing = 'Check that applications work again'

/** Restores one backup through the library and through the command line. */
async function restoreBothWays(bench: Bench, input: string): Promise<Figure[]> {
  const cluster = await throughLibrary(bench)
  const [{ id = '' } = {}] = await cluster.backup()
  const beganMs = performance.now()
  let comparingMs = Number.NaN
  await cluster.restore(id, {
    onEvent(event) {
      if (event.type === 'step-started' && event.title === comparing) comparingMs = performance.now()
    },
  })
  const endedMs = performance.now()
  const run = await bench.holdfast(['etcd', 'restore', id, '--name', bench.cluster, '--yes'])
  return [
    inSeconds(`${input}: \`etcd restore\``, [run.seconds]),
    inSeconds(`${input}: its comparison of applications`, [run.seconds - run.secondsUntil(comparing)]),
    inSeconds(`${input}: the library’s \`restore()\``, [(endedMs - beganMs) / 1000]),
    inSeconds(`${input}: the library’s comparison of applications`, [(endedMs - comparingMs) / 1000]),
  ]
}

/** They have no replicas, because the machines have no room for so many pods. */
function addDeployments(bench: Bench): Promise<void> {
  const items = Array.from({ length: deployments }, (_, index) => {
    const labels = { app: `filling-${index}` }
    const template = { metadata: { labels }, spec: { containers: [{ name: 'app', image: 'none' }] } }
    return {
      apiVersion: 'apps/v1',
      kind: 'Deployment',
      metadata: { name: labels.app, namespace: 'default', labels: { bench: 'filling' } },
      spec: { replicas: 0, selector: { matchLabels: labels }, template },
    }
  })
  return apply(bench, items)
}

function fill(bench: Bench): Promise<void> {
  const size = 900_000
  const items = Array.from({ length: Math.ceil((megabytes * 1e6) / size) }, (_, index) => ({
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { name: `filling-${index}`, namespace: 'default' },
    data: { filling: 'x'.repeat(size) },
  }))
  return apply(bench, items)
}

async function apply(bench: Bench, items: readonly object[]): Promise<void> {
  const file = join(bench.folder, 'filling.json')
  writeFileSync(file, JSON.stringify({ apiVersion: 'v1', kind: 'List', items }))
  await bench.holdfast(['--name', bench.cluster, 'kubectl', 'apply', '--server-side', '-f', file])
}

const write = (bench: Bench): Promise<LoadGenerator> =>
  startLoadGenerator({
    kubeconfig: { path: join(bench.folder, 'kubeconfig') },
    context: `holdfast-${bench.cluster}`,
  })

async function backUp(bench: Bench): Promise<{ share: number; delayMs: number; id: string }> {
  const load = await write(bench)
  const began = [performance.now(), processorSeconds()] as const
  await sleep(restMs)
  const before = [performance.now(), processorSeconds()] as const
  const since = performance.timeOrigin + before[0]
  const { stdout } = await bench.holdfast(['backup', 'create', bench.cluster, '--output', 'json'])
  const after = [performance.now(), processorSeconds()] as const
  const { records } = await load.stop()
  const idle = (before[1] - began[1]) / (before[0] - began[0])
  const work = after[1] - before[1] - idle * (after[0] - before[0])
  const slowest = (during: boolean): number =>
    Math.max(
      ...records.filter((one) => one.endedMs > since === during).map((one) => one.endedMs - one.startedMs),
    )
  const main = (JSON.parse(stdout) as Backup[]).find(({ etcd }) => etcd === 'main')
  if (!main) throw new Error('there is no backup of etcd main')
  return {
    share: (100 * Math.max(0, work)) / backupIntervalSeconds,
    delayMs: Math.max(0, slowest(true) - slowest(false)),
    id: main.id,
  }
}

async function countLost(
  bench: Bench,
  { namespace, records }: Awaited<ReturnType<LoadGenerator['stop']>>,
): Promise<number> {
  const target = await apiTarget({ path: join(bench.folder, 'kubeconfig') }, `holdfast-${bench.cluster}`)
  const [read] = await readBack(
    target,
    [{ name: 'endpoint', address: target.host, port: target.port }],
    namespace,
  )
  if (!read?.names) throw new Error(`writes could not be read back: ${read?.error}`)
  const { names } = read
  return records.filter((record) => acknowledged(record) && !names.has(record.name)).length
}
