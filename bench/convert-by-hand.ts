import { retry } from '../src/base/until.ts'
import { kubectl, sh, withEtcdctl } from '../test/e2e/support/administrator.ts'
import { factsFor, kubeadm } from '../test/e2e/support/kubeadm-cluster.ts'
import type { TestHost } from '../test/e2e/support/ssh-hosts.ts'
import { initConfiguration, joinConfiguration } from './kubeadm-config.ts'

/** It resolves to the first master: no load balancer to set up, which favours kubeadm. */
const endpoint = 'api.bench.test'

/** What `host convert` does, with kubeadm's tools: a backup, a stable endpoint, and the workers rejoin as masters. */
export async function convertByHand(hosts: readonly TestHost[]): Promise<void> {
  const [first, ...workers] = hosts
  if (!first) throw new Error('no host has started')
  const facts = await factsFor(first, { endpoint })
  const phase = (words: string): Promise<string> =>
    sh(first, `kubeadm init phase ${words} --config=/root/kubeadm.yaml`)

  await withEtcdctl(first, 'etcdctl snapshot save /root/etcd.db')
  for (const host of hosts) await sh(host, 'echo "$1 $2" >>/etc/hosts', first.address, endpoint)
  await first.host.writeFile('/root/kubeadm.yaml', initConfiguration(facts, first.name, first.address))
  await sh(first, 'rm /etc/kubernetes/pki/apiserver.crt /etc/kubernetes/pki/apiserver.key')
  await phase('certs apiserver')
  const repoint =
    'cd /etc/kubernetes; sed -i "s|server: .*|server: https://$1:6443|" *admin.conf kubelet.conf'
  await sh(first, `${repoint}; systemctl restart kubelet`, endpoint)
  // The apiserver loads its new certificate without a restart.
  await retry(() => kubectl(first, 'get', '--raw=/readyz'), { timeoutMs: 120_000, everyMs: 200 })
  await phase('upload-config kubeadm')
  await phase('upload-certs --upload-certs')
  // This also writes the endpoint to `cluster-info`.
  await phase('bootstrap-token')
  await phase('addon kube-proxy')
  await kubectl(first, 'rollout', 'restart', '--namespace=kube-system', 'daemonset/kube-proxy')

  for (const worker of workers) {
    await kubectl(first, 'drain', worker.name, '--ignore-daemonsets', '--delete-emptydir-data')
    await sh(worker, 'kubeadm reset --force')
    await kubectl(first, 'delete', 'node', worker.name)
    await kubeadm(worker, ['join'], joinConfiguration(facts, worker.name, worker.address, 'master'))
  }
  await kubectl(first, 'wait', '--timeout=110s', '--for=condition=Ready', 'nodes', '--all')
}
