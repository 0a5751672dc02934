import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { ports } from '../src/base/constants.ts'
import { retry } from '../src/base/until.ts'
import { kubeApi } from '../src/kube/api/api.ts'
import { isReady, type Node } from '../src/kube/api/objects.ts'
import { readKubeconfig } from '../src/state/pki/kubeconfig.ts'
import { type KubeadmCluster, withKubeadmCluster } from './kubeadm.ts'
import type { KubeadmMachine } from './kubeadm-machines.ts'
import { cloudOf, loseFollowers, mastersOf } from './masters.ts'
import { type Bench, besideKubeadm, type Measurement, timePeer } from './measurement.ts'

/** The standby controllers and the add-ons of a new cluster start within this time. */
const settleMs = 15_000

/** Both lose a follower with its data. Nothing is counted for kubeadm's operator, who would have to wake up first. */
export const replacement: Measurement = {
  name: 'replacement',
  title: 'Replacing a failed master vs. kubeadm',
  async run(bench) {
    const ours: number[] = []
    const theirs: number[] = []
    for (let round = 1; round <= bench.rounds; round += 1) {
      await bench.ensureCluster()
      ours.push(await healOurs(bench))
      await bench.deleteCluster()
      theirs.push(await timePeer(bench, () => withKubeadmCluster(bench, replaceLastMaster)))
      bench.say(
        `round ${round}: Holdfast ${ours.at(-1)?.toFixed(1)} s, kubeadm ${theirs.at(-1)?.toFixed(1)} s`,
      )
    }
    return besideKubeadm('from the kill until the new master is a voter and serves requests', ours, theirs)
  },
}

/** All of an apiserver's checks pass only once its master is a voter in both etcd clusters. */
async function healOurs(bench: Bench): Promise<number> {
  const former = (await mastersOf(bench)).map(({ id }) => id)
  await sleep(settleMs)
  const beganMs = await loseFollowers(bench, 1)
  return ((await untilNewMasterServes(bench, former)) - beganMs) / 1000
}

async function untilNewMasterServes(bench: Bench, former: readonly string[]): Promise<number> {
  const entry = await readKubeconfig(join(bench.folder, 'kubeconfig'), `holdfast-${bench.cluster}`)
  const api = kubeApi({ ...entry, timeoutMs: 2_000 })
  const probe = async (): Promise<number> => {
    const { items } = await api.list<Node>(
      '/api/v1/nodes?labelSelector=node-role.kubernetes.io/control-plane',
    )
    const node = items.find(({ metadata }) => !former.includes(metadata.name))
    if (!node || !isReady(node)) throw new Error('no new master is ready')
    const address = node.status?.addresses?.find(({ type }) => type === 'InternalIP')?.address
    const own = kubeApi({ ...entry, server: `https://${address}:${ports.apiserver}`, timeoutMs: 2_000 })
    await own.rawGet('/readyz').finally(own.close)
    // `kubeadm join` waits for these too.
    const host = await cloudOf(bench).host(node.metadata.name)
    for (const port of [ports['kube-controller-manager'], ports['kube-scheduler']])
      await host.run([
        'kubectl',
        '--kubeconfig=/etc/kubernetes/admin.conf',
        `--server=https://127.0.0.1:${port}`,
        '--insecure-skip-tls-verify',
        'get',
        '--raw=/healthz',
      ])
    return performance.now()
  }
  return retry(probe, { timeoutMs: 300_000, everyMs: 500 }).finally(api.close)
}

/** The token and the uploaded certificates of `kubeadm init` are still valid, which saves kubeadm two more commands. */
async function replaceLastMaster(cluster: KubeadmCluster): Promise<number> {
  await sleep(settleMs)
  const { beganMs, spare } = await loseLastMaster(cluster)
  await cluster.join(spare)
  await cluster.untilServing(spare)
  return (performance.now() - beganMs) / 1000
}

/** Kills a master, removes its member and its Node, and boots a spare. `beganMs` is `performance.now()` at the kill. */
export async function loseLastMaster(
  cluster: KubeadmCluster,
): Promise<{ beganMs: number; spare: KubeadmMachine }> {
  const [, , dead] = cluster.masters
  const members = await etcdctl(cluster, 'member', 'list')
  const member = members.split('\n').find((line) => line.includes(`, ${dead.id},`))
  if (!member) throw new Error(`${dead.id} is no member of etcd: ${members}`)

  const beganMs = performance.now()
  await cluster.kill(dead)
  const [spare] = await Promise.all([
    cluster.bootSpare(),
    // etcd refuses for a few seconds if it has just elected another leader.
    retry(() => etcdctl(cluster, 'member', 'remove', member.split(',')[0] ?? ''), {
      timeoutMs: 60_000,
      everyMs: 200,
    }).then(() => cluster.kubectl('delete', 'node', dead.id)),
  ])
  return { beganMs, spare }
}

async function etcdctl({ masters: [first] }: KubeadmCluster, ...words: string[]): Promise<string> {
  const pki = '/etc/kubernetes/pki/etcd'
  const identity = [`--cacert=${pki}/ca.crt`, `--cert=${pki}/peer.crt`, `--key=${pki}/peer.key`]
  return (await first.host.run(['/opt/holdfast/bin/etcdctl', ...identity, ...words])).stdout
}
