import type { Backup } from '../src/state/backups/backup.ts'
import { kubeadmCluster } from '../test/e2e/support/kubeadm-cluster.ts'
import { adopt, fillThrough, withHosts } from './hosts-cluster.ts'
import { type Bench, inSeconds, type Measurement } from './measurement.ts'
import { commandSeconds } from './processor.ts'

const largeMb = 300

/** `backup create` takes the backup on the host, so the command itself only downloads, verifies and stores it. */
export const download: Measurement = {
  name: 'download',
  title: 'Downloading a backup from a host',
  async run(bench) {
    await bench.deleteCluster()
    return withHosts(bench, 1, async (hosts, operator) => {
      const [master] = hosts
      if (!master) throw new Error('no host has started')
      await kubeadmCluster(hosts)
      await adopt(operator, master)
      // The first backup also copies the agent to the host.
      await backUp(operator)
      const small = await backUp(operator)
      await fillThrough(master, largeMb)
      const large: (typeof small)[] = []
      for (let round = 1; round <= bench.rounds; round += 1) large.push(await backUp(operator))
      const name = 'CPU time of `backup create` without ssh'
      const perGb = large.map(({ seconds, gb }) => (seconds - small.seconds) / (gb - small.gb))
      return [
        inSeconds(`${name}, new cluster`, [small.seconds]),
        inSeconds(
          `${name}, ${largeMb} MB`,
          large.map(({ seconds }) => seconds),
        ),
        inSeconds('CPU time per downloaded GB', perGb),
      ]
    })
  },
}

async function backUp(operator: Bench): Promise<{ seconds: number; gb: number }> {
  const words = ['backup', 'create', operator.cluster, '--output=json']
  const { stdout, seconds } = await commandSeconds(operator, words)
  const [{ encrypted }] = JSON.parse(stdout) as [Backup]
  return { seconds, gb: (encrypted?.sizeBytes ?? Number.NaN) / 1e9 }
}
