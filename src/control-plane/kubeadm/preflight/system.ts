import { ports } from '../../../base/constants.ts'
import { error, type Problem, warning } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { minorOf } from '../../../core/plan/versions.ts'
import { normalizePath } from '../../../kube/kubeadm/paths.ts'
import { bridgeFilter, bridgeFilterModule } from '../../../kube/network/cni.ts'
import { overlap, tryRange } from '../../../spec/cidr.ts'
import { isPlugin } from '../../../spec/networking.ts'
import type { BalancerSpec, ClusterSpec } from '../../../spec/types.ts'
import { agentUnit, bootstrapMark, manifestsFolder } from '../host/paths.ts'
import { firewalldRemedy } from './firewalld.ts'
import { dropsPods } from './forwarding.ts'

/** The facts that matter before a host gets a new role in a cluster. */
export interface Examination {
  name: string
  willBeMaster: boolean
  /** A spare is promoted unattended, so an undersized one is rejected. */
  isSpare: boolean
  /** It is not part of any cluster yet. */
  isNew: boolean
  processors: number
  memoryMib: number
  hasSwap: boolean
  /** Versions of kubeadm and kubelet that are installed. */
  installed: string[]
  /** Listening TCP ports. Excludes a spare's agent, which releases the etcd ports when they are needed. */
  ports: number[]
  /** CIDRs that the host has routes to. */
  routes: string[]
  /** Latency of one small synchronous write to /var/lib. */
  syncMs: number
  /** How far its clock is ahead of the workstation's. */
  clockMs: number
  /** Its kubelet would not start a control plane. */
  ignoresManifests: boolean
  /** Its rules, as iptables and nft list them. Empty on a node. */
  firewall: string
  forwardsPackets: boolean
  /** Its kernel has br_netfilter, loaded or not. */
  canFilterBridges: boolean
  /** It has no kubeadm, but a container runtime that Holdfast did not install. */
  hasForeignRuntime: boolean
  /** /var/lib/etcd has data that is not from an interrupted bootstrap. */
  hasEtcdData: boolean
  /** The cluster is bootstrapped on it. */
  isFirstMaster: boolean
}

const syncs = 20

const script = `
say() { printf '%s %s\\n' "$1" "$2"; }
say clock "$(date +%s)"
say processors "$(nproc)"
say memory "$(awk '/^MemTotal/ { print int($2 / 1024) }' /proc/meminfo)"
say swap "$(awk 'NR > 1' /proc/swaps | wc -l)"
for program in kubeadm kubelet; do
  command -v $program >/dev/null || continue
  say installed "$({ $program --version 2>/dev/null || $program version -o short; } | sed 's/.*v//')"
done
ss -Hltnp | grep -vF "pid=$(systemctl show --property=MainPID --value ${agentUnit})," | awk '{ sub(/.*:/, "", $4); print "port " $4 }' | sort -u
ip -4 route show table main | awk '$1 != "default" { print "route " $1 }'
say staticPods "$(sed -n 's/^ *"*staticPodPath"*: *"*\\([^",]*\\).*/\\1/p' /var/lib/kubelet/config.yaml 2>/dev/null)"
say kubeletConfig "$(grep -c '^kind: KubeletConfiguration' /var/lib/kubelet/config.yaml 2>/dev/null)"
[ -e /etc/kubernetes/kubelet.conf ] || say firewall "$({ iptables -S; nft list ruleset; } 2>/dev/null | base64 -w0)"
say forwards "$(cat /proc/sys/net/ipv4/ip_forward)"
if [ -e ${bridgeFilter} ] || modprobe --dry-run ${bridgeFilterModule} 2>/dev/null; then say bridges 1; fi
if ! command -v kubeadm >/dev/null && [ ! -e /opt/holdfast/bin ]; then say runtime "$(ls -A /var/lib/containerd 2>/dev/null | wc -l)"; fi
if [ -e /var/lib/etcd/member ] && [ ! -e ${bootstrapMark} ]; then say etcd 1; fi
file=$(mktemp /var/lib/.holdfast-XXXXXX)
say uptime "$(cut -d ' ' -f 1 /proc/uptime)"
dd if=/dev/zero of="$file" bs=2300 count=${syncs} oflag=dsync 2>/dev/null
say uptime "$(cut -d ' ' -f 1 /proc/uptime)"
rm -f "$file"`

const responseTimeoutMs = 20_000

export async function examineHost(
  host: Host,
  part: Pick<Examination, 'name' | 'willBeMaster' | 'isSpare' | 'isNew' | 'isFirstMaster'>,
): Promise<Examination> {
  const asked = Date.now()
  const { stdout } = await host.run(['sh', '-c', script], { timeoutMs: responseTimeoutMs })
  const lines = stdout.split('\n').map((line) => line.split(' '))
  const all = (key: string) => lines.flatMap(([name, value]) => (name === key && value ? [value] : []))
  const number = (key: string) => Number(all(key)[0] ?? 0)
  return {
    ...part,
    processors: number('processors'),
    memoryMib: number('memory'),
    hasSwap: number('swap') > 0,
    installed: all('installed'),
    ports: all('port').map(Number),
    routes: all('route').map((range) => (range.includes('/') ? range : `${range}/32`)),
    syncMs: ((Number(all('uptime')[1]) - number('uptime')) * 1000) / syncs,
    ignoresManifests:
      number('kubeletConfig') > 0 && normalizePath(all('staticPods')[0] ?? '') !== manifestsFolder,
    firewall: Buffer.from(all('firewall')[0] ?? '', 'base64').toString(),
    forwardsPackets: number('forwards') > 0,
    canFilterBridges: number('bridges') > 0,
    hasForeignRuntime: number('runtime') > 0,
    hasEtcdData: number('etcd') > 0,
    // The script reads the clock first, so only the request's latency adds to the difference.
    clockMs: number('clock') * 1000 - asked,
  }
}

/** A host's address on its own network, which may differ from its SSH address. */
export async function ownAddress(host: Host, login: string): Promise<string> {
  const script = `ip -o -4 address; ip route get 192.0.2.1 2>/dev/null; ip -o -4 address show scope global`
  const { stdout } = await host.run(['sh', '-c', script])
  if (stdout.includes(` ${login}/`)) return login
  return (/ src (\S+)/.exec(stdout) ?? /inet ([\d.]+)\S* .*scope global/.exec(stdout))?.[1] ?? login
}

/** kubeadm's own limits: https://kubernetes.io/docs/setup/production-environment/tools/kubeadm/install-kubeadm/ */
const minResources = { processors: 2, memoryMib: 1_700 }
/** https://etcd.io/docs/latest/op-guide/hardware/ */
const maxSyncMs = 10
/** Exceeds the latency to a distant host. With more skew, certificates from another host would not be valid yet. */
const maxClockSkewMs = 10_000

function overlaps(one: string, other: string): boolean {
  const [a, b] = [tryRange(one), tryRange(other)]
  return a !== undefined && b !== undefined && overlap(a, b)
}

const masterPorts = [ports.etcd.main.client, ports.etcd.main.peer, 10257, 10259]

/** Whether a host gets a load balancer, or the nginx that others share. */
const listensForApi = (name: string, isMaster: boolean, balancer: BalancerSpec | undefined): boolean =>
  isMaster || (balancer?.kind ?? 'per-node') === 'per-node' || balancer?.host === name

/** What would break the installation or the pod network on a host that is not a node yet. */
function newHostProblems(
  host: Examination,
  version: string,
  { kind, podCidr }: ClusterSpec['spec']['networking'],
): Problem[] {
  const { name } = host
  return [
    host.hasForeignRuntime &&
      error(
        name,
        `${name} already has a container runtime, which Holdfast does not replace`,
        `Install kubeadm, kubelet and kubectl ${version} alongside it, or remove it and /var/lib/containerd.`,
      ),
    host.isFirstMaster &&
      host.hasEtcdData &&
      error(name, `${name} has data from another cluster in /var/lib/etcd`, 'Move it aside.'),
    !isPlugin(kind) &&
      dropsPods(host.firewall, podCidr) &&
      error(
        name,
        `${name} drops forwarded packets, so pods would not reach each other`,
        host.firewall.includes('table inet firewalld')
          ? firewalldRemedy(name, 'trusted', [`--add-source=${podCidr}`])
          : `Add firewall rules that allow forwarding to and from ${podCidr}.`,
      ),
    !isPlugin(kind) &&
      !host.canFilterBridges &&
      error(
        name,
        `${name} is missing the ${bridgeFilterModule} kernel module, which Services and NetworkPolicies need`,
        'Install the extra kernel modules, or reboot the host if its kernel was updated.',
      ),
    isPlugin(kind) &&
      !host.forwardsPackets &&
      host.installed.length > 0 &&
      warning(
        name,
        `${name} has IP forwarding disabled, and not every network plugin enables it`,
        'Set `net.ipv4.ip_forward = 1` in /etc/sysctl.d.',
      ),
  ].filter((problem) => problem !== false)
}

/** Reports all problems with these hosts together. Pure. */
export function hostProblems(
  hosts: readonly Examination[],
  {
    kubernetesVersion,
    networking,
    balancer,
    clusterVersion = kubernetesVersion,
    apiPort = ports.apiserver,
    keepsEndpoint = false,
  }: Pick<ClusterSpec['spec'], 'kubernetesVersion' | 'networking' | 'balancer'> & {
    clusterVersion?: string | undefined
    apiPort?: number
    keepsEndpoint?: boolean
  },
): Problem[] {
  return hosts.flatMap((host) => {
    const { name, willBeMaster, isNew } = host
    const problems: Problem[] = []
    const addProblem = (severity: Problem['severity'], message: string, remedy: string) =>
      problems.push({ severity, path: name, message: `${name} ${message}`, remedy })

    const others = host.installed.filter((version) => minorOf(version) !== minorOf(kubernetesVersion))
    if (isNew && others.length > 0)
      addProblem(
        'error',
        `has kubeadm and kubelet ${others[0]}, but the cluster will run Kubernetes ${kubernetesVersion}`,
        `Install the ${kubernetesVersion} packages on the host, or change kubernetesVersion.`,
      )
    const versions = [kubernetesVersion, clusterVersion].map(minorOf)
    if (
      willBeMaster &&
      !isNew &&
      (host.installed.length < 2 || host.installed.some((one) => !versions.includes(minorOf(one))))
    )
      addProblem(
        'error',
        `needs kubeadm and kubelet ${minorOf(clusterVersion)} to become a master, but has ${host.installed.join(' and ') || 'none'}`,
        'Upgrade this node first, or choose another one.',
      )
    if (willBeMaster && host.ignoresManifests)
      addProblem(
        'error',
        `does not run the static pods in ${manifestsFolder}`,
        'Set `staticPodPath` to that directory in /var/lib/kubelet/config.yaml, and restart kubelet.',
      )
    if (isNew) problems.push(...newHostProblems(host, kubernetesVersion, networking))
    const servesApi = keepsEndpoint ? willBeMaster : listensForApi(name, willBeMaster, balancer)
    const needed = [
      ...(isNew ? [ports.kubelet] : []),
      ...(isNew && servesApi ? [apiPort] : []),
      ...(willBeMaster ? masterPorts : []),
    ]
    const taken = needed.filter((port) => host.ports.includes(port))
    if (taken.length > 0)
      addProblem(
        'error',
        `is already using ports that Kubernetes needs: ${taken.join(', ')}`,
        'Find the processes with `ss -ltnp`, and stop them.',
      )
    if (isNew)
      for (const [what, range] of Object.entries({
        pods: networking.podCidr,
        services: networking.serviceCidr,
      })) {
        const route = host.routes.find((one) => overlaps(one, range))
        if (route)
          addProblem(
            'error',
            `has a route to ${route}, which overlaps the CIDR for ${what} (${range})`,
            'Choose a different CIDR.',
          )
      }
    if (Math.abs(host.clockMs) > maxClockSkewMs)
      addProblem(
        'error',
        `has a clock that is ${Math.round(Math.abs(host.clockMs) / 1000)} s ${host.clockMs > 0 ? 'ahead' : 'behind'}`,
        'Synchronize it, for example with chrony.',
      )
    if (host.hasSwap && isNew)
      addProblem(
        'error',
        'has swap enabled, which prevents kubelet from starting',
        'Disable it with `swapoff -a`, and in /etc/fstab.',
      )
    const ifSmall = host.isSpare ? 'error' : 'warning'
    if (host.processors < minResources.processors && willBeMaster)
      addProblem(
        ifSmall,
        `has ${host.processors} CPU; masters need ${minResources.processors}`,
        'Use a larger host.',
      )
    if (host.memoryMib < minResources.memoryMib && willBeMaster)
      addProblem(
        ifSmall,
        `has ${host.memoryMib} MiB of memory; masters need ${minResources.memoryMib}`,
        'Use a larger host.',
      )
    if (host.syncMs > maxSyncMs && willBeMaster)
      addProblem(
        'warning',
        `has a disk write latency of ${Math.round(host.syncMs)} ms; etcd recommends at most ${maxSyncMs} ms`,
        'Use a faster disk for /var/lib/etcd.',
      )
    return problems
  })
}
