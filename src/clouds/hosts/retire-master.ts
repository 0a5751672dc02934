import { apiRoute } from '../../plan/api-route.ts'
import { removeBackups } from './backups.ts'
import { stopBalancer } from './balancer.ts'
import { nameEndpoint, pointKubelet, restartKubelet, restartKubeProxy, setWay } from './endpoint.ts'
import { recoveryFolder } from './etcd-tools.ts'
import { etcdMembers, memberAt, withEtcdctl } from './etcdctl.ts'
import { guardFile } from './host-facts.ts'
import type { SeenCluster } from './look.ts'
import { unmark } from './masters.ts'
import { dataFolder, keepData, removeScript } from './members.ts'
import { type At, at, retry, type Work, workingMaster } from './work.ts'

const endTimeoutMs = 2 * 60_000

/** Turns masters into workers while their pods keep running. Of a dead one, only the member is removed. */
export async function retireMasters(work: Work, names: readonly string[]): Promise<void> {
  for (const name of names) await retireMaster(work, name)
}

async function retireMaster(work: Work, name: string): Promise<void> {
  const seen = await work.look()
  const node = seen.nodes.find((one) => one.name === name)
  if (!node) return
  const leaving = at(work, node)
  const staying = workingMaster(work, seen, name)
  const members = await etcdMembers(staying.host)
  const id = memberAt(members, node.address)?.id
  if (node.unreachable) {
    if (id) await withEtcdctl(staying.host, removeScript, [id], endTimeoutMs)
    return
  }
  const { host } = leaving
  const { name: endpoint, port } = seen.endpoint
  await nameEndpoint(host, endpoint, staying.node.address)
  await pointKubelet(host, `https://${endpoint}:${port}`)
  if (id && node.manifests.includes('etcd')) {
    const next = memberAt(members, staying.node.address)?.id
    if (next) await withEtcdctl(host, moveLeaderScript, [next], endTimeoutMs)
  }
  work.progress('its apiserver stops')
  await host.run(['sh', '-c', endControlPlane, 'sh', String(seen.endpoint.port)], { timeoutMs: endTimeoutMs })
  work.progress('its member leaves etcd')
  // A member that stops before it has left counts as lost.
  if (id) await withEtcdctl(staying.host, removeScript, [id], endTimeoutMs)
  // While its manifest of etcd exists, an interrupted command finds it again.
  await unmark(staying.host, name)
  await host.run(['sh', '-c', forgetScript, 'sh', dataFolder(seen)], { timeoutMs: endTimeoutMs })
  await becomeWorker(work, leaving, seen)
  await restartKubeProxy(staying.host, name)
}

async function becomeWorker(work: Work, { node, host }: At, seen: SeenCluster): Promise<void> {
  const { member: _, gateway: _gateway, ...rest } = node
  const worker = { ...rest, manifests: [], isMarked: false }
  const nodes = seen.nodes.map((other) => (other.name === node.name ? worker : other))
  await stopBalancer(host)
  await setWay(work, { node, host }, seen, apiRoute(worker, nodes, work.wanted, work.cluster.spec.balancer))
  await restartKubelet(host)
}

/** If the leader left, writes would wait for an election. */
const moveLeaderScript = `${retry}
field() { etcdctl endpoint status -w fields | sed -n 's/^"'"$1"'" : //p'; }
if [ "$(field MemberID)" = "$(field Leader)" ]; then retry 25 etcdctl move-leader "$1"; fi`

/**
 * An apiserver that ends first completes its requests and then waits for its watches for up to 30 seconds. Killing it
 * then makes their clients connect to another one at once.
 */
const endControlPlane = `
set -e
cd /etc/kubernetes/manifests
rm -f kube-controller-manager.yaml kube-scheduler.yaml kube-apiserver.yaml
for try in $(seq 300); do
  ss -Hltn "sport = :$1" | grep -q . || break
  sleep 0.1
done
sleep 0.5
if pid=$(pgrep -o -x kube-apiserver); then kill -KILL "$pid"; fi`

/** Workers must not have the cluster's keys. Other masters have the same ones. etcd's data is kept in another folder. */
const forgetScript = `
set -e
rm -f /etc/kubernetes/manifests/etcd.yaml ${guardFile}
rm -rf ${recoveryFolder}
for try in $(seq 300); do
  pgrep -x etcd >/dev/null || break
  sleep 0.1
done
${keepData}
keep_data "$1"
cd /etc/kubernetes
find pki -type f ! -path pki/ca.crt -delete
rm -f admin.conf super-admin.conf controller-manager.conf scheduler.conf holdfast-kubeadm.yaml
${removeBackups}`
