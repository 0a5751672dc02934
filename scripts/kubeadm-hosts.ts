/**
 * Plain hosts with sshd and a cluster made with kubeadm, to try things on:
 *
 *   node scripts/kubeadm-hosts.ts up FOLDER [HOSTS]    1 master and HOSTS - 1 workers, 4 hosts by default
 *   node scripts/kubeadm-hosts.ts bare FOLDER [HOSTS]  only the hosts
 *   node scripts/kubeadm-hosts.ts down FOLDER
 */
import { writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { resolveHome } from '../src/base/system/home.ts'
import { kubeadmCluster } from '../test/e2e/support/kubeadm-cluster.ts'
import { startHosts, stopHosts } from '../test/e2e/support/ssh-hosts.ts'

const [verb, folder, count = '4'] = process.argv.slice(2)
if (!folder || !['up', 'bare', 'down'].includes(verb ?? '')) {
  console.error('Usage: node scripts/kubeadm-hosts.ts up|bare|down FOLDER [HOSTS]')
  process.exit(2)
}
const home = resolveHome({ ...process.env, HOLDFAST_HOME: resolve(folder) })
if (verb === 'down') {
  await stopHosts(home)
} else {
  const names = ['a', 'b', 'c', 'd', 'e', 'f'].slice(0, Number(count)).map((letter) => `host-${letter}`)
  const began = performance.now()
  const log = (text: string) => console.log(`${((performance.now() - began) / 1000).toFixed(1)} s: ${text}`)
  const hosts = await startHosts({ names, home })
  log('the hosts are ready')
  for (const { name, ssh } of hosts) console.log(`${name}: ssh -i ${ssh.identityFile} root@${ssh.address}`)
  if (verb === 'up') {
    const kubeconfig = join(home.dir, 'kubeconfig')
    await writeFile(kubeconfig, await kubeadmCluster(hosts), { mode: 0o600 })
    log(`the cluster is ready: ${kubeconfig}`)
  }
}
