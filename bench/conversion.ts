import { kubeadmCluster } from '../test/e2e/support/kubeadm-cluster.ts'
import type { TestHost } from '../test/e2e/support/ssh-hosts.ts'
import { convertByHand } from './convert-by-hand.ts'
import { adopt, withHosts } from './hosts-cluster.ts'
import { type Bench, besideKubeadm, type Measurement, timePeer } from './measurement.ts'
import { quietDisk, timed } from './quiet-disk.ts'

/** Both start from the same cluster, which has no endpoint. */
export const conversion: Measurement = {
  name: 'conversion',
  title: 'Converting one master to three vs. the same steps with kubeadm',
  async run(bench) {
    await bench.deleteCluster()
    const ours: number[] = []
    const theirs: number[] = []
    for (let round = 1; round <= bench.rounds; round += 1) {
      theirs.push(
        await timePeer(bench, () =>
          withHosts(bench, 3, async (hosts) => {
            await kubeadmCluster(hosts)
            return timed(() => convertByHand(hosts))
          }),
        ),
      )
      ours.push(await withConvertedCluster(bench, async (_hosts, seconds) => seconds))
    }
    return besideKubeadm('`host convert`', ours, theirs)
  },
}

/** Creates one master and two workers with kubeadm's defaults, and converts them to three masters. */
export const withConvertedCluster = <T>(
  bench: Bench,
  action: (masters: TestHost[], seconds: number) => Promise<T>,
): Promise<T> =>
  withHosts(bench, 3, async (hosts, operator) => {
    const { holdfast, cluster } = operator
    await kubeadmCluster(hosts)
    await adopt(operator, hosts[0] as TestHost)
    await quietDisk()
    const masters = `--masters=${hosts.map(({ name }) => name).join()}`
    const { seconds, stderr } = await holdfast(['host', 'convert', cluster, masters, '--yes'])
    bench.say(stderr)
    return action(hosts, seconds)
  })
