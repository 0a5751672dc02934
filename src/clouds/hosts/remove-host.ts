import { podBridge } from '../../network/cni.ts'
import { vxlan } from '../../network/pod-network.ts'
import { mastersToUntaint } from '../../plan/host-node.ts'
import { stopBalancer } from './balancer.ts'
import { drain } from './drain.ts'
import { withoutName } from './endpoint.ts'
import { stopGateway } from './gateway.ts'
import { untaint } from './masters.ts'
import { connectPods } from './pod-network.ts'
import { hostsNamed, retry, type Work, workingMaster } from './work.ts'

const resetTimeoutMs = 10 * 60_000

/** Takes workers out of the cluster. A dead one is only forgotten; one that answers is cleaned up. */
export async function removeHosts(work: Work, names: readonly string[]): Promise<void> {
  const seen = await work.look()
  for (const { name, host } of hostsNamed(work, names)) {
    const { host: master } = workingMaster(work, seen, name)
    const node = seen.nodes.find((one) => one.name === name)
    for (const last of mastersToUntaint(seen.nodes, names)) {
      work.progress(`no worker remains, so ${last.name} runs pods from now on`)
      await untaint(master, last.name)
    }
    if (node && !node.unreachable) await drain(work, master, name)
    if (!node?.unreachable) {
      work.progress('kubeadm resets it')
      const words = [seen.endpoint.name, work.cluster.spec.networking.serviceCidr]
      await host.run(['sh', '-c', resetScript, 'sh', ...words], { timeoutMs: resetTimeoutMs })
      await stopBalancer(host)
      await stopGateway(host)
      await host.run(['sh', '-c', forgetScript])
    }
    await master.run(['sh', '-c', deleteScript, 'sh', name], { timeoutMs: 60_000 })
  }
  await connectPods(work)
}

/** The endpoint may close a connection at any time. */
const deleteScript = `${retry}
pause=1
retry 20 kubectl --kubeconfig=/etc/kubernetes/admin.conf delete node "$1" --ignore-not-found`

/** What Holdfast added to a node of kubeadm. kubeadm removes neither the network of pods nor kube-proxy's rules. */
const resetScript = `
set -e
if command -v kubeadm >/dev/null; then
  kubeadm reset --force --cleanup-tmp-dir --skip-phases=preflight,remove-etcd-member >/dev/null
fi
if [ -f /etc/systemd/system/holdfast-pod-network.service ]; then
  systemctl disable --now --quiet holdfast-pod-network
  rm -f /etc/systemd/system/holdfast-pod-network.service /etc/cni/net.d/10-holdfast.conflist
  for device in ${vxlan.device} ${podBridge}; do ip link delete $device 2>/dev/null || :; done
  ip route delete "$2" 2>/dev/null || :
fi
for table in 'ip holdfast' 'ip kube-proxy' 'ip6 kube-proxy'; do nft delete table $table 2>/dev/null || :; done
${withoutName}
hosts=$(without_name "$1" /etc/hosts)
printf '%s\\n' "$hosts" >/etc/hosts
rm -rf /etc/kubernetes/holdfast-*
rm -f /etc/systemd/system/kubelet.service.d/20-holdfast-etcd.conf /etc/systemd/system/*.service.d/30-holdfast-stopped.conf`

/** The programs, if Holdfast installed them, and its own folder except data of etcd. */
const forgetScript = `
set -e
if [ -e /opt/holdfast/bin ]; then
  systemctl disable --now --quiet kubelet containerd holdfast-boot || :
  cd /etc/systemd/system
  rm -rf kubelet.service kubelet.service.d containerd.service holdfast-boot.service holdfast-images.service
  rm -f containerd.service.d/10-images.conf
  cd /etc
  rm -rf crictl.yaml profile.d/holdfast.sh sysctl.d/90-holdfast.conf containerd /opt/holdfast /opt/cni
  rm -rf /run/containerd /var/lib/containerd
fi
if [ -d /var/lib/holdfast ]; then
  find /var/lib/holdfast -mindepth 1 -maxdepth 1 ! -name 'etcd*' -exec rm -rf {} +
  rmdir --ignore-fail-on-non-empty /var/lib/holdfast
fi
systemctl daemon-reload`
