import { setTimeout as sleep } from 'node:timers/promises'
import { withConvertedCluster } from './conversion.ts'
import { withKubeadmCluster } from './kubeadm.ts'
import { type Bench, besidePeer, type Figure, type Measurement, ratio } from './measurement.ts'
import { busiest, eventsProgram, secondsByProgram, workloadsProgram } from './processor.ts'

/** A new cluster takes its first backup after a minute, and its agents poll more often at first. */
const settleMs = 80_000

/** Percent of one core. kubeadm's cluster has neither of the last two, so they are not part of the first. */
type Usage = Record<'cluster' | 'events' | 'addons', number>

async function idleUsage({ idleSeconds, say }: Bench, name: string, afterMs = settleMs): Promise<Usage> {
  await sleep(afterMs)
  // /proc/stat is sampled at clock ticks, and misses part of an idle cluster's short bursts.
  const used = await secondsByProgram(() => sleep(idleSeconds * 1000), true)
  const percent = (seconds = 0): number => (100 * seconds) / idleSeconds
  const total = percent([...used.values()].reduce((sum, seconds) => sum + seconds, 0))
  const [events, addons] = [
    percent(used.get(eventsProgram)),
    percent(used.get('metrics-server')) + percent(used.get(workloadsProgram)),
  ]
  say(`${name}, ${total.toFixed(1)} %: ${busiest(used)}`)
  return { cluster: total - events - addons, events, addons }
}

const share = (name: string, rounds: readonly Usage[], part: keyof Usage = 'cluster'): Figure => ({
  name: `${name}, share of one core`,
  unit: '%',
  values: rounds.map((usage) => usage[part]),
  judged: 'median',
})

/** One after the other, because two clusters would share the processors' caches. */
export const idle: Measurement = {
  name: 'idle',
  title: 'Idle CPU of three masters and a worker vs. kubeadm',
  async run(bench) {
    const tuned: Usage[] = []
    const ours: Usage[] = []
    const theirs: Usage[] = []
    for (let round = 1; round <= bench.rounds; round += 1) {
      await bench.deleteCluster()
      await withKubeadmCluster(bench, async ({ masters, worker }) => {
        tuned.push(await idleUsage(bench, 'kubeadm, tuned'))
        // These machines have Holdfast's containerd configuration. kubeadm's users have containerd's default.
        for (const { host } of [...masters, worker]) {
          await host.run(['sed', '-i', '/stats_collect_period/d', '/etc/containerd/config.toml'])
          await host.run(['systemctl', 'restart', 'containerd'])
        }
        theirs.push(await idleUsage(bench, 'kubeadm', 15_000))
      })
      await bench.ensureCluster()
      ours.push(await idleUsage(bench, 'Holdfast'))
    }
    const [own, equal] = [share('Holdfast', ours), share('kubeadm with the same containerd settings', tuned)]
    return [
      own,
      equal,
      besidePeer('ratio of the medians', own.values, equal.values),
      share('kubeadm with containerd’s defaults', theirs),
      share('in addition: the events etcd', ours, 'events'),
      share('in addition: add-ons', ours, 'addons'),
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
        theirs.push(await idleUsage(bench, 'without Holdfast'))
      }
      const [own, without] = [share('with Holdfast', ours), share('without Holdfast', theirs)]
      return [own, without, ratio('ratio of the medians', own.values, without.values, 1.15)]
    })
  },
}
