import { retry } from '../src/common/until.ts'
import { drill } from './kills.ts'
import { type KubeadmCluster, withKubeadmCluster } from './kubeadm.ts'
import { besideKubeadm, type Measurement } from './measurement.ts'

/** Both lose a follower with its data. Nothing is counted for kubeadm's operator, who would have to wake up first. */
export const replacement: Measurement = {
  name: 'replacement',
  title: 'A dead master replaced, beside kubeadm',
  async run(bench) {
    const ours: number[] = []
    const theirs: number[] = []
    for (let round = 1; round <= bench.rounds; round += 1) {
      await bench.ensureCluster()
      const { fullStrengthMs = Number.POSITIVE_INFINITY } = await drill(bench, 'follower', true)
      ours.push(fullStrengthMs / 1000)
      await bench.deleteCluster()
      theirs.push(await withKubeadmCluster(bench, replaceLastMaster))
      bench.say(
        `round ${round}: Holdfast ${ours.at(-1)?.toFixed(1)} s, kubeadm ${theirs.at(-1)?.toFixed(1)} s`,
      )
    }
    return besideKubeadm('from the kill until the new master votes and serves', ours, theirs)
  },
}

/** The token and the uploaded certificates of `kubeadm init` are still valid, which saves kubeadm two more commands. */
async function replaceLastMaster(cluster: KubeadmCluster): Promise<number> {
  const [, , dead] = cluster.masters
  const members = await etcdctl(cluster, 'member', 'list')
  const member = members.split('\n').find((line) => line.includes(`, ${dead.id},`))
  if (!member) throw new Error(`${dead.id} is no member of etcd: ${members}`)

  const began = performance.now()
  await cluster.kill(dead)
  const [next] = await Promise.all([
    cluster.bootSpare(),
    // etcd refuses for a few seconds if it has just elected another leader.
    retry(() => etcdctl(cluster, 'member', 'remove', member.split(',')[0] ?? ''), {
      timeoutMs: 60_000,
      everyMs: 200,
    }).then(() => cluster.kubectl('delete', 'node', dead.id)),
  ])
  await cluster.join(next)
  await cluster.untilServing(next)
  return (performance.now() - began) / 1000
}

async function etcdctl({ masters: [first] }: KubeadmCluster, ...words: string[]): Promise<string> {
  const pki = '/etc/kubernetes/pki/etcd'
  const identity = [`--cacert=${pki}/ca.crt`, `--cert=${pki}/peer.crt`, `--key=${pki}/peer.key`]
  return (await first.host.run(['/opt/holdfast/bin/etcdctl', ...identity, ...words])).stdout
}
