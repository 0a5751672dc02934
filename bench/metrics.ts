import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { kubeApi } from '../src/kube/api/api.ts'
import { mastersOf } from './masters.ts'
import { type Bench, type Measurement, median } from './measurement.ts'

const jobs = ['holdfast', 'etcd-main', 'etcd-events', 'kube-controller-manager', 'kube-scheduler']
/** Three times as often as the exported configuration asks. */
const everyMs = 5_000
const samples = 12

export const metrics: Measurement = {
  name: 'metrics',
  title: 'Agent memory during metrics scrapes',
  runsOnce: true,
  async run(bench) {
    await bench.ensureCluster()
    const masters = await mastersOf(bench)
    const folder = join(bench.folder, 'monitoring')
    await bench.holdfast(['export', 'monitoring', bench.cluster, '--folder', folder, '--force'])
    const read = (name: string): Promise<string> => readFile(join(folder, name), 'utf8')
    const identity = {
      ca: await read('ca.crt'),
      cert: await read('client.crt'),
      key: await read('client.key'),
    }
    const agents = masters.map(({ address }) =>
      kubeApi({ server: `https://${address}:10270`, serverName: 'kubernetes', ...identity }),
    )
    const scrape = (): Promise<unknown> =>
      Promise.all(agents.flatMap((agent) => jobs.map((job) => agent.rawGet(`/metrics/${job}`))))
    const ids = masters.map(({ id }) => id)
    const before = await usualMb(bench, ids, async () => {})
    const after = await usualMb(bench, ids, scrape).finally(() => agents.map((agent) => agent.close()))
    const growth = after.map((mb, at) => mb - (before[at] ?? Number.NaN))
    return [
      { name: 'resident memory without scrapes, per master', unit: 'MB', values: before, judged: 'median' },
      { name: 'increase with scrapes', unit: 'MB', values: growth, judged: 'worst' },
    ]
  },
}

const readStatus = 'cat /proc/$(systemctl show -p MainPID --value holdfast-agent)/status'

/** Each agent's median, because its memory rises and falls between collections. */
async function usualMb(bench: Bench, ids: readonly string[], act: () => Promise<unknown>): Promise<number[]> {
  const residentMb = ids.map((): number[] => [])
  for (let sample = 0; sample < samples; sample += 1) {
    const next = sleep(everyMs)
    await act()
    for (const [at, id] of ids.entries()) {
      const { stdout } = await bench.holdfast(['shell', id, 'sh', '-c', readStatus])
      residentMb[at]?.push(Number(/VmRSS:\s*(\d+)/.exec(stdout)?.[1]) / 1000)
    }
    await next
  }
  return residentMb.map(median)
}
