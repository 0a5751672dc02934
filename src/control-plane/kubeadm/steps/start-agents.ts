import { join } from 'node:path'
import { etcdToolsFolder } from '../../../agent/command.ts'
import { networkPolicyRbac, podNetworkRbac } from '../../../agent/installed/access.ts'
import { pathOf } from '../../../agent/installed/manifest.ts'
import { agentFiles, invokeTask } from '../../../agent/tasks/protocol.ts'
import { HoldfastError } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { hostsAtOnce, mapLimit } from '../../../base/pool.ts'
import { importImages } from '../../../clouds/import-image.ts'
import { agentService } from '../../../clouds/machine-services.ts'
import { isMaster } from '../../../core/plan/host-node.ts'
import { imageIn } from '../../../kube/kubeadm/static-pod.ts'
import { notifierFile } from '../../../kube/monitoring/notifier-state.ts'
import { reservedPortsTable } from '../../../kube/network/reserved-ports.ts'
import { isPlugin } from '../../../spec/networking.ts'
import { isOnlyProtected } from '../../../spec/protection.ts'
import type { ClusterSpec } from '../../../spec/types.ts'
import { readInputs, textsOf } from '../../../state/store/settings.ts'
import { removeUnits } from '../balancer/rooted-service.ts'
import { controlsFileFor, controlsOf } from '../fencing/controls.ts'
import { desiredAgentSettings, settingsFor } from '../host/agent-settings.ts'
import { wrappedNodeFolder } from '../host/node-wrapper.ts'
import {
  agentUnit,
  frozenNetwork,
  hurryTable,
  installedFile,
  manifestPlaces,
  memberFile,
  newerEtcdutl,
  powerFile,
  settingsFile,
  spareManifests,
  specFile,
  stateFolder,
  strayTable,
  unitFile,
  workloadsUnit,
} from '../host/paths.ts'
import { readFiles } from '../host/read-files.ts'
import { readSpecCache } from '../host/revision.ts'
import { type AgentSettings, hasAddons, settingsFormat } from '../host/settings.ts'
import { writeCopy } from '../revisions/copies.ts'
import { isOutdated } from './balancer.ts'
import { routeApi } from './endpoint.ts'
import { provideEtcdTools } from './etcd-tools.ts'
import { hostsNamed, nodesNamed, type StepContext } from './step-context.ts'

/** At boot, kubelet starts pods only after the agent has closed the pod network, or after 30 s. A read-only one holds nothing up. */
const unitOf = ({ spec }: ClusterSpec): string => `[Unit]
Description=Holdfast agent
After=network-online.target
Wants=network-online.target
${isOnlyProtected(spec) ? '' : 'Before=kubelet.service\n'}StartLimitIntervalSec=0

${agentService}Type=notify
TimeoutStartSec=30

[Install]
WantedBy=multi-user.target
`

const removeReportTimeoutMs = 15_000
/** Before there was an agent, these took backups. */
const legacy = {
  backups: ['holdfast-backup.timer', 'holdfast-backup.service'],
  script: `${stateFolder}/back-up-etcd.sh`,
}

/** Runs before any change, so that a host that cannot run the agent is not discovered halfway. */
export async function copyAgents(context: StepContext, names: readonly string[]): Promise<void> {
  await mapLimit(hostsNamed(context, names), hostsAtOnce, ({ host }) => context.agents.install(host))
}

/** Starts the resident agents, or restarts them with new settings. Pods keep running. */
export async function startAgents(context: StepContext, names: readonly string[]): Promise<void> {
  const { cluster, agents } = context
  if (isOnlyProtected(cluster.spec)) return startReadOnlyAgents(context, names)
  const observed = await context.observe()
  const desired = await desiredAgentSettings(context.store, cluster, await agents.sha256())
  const hasPodNetwork = !isPlugin(cluster.spec.networking.kind)
  const api = await context.api()
  for (const right of [
    ...(hasPodNetwork || hasAddons(cluster) ? podNetworkRbac : []),
    ...(hasPodNetwork ? networkPolicyRbac : []),
  ])
    await api.patch(pathOf(right), right, { type: 'apply' })
  await mapLimit(nodesNamed(context, observed, names), hostsAtOnce, async ({ node, host }) => {
    const settings = settingsFor(
      desired,
      { ...node, role: isMaster(node) || (node.isInPool && node.isPrepared) ? 'master' : 'node' },
      observed.facts,
      observed.nodes,
    )
    await agents.install(host)
    if (node.endpointAddress && !observed.endpoint.existing)
      await agents.run(host, 'name-endpoint', { name: observed.endpoint.name, address: node.endpointAddress })
    if (node.endpointAddress && isOutdated(observed.facts.get(node.name)?.balancer))
      await routeApi(context, { node, host }, observed, { ...node, address: node.endpointAddress })
    if (node.isGuarded) await agents.run(host, 'guard-etcd')
    if (settings.role === 'master') await provideEtcdutl(context, host)
    // Without the image, the periodic smoke test only starts pods there. `validate` retries, and reports any failure.
    await context
      .busybox(host)
      .then((archive) => importImages(host, archive))
      .catch(() => {})
    await startAgent(context, host, settings)
    if (hasPodNetwork)
      await removeUnits(host, { remove: [frozenNetwork.unit], files: [frozenNetwork.script] })
  })
}

async function startReadOnlyAgents(context: StepContext, names: readonly string[]): Promise<void> {
  const { cluster, agents, store } = context
  const observed = await context.observe({ isReadOnly: true, isQuick: true })
  const desired = await desiredAgentSettings(store, cluster, await agents.sha256())
  const version = observed.etcd.statuses.find(({ status }) => status)?.status?.version
  await mapLimit(nodesNamed(context, observed, names), hostsAtOnce, async ({ node, host }) => {
    await (node.usesExternalEtcd && version
      ? provideEtcdTools(context, host, version)
      : provideEtcdutl(context, host))
    await startAgent(
      context,
      host,
      settingsFor(desired, { ...node, role: 'master' }, observed.facts, observed.nodes),
    )
  })
}

async function startAgent(context: StepContext, host: Host, settings: AgentSettings): Promise<void> {
  const { cluster, agents, store } = context
  const { base } = await readSpecCache(store, cluster.metadata.name)
  await host.writeFile(unitFile(agentUnit), unitOf(cluster), { mode: 0o644 })
  await removeUnits(host, { remove: legacy.backups, files: [legacy.script] })
  // Settings without a spec would look like a lost file, and the host may have been offline when it was stored.
  if (settings.spec && base) await writeCopy(host, base)
  if (!context.masters.some(({ name }) => name === settings.node)) await host.run(['rm', '-f', specFile])
  if (!(await agents.run(host, 'start-agent', { settings: settingsFormat.write(settings) })))
    await notStarted(host)
}

async function notStarted(host: Host): Promise<never> {
  const { stdout } = await host.run([
    'journalctl',
    `--unit=${agentUnit}`,
    '--lines=10',
    '--no-pager',
    '--output=cat',
  ])
  throw new HoldfastError(
    'agent-not-installed',
    `The agent failed to start on ${host.name}:\n${stdout.trim()}`,
    {
      remedy: 'Fix the cause, then rerun the command.',
    },
  )
}

/**
 * The first Kubernetes etcd 3.6 images have no binary that restores a snapshot (kubernetes/kubernetes#134251).
 * @param recovers a recovery also bumps the revision, which etcd's tools learned in 3.5.10
 */
export async function provideEtcdutl(
  { etcdTools }: Pick<StepContext, 'etcdTools'>,
  host: Host,
  recovers = false,
): Promise<void> {
  const [etcd = ''] = (
    await readFiles(host, [...manifestPlaces('etcd'), `${spareManifests}/etcd.yaml`])
  ).values()
  const image = imageIn({ etcd }, 'etcd')
  const cannotBump = recovers && /:v?3\.5\.\d\b/.test(image)
  if (!cannotBump && !/:3\.6\.[0-4]-\d/.test(image)) return
  const path = `${etcdToolsFolder}/${cannotBump ? newerEtcdutl : 'etcdutl'}`
  await host
    .run(['test', '-x', path])
    .catch(async () => host.upload(join(await etcdTools(host, '3.6'), 'etcdutl'), path, { mode: 0o755 }))
}

/** A cluster must outlive its agents, so the built-in pod network's current routes are saved as a boot script. */
export async function releaseHost(
  context: Pick<StepContext, 'agents'>,
  host: Host,
  hasPodNetwork: boolean,
): Promise<void> {
  if (hasPodNetwork && (await readFiles(host, [settingsFile])).has(settingsFile)) {
    await host.run(['systemctl', 'stop', agentUnit])
    await removeUnits(host, { stop: [workloadsUnit] })
    await context.agents.run(host, 'freeze-pod-network')
  }
  await removeAgent(context, host)
}

/** Keeps backups, the pod network's devices and routes, and PVC data. */
export async function removeAgent({ agents }: Pick<StepContext, 'agents'>, host: Host): Promise<void> {
  agents.forget(host)
  await removeUnits(host, { stop: [agentUnit] })
  // The agent may be missing or older, or the API may be down. A report that stays behind expires.
  await invokeTask(host, 'remove-report', null, removeReportTimeoutMs).catch(() => {})
  await removeUnits(host, {
    remove: [agentUnit, ...legacy.backups],
    stop: [workloadsUnit],
    files: [
      installedFile,
      settingsFile,
      specFile,
      memberFile,
      powerFile,
      notifierFile,
      agentFiles.node,
      wrappedNodeFolder,
      agentFiles.bundle,
      etcdToolsFolder,
      legacy.script,
    ],
  })
  for (const table of [reservedPortsTable, strayTable, hurryTable])
    await host.run(['nft', `delete table ${table}`]).catch(() => {})
  await host.run(['rmdir', '/opt/holdfast', '/etc/holdfast', stateFolder]).catch(() => {})
}

/** Agents read the file before each use, so they need no restart. */
export async function configurePower(
  { cluster, store, hostOf }: Pick<StepContext, 'cluster' | 'store' | 'hostOf'>,
  names: readonly string[],
): Promise<void> {
  const hosts = cluster.spec.hosts ?? []
  const controls = controlsOf(hosts, textsOf(await readInputs(store, cluster.metadata.name)))
  const named = hosts.filter(({ name }) => names.includes(name))
  await mapLimit(named, hostsAtOnce, async (one) => {
    const [host, text] = [hostOf(one.name, one.address), controlsFileFor(one, controls)]
    await (text === undefined
      ? host.run(['rm', '-f', powerFile])
      : host.writeFile(powerFile, text, { mode: 0o600 }))
  })
}
