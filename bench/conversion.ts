import { kubeadmCluster } from '../test/e2e/support/kubeadm-cluster.ts'
import type { TestHost } from '../test/e2e/support/ssh-hosts.ts'
import { withHosts } from './hosts-cluster.ts'
import { withKubeadmCluster } from './kubeadm.ts'
import { type Bench, besideKubeadm, type Measurement } from './measurement.ts'
import { quietDisk } from './quiet-disk.ts'

/** kubeadm's cluster has an endpoint from the start. The converted one also has to get one. */
export const conversion: Measurement = {
  name: 'conversion',
  title: 'Converting one master to three vs. two kubeadm control-plane joins',
  async run(bench) {
    await bench.deleteCluster()
    const ours: number[] = []
    const theirs: number[] = []
    for (let round = 1; round <= bench.rounds; round += 1) {
      theirs.push(await withKubeadmCluster(bench, async ({ joinSeconds }) => joinSeconds))
      ours.push(await withConvertedCluster(bench, async (_hosts, seconds) => seconds))
    }
    return besideKubeadm('`host convert`', ours, theirs, 2)
  },
}

/** Creates one master and two workers with kubeadm's defaults, and converts them to three masters. */
export const withConvertedCluster = <T>(
  bench: Bench,
  action: (masters: TestHost[], seconds: number) => Promise<T>,
): Promise<T> =>
  withHosts(bench, 3, async (hosts, { holdfast, cluster }) => {
    await kubeadmCluster(hosts)
    const login = [`root@${hosts[0]?.address}`, `--identity=${hosts[0]?.ssh.identityFile}`]
    await holdfast(['host', 'adopt', ...login, `--name=${cluster}`, '--accept-new-host-keys'])
    await quietDisk()
    const masters = `--masters=${hosts.map(({ name }) => name).join()}`
    const { seconds, stderr } = await holdfast(['host', 'convert', cluster, masters, '--yes'])
    bench.say(stderr)
    return action(hosts, seconds)
  })
