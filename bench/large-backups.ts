import { randomBytes } from 'node:crypto'
import { rmSync, writeFileSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { retry } from '../src/base/until.ts'
import type { Backup } from '../src/state/backups/backup.ts'
import type { Bench, Figure, Measurement } from './measurement.ts'

const [smallMb, largeMb] = [100, 1_000]
const objectBytes = 750_000
const objectsAtOnce = 20
const timeoutMs = 30 * 60_000

interface Sample {
  sizeMb: number
  backupSeconds: number
  restoreSeconds: number
  etcdutlSeconds: number
  peakMb: number
}

/** The same cluster with little and with much data. It is deleted at the end, because it would slow other measurements down. */
export const largeBackups: Measurement = {
  name: 'large-backups',
  title: 'Backups from 100 MB to 1 GB',
  async run(bench) {
    await bench.deleteCluster()
    const began = performance.now()
    await bench.ensureCluster()
    const upSeconds = (performance.now() - began) / 1000
    const samples: Sample[] = []
    for (const [fromMb, toMb] of [
      [0, smallMb],
      [smallMb, largeMb],
    ] as const) {
      await fill(bench, fromMb, toMb)
      samples.push(await measure(bench))
      bench.say(`up ${upSeconds.toFixed(1)} s; ${JSON.stringify(samples.at(-1))}`)
    }
    await bench.deleteCluster()
    const [small, large] = samples as [Sample, Sample]
    const growth = (field: keyof Sample): number => large[field] / small[field]
    const ratio = (name: string, value: number, atMost: number): Figure => ({
      name,
      unit: 'times',
      values: [value],
      judged: 'worst',
      atMost,
    })
    const both = (name: string, unit: Figure['unit'], field: keyof Sample): Figure => ({
      name: `${name}, with 100 MB and with 1 GB`,
      unit,
      values: [small[field], large[field]],
      judged: 'worst',
    })
    return [
      both('`etcd backup now`', 's', 'backupSeconds'),
      both('`etcd restore --no-backup`', 's', 'restoreSeconds'),
      both('peak memory of the agent’s largest process', 'MB', 'peakMb'),
      ratio(
        'growth of a backup’s time, over that of the size',
        growth('backupSeconds') / growth('sizeMb'),
        1,
      ),
      ratio(
        'growth of a restore’s time, over that of the size',
        growth('restoreSeconds') / growth('sizeMb'),
        1,
      ),
      // The garbage collector makes peaks differ by some percent.
      ratio('growth of that memory', growth('peakMb'), 1.15),
      ...samples.map(({ restoreSeconds, etcdutlSeconds }, at) =>
        ratio(
          `restore of ${at === 0 ? '100 MB' : '1 GB'}, over \`up\` plus \`etcdutl snapshot restore\``,
          restoreSeconds / (upSeconds + etcdutlSeconds),
          2,
        ),
      ),
    ]
  },
}

async function fill(bench: Bench, fromMb: number, toMb: number): Promise<void> {
  const file = join(bench.folder, 'filling.json')
  const [first = 0, last = 0] = [fromMb, toMb].map((mb) => Math.ceil((mb * 1e6) / objectBytes))
  for (let start = first; start < last; start += objectsAtOnce) {
    const items = Array.from({ length: Math.min(objectsAtOnce, last - start) }, (_, index) => ({
      apiVersion: 'v1',
      kind: 'ConfigMap',
      metadata: { name: `filling-${start + index}`, namespace: 'default' },
      binaryData: { filling: randomBytes(objectBytes).toString('base64') },
    }))
    writeFileSync(file, JSON.stringify({ apiVersion: 'v1', kind: 'List', items }))
    // On a busy host, so much data makes an apiserver miss a health check now and then.
    const apply = [
      '--name',
      bench.cluster,
      'kubectl',
      'apply',
      '--server-side',
      '--validate=false',
      '-f',
      file,
    ]
    await retry(() => bench.holdfast(apply), { timeoutMs: 5 * 60_000, everyMs: 2_000 })
  }
  rmSync(file)
}

async function measure(bench: Bench): Promise<Sample> {
  const { cluster } = bench
  await bench.holdfast(['validate', 'cluster', cluster, '--quick', '--wait', '10m'], { timeoutMs })
  const taking = bench.holdfast(['etcd', 'backup', 'now', cluster, '-o', 'json'], { timeoutMs })
  const [taken, peakMb] = await Promise.all([taking, peakMbOfAgents(taking)])
  const [main] = JSON.parse(taken.stdout) as [Backup]
  const restore = ['etcd', 'restore', main.id, '--name', cluster, '--no-backup', '--yes']
  return {
    sizeMb: main.sizeBytes / 1e6,
    backupSeconds: taken.seconds,
    restoreSeconds: (await bench.holdfast(restore, { timeoutMs })).seconds,
    // Each backup is verified with that command, followed by a start of etcd.
    etcdutlSeconds: main.restoreMs / 1000,
    peakMb,
  }
}

/** Machines share this host's kernel, so their processes are in its /proc. Backups run in a process of their own. */
async function peakMbOfAgents(work: Promise<unknown>): Promise<number> {
  const read = (pid: string, name: string): Promise<string> =>
    readFile(`/proc/${pid}/${name}`, 'utf8').catch(() => '')
  let isDone = false
  void work
    .catch(() => {})
    .then(() => {
      isDone = true
    })
  let peakKb = 0
  for (; !isDone; await sleep(250))
    for (const pid of (await readdir('/proc')).filter((name) => /^\d+$/.test(name)))
      if ((await read(pid, 'cmdline')).includes('agent.cjs\0backup'))
        peakKb = Math.max(peakKb, Number(/VmHWM:\s*(\d+)/.exec(await read(pid, 'status'))?.[1] ?? 0))
  return peakKb / 1000
}
