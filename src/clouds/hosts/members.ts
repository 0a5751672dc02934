import { namesToCertify } from '../../plan/api-route.ts'
import { installBackups } from './backups.ts'
import { nodeConfiguration, withMasters } from './cluster-configuration.ts'
import { etcdMembers, type Member, withEtcdctl } from './etcdctl.ts'
import { guardFile } from './host-facts.ts'
import type { SeenCluster } from './look.ts'
import { type At, kubeadmFile, nodesNamed, retry, type Work, workingMaster } from './work.ts'

const joinTimeoutMs = 5 * 60_000

/**
 * While two members vote, losing either stops all writes. etcd accepts another member only if all voters have been
 * connected for five seconds. So each learner waits that long before it votes, and the next one joins at once.
 */
const settleSeconds = 6

/** Adds one member after the other: as a learner that copies the data first, then with a vote. */
export async function addMembers(work: Work, names: readonly string[]): Promise<void> {
  const seen = await work.look()
  const joining = nodesNamed(work, seen, names)
  for (const [index, { node, host }] of joining.entries()) {
    const { host: master } = workingMaster(work, seen, node.name)
    work.progress(`${node.name} copies the data`)
    const url = `https://${node.address}:2380`
    const members = await etcdMembers(master)
    let own = members.find(({ peerUrls }) => peerUrls.includes(url))
    // A voter without a manifest has lost its data, and must not come back under the same ID.
    if (own && !own.isLearner && !node.manifests.includes('etcd')) {
      await withEtcdctl(master, removeScript, [own.id], joinTimeoutMs)
      own = undefined
    }
    if (!own) {
      await withEtcdctl(master, addScript, [node.name, url], joinTimeoutMs)
      own = (await etcdMembers(master)).find(({ peerUrls }) => peerUrls.includes(url))
    }
    if (!own) throw new Error(`etcd does not list ${url} after it was added`)
    if (own.name === '') await startMember(work, seen, { node, host }, await etcdMembers(master))
    const waits = index < joining.length - 1 ? settleSeconds : 0
    await withEtcdctl(master, promoteScript, [own.id, String(waits)], joinTimeoutMs)
  }
}

/** Moves the data of a member that has left to another folder. */
export const keepData = `
keep_data() {
  [ -d "$1/member" ] || return 0
  mkdir -p /var/lib/holdfast
  mv "$1" "/var/lib/holdfast/etcd-$(date +%Y%m%dt%H%M%S)"
}
`

/**
 * Data of an earlier member would keep this one from starting. If its host was away while etcd was rebuilt, that member
 * still runs, and an apiserver serves its old data.
 */
const startScript = `
set -e
${keepData}
cd /etc/kubernetes/manifests
if [ -f etcd.yaml ]; then
  rm -f etcd.yaml kube-apiserver.yaml kube-controller-manager.yaml kube-scheduler.yaml
  for try in $(seq 300); do
    pgrep -x 'etcd|kube-apiserver' >/dev/null || break
    sleep 0.2
  done
fi
keep_data "$2"
kubeadm init phase etcd local --config "$1" >/dev/null`

async function startMember(work: Work, seen: SeenCluster, { node, host }: At, members: readonly Member[]) {
  const initialCluster = members
    .flatMap(({ name, peerUrls }) => peerUrls.map((url) => `${name || node.name}=${url}`))
    .join(',')
  await writeConfiguration(work, seen, { node, host }, initialCluster)
  await host.run(['sh', '-c', startScript, 'sh', kubeadmFile, dataFolder(seen)], { timeoutMs: 60_000 })
}

export const dataFolder = ({ configuration }: SeenCluster): string =>
  configuration.etcd?.local?.dataDir ?? '/var/lib/etcd'

/** Writes kubeadm's configuration for this node. */
export async function writeConfiguration(
  work: Work,
  seen: SeenCluster,
  { node, host }: At,
  initialCluster?: string,
): Promise<void> {
  const names = namesToCertify(seen, work.wanted, work.cluster.spec.balancer)
  const { name, address } = node
  const identity = { name, address, port: seen.endpoint.port, ...(initialCluster ? { initialCluster } : {}) }
  const text = nodeConfiguration(withMasters(seen.configuration, seen.endpoint, names), identity)
  await host.writeFile(kubeadmFile, text)
}

/** etcd refuses changes while a member is not connected, so each is tried for a while. */
const addScript = `${retry}
retry 150 etcdctl member add "$1" --learner --peer-urls="$2"`

export const removeScript = `${retry}
retry 150 etcdctl member remove "$1"`

const promoteScript = `${retry}
started() { etcdctl member list --hex | grep "^$1, started"; }
retry 600 started "$1"
sleep "$2"
retry 600 etcdctl member promote "$1"`

const compareScript = `${retry}
equal() {
  rev=$(etcdctl endpoint status -w fields | sed -n 's/^"Revision" : //p')
  hashes=$(etcdctl endpoint hashkv --cluster --rev="$rev" -w fields | sed -n 's/^"Hash" : //p')
  echo "hashes at revision $rev:" $hashes
  [ "$(echo "$hashes" | wc -l)" = "$1" ] && [ "$(echo "$hashes" | sort -u | wc -l)" = 1 ]
}
retry 50 equal "$1"`

/** @throws HostCommandError with all hashes if members have different data. */
export async function compareMembers(work: Work): Promise<void> {
  const seen = await work.look()
  const voters = seen.nodes.filter(({ member }) => member === 'voter').length
  await withEtcdctl(workingMaster(work, seen).host, compareScript, [String(voters)], 60_000)
}

/**
 * kubeadm's etcd starts with whatever is in its folder. If its disk is not mounted, an empty member would take part in
 * elections, or even found an empty cluster. This runs before kubelet starts and sets the manifest aside. Backups on the
 * masters' own disks help if all members lose their data.
 */
export async function guardEtcd(work: Work, names: readonly string[]): Promise<void> {
  const seen = await work.look()
  const manifest = '/etc/kubernetes/manifests/etcd.yaml'
  const member = `${dataFolder(seen)}/member`
  const aside = '/etc/kubernetes/etcd-without-data.yaml'
  const dropIn = `# Written by Holdfast. Without its data, etcd must not start; see \`holdfast validate cluster\`.
[Service]
ExecStartPre=-/bin/sh -c '[ ! -f ${manifest} ] || [ -d ${member} ] || mv ${manifest} ${aside}'
`
  await Promise.all(
    nodesNamed(work, seen, names).map(async ({ host }) => {
      await host.writeFile(guardFile, dropIn, { mode: 0o644 })
      await installBackups(host)
    }),
  )
}
