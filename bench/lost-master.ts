import { join } from 'node:path'
import { etcdToolsFolder } from '../src/agent/command.ts'
import { sh, withEtcdctl } from '../test/e2e/support/administrator.ts'
import { kubeadmCluster, kubeadmInit } from '../test/e2e/support/kubeadm-cluster.ts'
import { allowOnBridge, reinstallHost, type TestHost } from '../test/e2e/support/ssh-hosts.ts'
import { startMinio } from '../test/soak/destinations/servers.ts'
import { filledMb, fillThrough, withHosts } from './hosts-cluster.ts'
import { type Bench, besidePeer, type CommandRun, inSeconds, type Measurement, ratio } from './measurement.ts'
import { protection, useAccessKey } from './protect.ts'
import { quietDisk, timed } from './quiet-disk.ts'

export const lostMaster: Measurement = {
  name: 'lost-master',
  title: 'Restoring the only master of a kubeadm cluster, whose worker survives',
  async run(bench) {
    await bench.deleteCluster()
    useAccessKey()
    return withHosts(bench, 2, async (hosts, operator, home) => {
      const [master, worker] = hosts
      if (!master || !worker) throw new Error('fewer than two hosts have started')
      await kubeadmCluster(hosts)
      const { endpoint, stop } = await startMinio(master.address.replace(/\d+$/, '1'))
      try {
        await allowOnBridge(home, Number(new URL(endpoint).port))
        await operator.holdfast(protection(operator, master, endpoint))
        const restore = async (): Promise<CommandRun> => {
          await reinstallHost(home, master)
          await quietDisk()
          const run = await operator.holdfast(restoration(operator, endpoint))
          bench.say(run.stderr)
          return run
        }
        const [whole, controlPlane, byHand]: [number[], number[], number[]] = [[], [], []]
        for (let round = 1; round <= bench.rounds; round += 1) {
          const etcdutlSeconds = await timeEtcdutl(master)
          await reinstallHost(home, master)
          byHand.push(etcdutlSeconds + (await timed(() => kubeadmInit(master))))
          const run = await restore()
          whole.push(run.seconds)
          controlPlane.push(run.secondsUntil('is ready again'))
        }
        await fillThrough(master)
        await operator.holdfast(['backup', 'create', operator.cluster])
        const filled = await restore()
        return [
          {
            name: '`restore`, until the cluster is ready',
            unit: 's',
            values: controlPlane,
            judged: 'median',
          },
          {
            name: '`restore`, with its backup and the comparison of applications',
            unit: 's',
            values: whole,
            judged: 'median',
          },
          {
            name: '`kubeadm init` plus `etcdutl snapshot restore`',
            unit: 's',
            values: byHand,
            judged: 'median',
          },
          besidePeer('ratio of the medians, until the cluster is ready', controlPlane, byHand),
          ratio('ratio of the medians, the whole command', whole, byHand),
          inSeconds(`the whole \`restore\` with ${filledMb} MB in etcd`, [filled.seconds]),
        ]
      } finally {
        await stop()
      }
    })
  },
}

const restoration = ({ cluster, folder }: Bench, endpoint: string): string[] => [
  ...['restore', 's3://backups/holdfast', `--endpoint=${endpoint}`, `--cluster=${cluster}`],
  ...[`--key=${join(folder, 'backup.key')}`, '--accept-new-host-keys', '--yes'],
]

async function timeEtcdutl(master: TestHost): Promise<number> {
  await withEtcdctl(master, 'etcdctl snapshot save /root/etcd.db')
  return timed(() =>
    sh(master, `${etcdToolsFolder}/etcdutl snapshot restore /root/etcd.db --data-dir=/root/etcd`),
  )
}
