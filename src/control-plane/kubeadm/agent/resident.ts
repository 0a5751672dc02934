import { existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  type DisruptionLock,
  disruptionLock,
  disruptionTermMs,
} from '../../../agent/actions/disruption-lock.ts'
import { openAgentGate } from '../../../agent/actions/gate.ts'
import { command } from '../../../agent/command.ts'
import { leaveSlowDisk } from '../../../agent/etcd/slow-disk.ts'
import { publishEvents, toKubernetes } from '../../../agent/events/publish.ts'
import type { Identity } from '../../../agent/instance-provider.ts'
import { keepExpiryLabel } from '../../../agent/metrics/kubelet-certificates.ts'
import { closePodNetwork } from '../../../agent/node/close-pod-network.ts'
import { keepNetwork } from '../../../agent/node/keep-network.ts'
import { keepRules } from '../../../agent/node/keep-rules.ts'
import { ownApi } from '../../../agent/node/own-api.ts'
import { keepOwnNode } from '../../../agent/node/own-node.ts'
import { keepRegistered, reportingRecreation } from '../../../agent/node/registration.ts'
import { collectGarbage, feedWatchdog, print, reportWaiting } from '../../../agent/program.ts'
import { repeat } from '../../../agent/scheduler.ts'
import { watchManifestCopies } from '../../../agent/static-pod.ts'
import { superviseWorkloads } from '../../../agent/workloads/supervise.ts'
import { inKubernetes } from '../../../kube/kubeadm/paths.ts'
import { cniConfigFile } from '../../../kube/network/cni.ts'
import { isPlugin } from '../../../spec/networking.ts'
import { isOnlyProtected } from '../../../spec/protection.ts'
import { type ClusterSpec, hostsZone } from '../../../spec/types.ts'
import { openLock } from '../../../state/store/lock.ts'
import { type AgentSettings, clusterIn, withWorkingAddons } from '../host/settings.ts'
import { ownSettings } from './files.ts'
import { presentRole } from './healing/pool-tasks.ts'
import { listLoops } from './loops.ts'
import { isVoter, lockStore, ownUrl } from './master/etcd.ts'
import { ownPause } from './master/own-state.ts'
import { workingComponents } from './master/restart.ts'
import { isActive } from './master/static-pods.ts'
import { monitorHost } from './monitoring.ts'
import { publishHostReport } from './node/node-report.ts'
import { hostNode } from './node/own-node.ts'
import { ownReservations } from './node/own-ports.ts'
import { runReadOnly } from './read-only.ts'

/** The long-running agent. kubeadm owns the manifests, so the agent moves them only when the host changes role. */
export async function runResident(): Promise<void> {
  feedWatchdog()
  collectGarbage()
  const settings = await ownSettings()
  const cluster = withWorkingAddons(clusterIn(settings))
  await (isOnlyProtected(cluster.spec) ? runReadOnly(settings, cluster) : manageHost(settings, cluster))
  await command('systemd-notify', ['--ready'], { env: { NOTIFY_SOCKET: process.env['NOTIFY_SOCKET'] ?? '' } })
}

async function manageHost(settings: AgentSettings, cluster: ClusterSpec): Promise<void> {
  const [{ node, hasAddons }, role] = [settings, presentRole(settings)]
  const identity = identityOf({ ...settings, role }, cluster)
  const gate = openAgentGate({
    isDryRun: async () => cluster.spec.agents?.dryRun ?? false,
    lock: lockOf(node),
  })
  const workloads = superviseWorkloads({ identity, cluster, reportWaiting }, gate)
  const context = { identity, cluster, reportWaiting, workloads, gate }
  const hasPodNetwork = !isPlugin(cluster.spec.networking.kind)
  print(`agent on ${node} (${role} in ${identity.cluster})`)
  // Pods that were running before the agent started must not lose their network.
  if (!existsSync(cniConfigFile) || !(await isActive('kubelet'))) await closePodNetwork(context)

  keepNetwork(context, { routesServices: hasPodNetwork })
  keepRules(gate, () => ownReservations(settings.address, cluster))
  if (hasPodNetwork || hasAddons) keepOwnNode(context, inKubernetes('kubelet.conf'))
  const ownNode = hostNode({ name: node, role, hasPlugin: !hasPodNetwork }, isVoter)
  // The presets for Cilium and Flannel use the pod CIDR, which the recreated Node keeps.
  const mayHaveOwnRanges = ['cni', 'calico'].includes(cluster.spec.networking.kind)
  const reboot = `holdfast host reboot ${node}`
  void keepRegistered(context, mayHaveOwnRanges ? reportingRecreation(context, ownNode, reboot) : ownNode)
  void publishHostReport({ ...settings, role })
  await publishEvents([toKubernetes(ownApi(inKubernetes('kubelet.conf')), node)])
  const { loops, healer } = listLoops(settings, role, context)
  if (settings.role === 'master') void monitorHost(settings, role, cluster, healer)
  for (const [part, pause, task, firstMs = 0] of loops)
    if (task) void sleep(firstMs).then(() => repeat(context, part, pause, task))
  if (role === 'master') {
    void leaveSlowDisk(gate, ownUrl)
    watchManifestCopies(reportWaiting)
  } else void keepExpiryLabel(inKubernetes('kubelet.conf'), node)
}

function lockOf(holder: string): DisruptionLock {
  const lock = openLock(lockStore, '/holdfast/disruption', {
    holder,
    termMs: disruptionTermMs,
    // A host runs one agent at a time.
    stateOf: async (other) => (other === holder ? 'dead' : 'unknown'),
  })
  const own = disruptionLock(lock, async () => (await workingComponents()).includes('kube-apiserver'))
  // A command or kubeadm may be about to disrupt another master.
  return { ...own, acquire: async () => (await ownPause()) ?? own.acquire() }
}

const identityOf = (
  { node, address, role, agentSha256 }: AgentSettings,
  { metadata, spec }: ClusterSpec,
): Identity => ({
  machineId: node,
  address,
  role,
  agentSha256,
  cluster: metadata.name,
  group: role,
  zone: hostsZone,
  kubernetesVersion: spec.kubernetesVersion,
  settings: { nodeLabels: {}, taints: [] },
  endpoint: { address, port: spec.api.port },
})
