import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { resolveAssets } from '../src/assets/resolve.ts'
import { kubernetes } from '../src/base/constants.ts'
import { silent } from '../src/base/events.ts'
import { resolveHome } from '../src/base/system/home.ts'
import { type KubeadmCluster, withKubeadmCluster } from './kubeadm.ts'
import type { KubeadmMachine } from './kubeadm-machines.ts'
import { type Bench, besideKubeadm, type Measurement, timePeer } from './measurement.ts'
import { upArguments } from './time-up.ts'

const [older, newer] = kubernetes.supportedVersions
const buildMs = 3_600_000
const upgradeMs = 900_000
const staged = '/root/next'

export const upgrade: Measurement = {
  name: 'upgrade',
  title: 'Three masters and a worker upgraded vs. kubeadm',
  async run(bench) {
    const ours: number[] = []
    const theirs: number[] = []
    await bench.deleteCluster()
    for (const version of [older, newer])
      await bench.holdfast(['assets', 'fetch', '--kubernetes-version', version], { timeoutMs: buildMs })
    for (let round = 1; round <= bench.rounds; round += 1) {
      ours.push(await upgradeOurs(bench))
      theirs.push(await timePeer(bench, () => withKubeadmCluster(bench, upgradeTheirs, older)))
      bench.say(
        `round ${round}: Holdfast ${ours.at(-1)?.toFixed(1)} s, kubeadm ${theirs.at(-1)?.toFixed(1)} s`,
      )
    }
    return besideKubeadm(`from ${older} to ${newer}`, ours, theirs)
  },
}

async function upgradeOurs({ cluster, say, holdfast, deleteCluster }: Bench): Promise<number> {
  try {
    await holdfast([...upArguments(cluster), '--kubernetes-version', older])
    const words = ['upgrade', 'cluster', cluster, '--kubernetes-version', newer, '--yes']
    const { seconds, stderr } = await holdfast(words, { timeoutMs: upgradeMs })
    say(stderr)
    return seconds
  } finally {
    await deleteCluster()
  }
}

/** The steps of "Upgrading kubeadm clusters". etcd keeps its version. */
async function upgradeTheirs(cluster: KubeadmCluster): Promise<number> {
  const machines = [...cluster.masters, cluster.worker]
  for (const machine of machines) await stage(machine)

  const began = performance.now()
  for (const machine of machines) {
    const { id, host, role } = machine
    const verb = machine === machines[0] ? ['apply', `v${newer}`, '--yes'] : ['node']
    await host.run([`${staged}/kubeadm`, 'upgrade', ...verb, '--ignore-preflight-errors=all'], {
      timeoutMs: upgradeMs,
    })
    await cluster.kubectl('drain', id, '--ignore-daemonsets')
    await host.run(['mount', '--bind', `${staged}/kubelet`, '/opt/holdfast/bin/kubelet'])
    await host.run(['systemctl', 'restart', 'kubelet'])
    const version = `--for=jsonpath={.status.nodeInfo.kubeletVersion}=v${newer}`
    await cluster.kubectl('wait', '--timeout=180s', version, `node/${id}`)
    await cluster.kubectl('uncordon', id)
    if (role === 'master') await cluster.untilServing(machine)
  }
  await cluster.untilAvailable()
  return (performance.now() - began) / 1000
}

/** The new programs and images are there in advance, as they are in Holdfast's cache. */
async function stage({ host }: KubeadmMachine): Promise<void> {
  const { cache } = resolveHome()
  const { binDir, imagesDir } = await resolveAssets({ kubernetesVersion: newer, cache, report: silent })
  await host.run(['mkdir', '-p', staged])
  for (const name of ['kubeadm', 'kubelet'])
    await host.upload(join(binDir, name), `${staged}/${name}`, { mode: 0o755 })
  for (const name of (await readdir(imagesDir)).filter((file) => file.endsWith('.tar'))) {
    await host.upload(join(imagesDir, name), `${staged}/image.tar`)
    await host.run(['ctr', '--namespace=k8s.io', 'images', 'import', `${staged}/image.tar`], {
      timeoutMs: upgradeMs,
    })
  }
}
