import { ports } from '../../../base/constants.ts'
import { error, type Problem, warning } from '../../../base/errors.ts'
import {
  derive,
  type Fact,
  matchIn,
  probe,
  readAllFacts,
  search,
  type Values,
} from '../../../base/exec/facts.ts'
import type { Host } from '../../../base/exec/host.ts'
import { clockSkewMs } from '../../../base/exec/system-facts.ts'
import { minorOf } from '../../../core/plan/versions.ts'
import { kubeletPaths, normalizePath } from '../../../kube/kubeadm/paths.ts'
import { bridgeFilter, bridgeFilterModule } from '../../../kube/network/cni.ts'
import { overlaps } from '../../../spec/cidr.ts'
import { isPlugin } from '../../../spec/networking.ts'
import type { BalancerSpec, ClusterSpec } from '../../../spec/types.ts'
import { hostFacts, portsIn } from '../host/facts.ts'
import { agentUnit, bootstrapMark, manifestsFolder } from '../host/paths.ts'
import { exists, routes, unitProperty, versionOf } from '../host/probes.ts'
import { firewalldRemedy } from './firewalld.ts'
import { dropsPods } from './forwarding.ts'

const syncs = 20

/** Empty on a node, or without the program. */
const firewallRules = (program: string, args: string): Fact<string> =>
  probe(
    `[ -e ${kubeletPaths.kubeconfig} ] || ! command -v ${program} >/dev/null || ${program} ${args} || echo failed`,
    (output) => {
      if (!output.endsWith('failed\n')) return output.replaceAll(/^#.*\n/gm, '')
      // The kernel lacks this kind of rules, or only nft can list them.
      if (/does not exist|not supported|incompatible/.test(output)) return ''
      throw new Error(output)
    },
  )

/** The facts that matter before a host gets a new role in a cluster. */
const examined = {
  clockSkewMs,
  processors: probe('nproc', (output) => Number(matchIn(output, /^(\d+)$/m))),
  memoryMib: probe('cat /proc/meminfo', (output) =>
    Math.floor(Number(matchIn(output, /^MemTotal: +(\d+)/m)) / 1024),
  ),
  hasSwap: derive([search('sed 1d /proc/swaps')], (lines) => lines.length > 0),
  /** Versions of kubeadm and kubelet that are installed. */
  installed: derive(
    [versionOf('kubeadm', 'version -o short'), hostFacts.kubeletVersion],
    (kubeadm, kubelet) => [kubeadm, kubelet].filter((version) => version !== undefined),
  ),
  /** Listening TCP ports. Excludes a spare's agent, which releases the etcd ports when they are needed. */
  ports: derive([probe('ss -Hltnp', String), unitProperty(agentUnit, 'MainPID')], (output, pid) =>
    portsIn(output.split('\n').filter((line) => !line.includes(`pid=${pid},`))),
  ),
  /** CIDRs that the host has routes to. */
  routes: derive([routes], (lines) =>
    lines.flatMap((line) => /^[\d./]+/.exec(line) ?? []).map((to) => (to.includes('/') ? to : `${to}/32`)),
  ),
  /** Latency of one small synchronous write to /var/lib. The file is unlinked first, so a timeout leaves nothing. */
  syncMs: probe(
    `file=$(mktemp /var/lib/.holdfast-XXXXXX) && exec 3>"$file" && rm "$file" &&
dd if=/dev/zero of=/dev/fd/3 bs=2300 count=${syncs} oflag=dsync`,
    (output) => (1000 * Number(matchIn(output, /copied, ([\d.e-]+) s/))) / syncs,
  ),
  /** Its kubelet would not start a control plane. */
  ignoresManifests: derive([search(`grep -E '^kind:|staticPodPath' ${kubeletPaths.config}`)], (lines) => {
    const folder = /^ *"?staticPodPath"?: *"?([^",\s]*)/m.exec(lines.join('\n'))?.[1] ?? ''
    return (
      lines.some((line) => line.startsWith('kind: KubeletConfiguration')) &&
      normalizePath(folder) !== manifestsFolder
    )
  }),
  /** Its rules, as iptables and nft list them. */
  firewall: derive(
    [firewallRules('iptables', '-S'), firewallRules('nft', 'list ruleset')],
    (one, other) => one + other,
  ),
  forwardsPackets: probe('cat /proc/sys/net/ipv4/ip_forward', (output) => Number(output) > 0),
  /** Its kernel has br_netfilter, loaded or not. */
  canFilterBridges: probe(
    `if [ -e ${bridgeFilter} ] || modprobe --dry-run ${bridgeFilterModule} 2>/dev/null; then echo yes; fi`,
    Boolean,
  ),
  /** It has no kubeadm, but a container runtime that Holdfast did not install. */
  hasForeignRuntime: derive(
    [hostFacts.hasKubeadm, exists('/opt/holdfast/bin'), search('ls -A /var/lib/containerd')],
    (hasKubeadm, isOwn, data) => !hasKubeadm && !isOwn && data.length > 0,
  ),
  /** /var/lib/etcd has data that is not from an interrupted bootstrap. */
  hasEtcdData: derive(
    [exists('/var/lib/etcd/member'), exists(bootstrapMark)],
    (hasData, isOwn) => hasData && !isOwn,
  ),
}

interface Role {
  name: string
  willBeMaster: boolean
  /** A spare is promoted unattended, so an undersized one is rejected. */
  isSpare: boolean
  /** It is not part of any cluster yet. */
  isNew: boolean
  /** The cluster is bootstrapped on it. */
  isFirstMaster: boolean
}

export type Examination = Role & Values<typeof examined>

/** @throws HoldfastError unless every fact is known */
export const examineHost = async (host: Host, role: Role): Promise<Examination> => ({
  ...role,
  ...(await readAllFacts(host, examined, { timeoutMs: 20_000 })),
})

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
/** With more skew, certificates from another host would not be valid yet. */
const maxClockSkewMs = 10_000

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
    if (Math.abs(host.clockSkewMs) > maxClockSkewMs)
      addProblem(
        'error',
        `has a clock that is ${Math.round(Math.abs(host.clockSkewMs) / 1000)} s ${host.clockSkewMs > 0 ? 'ahead' : 'behind'}`,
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
