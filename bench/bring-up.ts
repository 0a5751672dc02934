import { withKubeadmCluster } from './kubeadm.ts'
import { besidePeer, type Measurement, timePeer } from './measurement.ts'
import { timeUp, warmUp } from './time-up.ts'

/** Compares `up` with plain kubeadm. The two alternate, so that both see the same noise. */
export const bringUp: Measurement = {
  name: 'bring-up',
  title: 'Three masters and one worker, warm cache',
  async run(bench) {
    const ours: number[] = []
    const theirs: number[] = []
    const work: number[] = []
    const own: number[] = []
    await bench.deleteCluster()
    await warmUp(bench)
    for (let round = 1; round <= bench.rounds; round += 1) {
      const up = await timeUp(bench)
      ours.push(up.seconds)
      work.push(up.processorSeconds)
      own.push((100 * up.ownSeconds) / up.processorSeconds)
      theirs.push(await timePeer(bench, () => withKubeadmCluster(bench, async ({ upSeconds }) => upSeconds)))
      bench.say(`round ${round}: up ${up.seconds.toFixed(1)} s, kubeadm ${theirs.at(-1)?.toFixed(1)} s`)
    }
    return [
      { name: '`holdfast up` until validation passes', unit: 's', values: ours, judged: 'median' },
      {
        name: 'host CPU time during `up`; higher if the host is slow',
        unit: 's',
        values: work,
        judged: 'median',
      },
      {
        name: 'share of CPU time used by Holdfast processes',
        unit: '%',
        values: own,
        judged: 'median',
      },
      { name: 'plain kubeadm, machines already booted', unit: 's', values: theirs, judged: 'median' },
      besidePeer('ratio of the medians, Holdfast to kubeadm', ours, theirs),
    ]
  },
}
