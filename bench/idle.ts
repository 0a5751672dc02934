import { setTimeout as sleep } from 'node:timers/promises'
import { withConvertedCluster } from './conversion.ts'
import { withKubeadmCluster } from './kubeadm.ts'
import { type Bench, type Figure, type Measurement, median } from './measurement.ts'
import { busiest, eventsProgram, processorSeconds, secondsByProgram } from './processor.ts'

/** A new cluster takes its first backup after a minute, and its agents poll more often at first. */
const settleMs = 100_000
const reconnectMs = 20_000
const atMost = 1.15

/** Percent of one core. kubeadm's cluster has neither of the last two, so they are not part of the first. */
type Usage = Record<'cluster' | 'events' | 'metricsServer', number>

async function idleUsage({ idleSeconds, say }: Bench, name: string, afterMs = settleMs): Promise<Usage> {
  await sleep(afterMs)
  const [before, bench] = [processorSeconds(), process.cpuUsage()]
  const used = await secondsByProgram(() => sleep(idleSeconds * 1000))
  // Reading /proc is no work of either cluster.
  const { user, system } = process.cpuUsage(bench)
  const percent = (seconds = 0): number => (100 * seconds) / idleSeconds
  const total = percent(processorSeconds() - before - (user + system) / 1e6)
  const [events, metricsServer] = [percent(used.get(eventsProgram)), percent(used.get('metrics-server'))]
  say(`${name}, ${total.toFixed(1)} %: ${busiest(used)}`)
  return { cluster: total - events - metricsServer, events, metricsServer }
}

const share = (name: string, rounds: readonly Usage[], part: keyof Usage = 'cluster'): Figure => ({
  name: `${name}, share of one core`,
  unit: '%',
  values: rounds.map((usage) => usage[part]),
  judged: 'median',
})

const compared = (ours: Figure, theirs: Figure): Figure[] => [
  ours,
  theirs,
  {
    name: 'ratio of the medians',
    unit: 'times',
    values: [median(ours.values) / median(theirs.values)],
    judged: 'median',
    atMost,
  },
]

/** One after the other, because two clusters would share the processors' caches. */
export const idle: Measurement = {
  name: 'idle',
  title: 'Idle CPU of three masters and a worker vs. kubeadm',
  async run(bench) {
    const ours: Usage[] = []
    const theirs: Usage[] = []
    for (let round = 1; round <= bench.rounds; round += 1) {
      await bench.deleteCluster()
      await withKubeadmCluster(bench, async ({ masters, worker }) => {
        // These machines have Holdfast's containerd configuration. kubeadm's users have containerd's default.
        for (const { host } of [...masters, worker]) {
          await host.run(['sed', '-i', '/stats_collect_period/d', '/etc/containerd/config.toml'])
          await host.run(['systemctl', 'restart', 'containerd'])
        }
        theirs.push(await idleUsage(bench, 'kubeadm'))
      })
      await bench.ensureCluster()
      ours.push(await idleUsage(bench, 'Holdfast'))
    }
    return [
      ...compared(share('Holdfast', ours), share('kubeadm', theirs)),
      share('in addition: the events etcd', ours, 'events'),
      share('in addition: metrics-server', ours, 'metricsServer'),
    ]
  },
}

/** Without its load balancer, each master uses its own apiserver. */
export const idleConverted: Measurement = {
  name: 'idle-converted',
  title: 'Idle CPU of three converted masters, with and without Holdfast',
  async run(bench) {
    await bench.deleteCluster()
    return withConvertedCluster(bench, async (masters) => {
      const systemctl = (verb: string): Promise<unknown> =>
        Promise.all(
          masters.map(({ host }) => host.run(['systemctl', verb, 'holdfast-balancer', 'holdfast-agent'])),
        )
      const ours: Usage[] = []
      const theirs: Usage[] = []
      for (let round = 1; round <= bench.rounds; round += 1) {
        await systemctl('start')
        ours.push(await idleUsage(bench, 'with Holdfast'))
        await systemctl('stop')
        theirs.push(await idleUsage(bench, 'without Holdfast', reconnectMs))
      }
      return compared(share('with Holdfast', ours), share('without Holdfast', theirs))
    })
  },
}
