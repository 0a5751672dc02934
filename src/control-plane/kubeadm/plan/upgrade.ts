import { error, type Problem, warning } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { hostsAtOnce, mapLimit } from '../../../base/pool.ts'
import { type ConvertStep, nodesIn, upgradeActions } from '../../../core/plan/convert.ts'
import { type HostNode, isMaster } from '../../../core/plan/host-node.ts'
import {
  followsDowngrade,
  hasLaterPatch,
  lostMemberProblems,
  missedDowngradeProblems,
  needsVersion,
  planUpgrade,
  skewProblems,
  type UpgradeState,
  upgradeHostsProblems,
} from '../../../core/plan/upgrade-hosts.ts'
import { compareVersions } from '../../../core/plan/versions.ts'
import type { Node } from '../../../kube/api/objects.ts'
import { nodePath } from '../../../kube/kubeadm/nodes.ts'
import { dataFolderIn } from '../../../kube/kubeadm/static-pod.ts'
import type { PlanRequest } from '../../control-plane.ts'
import { downloadPackages, type WantedPackages } from '../host/packages.ts'
import { controlPlaneUpgradeFolder, kubeletHold, upgradeFolder } from '../host/paths.ts'
import { hasUpgradePhases } from '../host/upgrade-command.ts'
import type { KubeletConfig } from '../manifests/kubelet-config.ts'
import { listImages } from '../manifests/read-manifests.ts'
import type { Access } from '../observe/access.ts'
import { type Installation, readInstallation, readSharedKubeletConfig } from '../observe/installation.ts'
import { etcdImageTag, upgradedConfiguration } from '../observe/next-configuration.ts'
import type { ObservedCluster } from '../observe/observe.ts'
import { addonDriftProblems, readAddons, reinstallProblems } from '../preflight/addon-drift.ts'
import { controlPlaneCloudProblems } from '../preflight/cloud-provider.ts'
import { upgradePreflight } from '../preflight/kubeadm.ts'
import { kubeletProblems } from '../preflight/kubelet.ts'
import {
  binaryProblems,
  diskSpaceProblems,
  etcdProblems,
  runtimeVersionProblems,
  unsupported,
} from '../preflight/upgrade.ts'

export interface UpgradePlan {
  steps: ConvertStep[]
  problems: Problem[]
}

type UpgradeRequest = Pick<PlanRequest, 'allowsDowngrade' | 'liftsHolds'>

type Hosts = Pick<Access, 'hostOf' | 'api'>

/**
 * A node may lag behind the cluster version for as long as its administrator likes. So once the cluster is upgraded, a
 * node without the new binaries is skipped with a warning.
 */
export async function upgradePlan(
  hosts: Hosts,
  observed: ObservedCluster,
  version: string,
  request: UpgradeRequest = {},
): Promise<UpgradePlan> {
  const state = upgradeState(observed, version, request)
  const { held, isDowngrade } = state
  const planned = planUpgrade(observed, version, state)
  const skipped = [...held.map(holdWarning), ...missedDowngradeProblems(observed.nodes, version, isDowngrade)]
  if (planned.length === 0) return { steps: [], problems: [...skewProblems(observed), ...skipped] }
  const lost = lostMemberProblems(observed, version)
  if (lost.length > 0) return { steps: [], problems: lost }
  const api = await hosts.api()
  const shared = await readSharedKubeletConfig(api)
  const names = nodesIn(planned, ...upgradeActions)
  const [first] = nodesIn(planned, 'upgrade-control-plane')
  const nodes = names.flatMap((name) =>
    observed.nodes.filter((node) => node.name === name && !node.unreachable),
  )
  const found = await mapLimit(nodes, hostsAtOnce, async (node) =>
    examineNode(hosts.hostOf(node.name, node.internalIp), node, observed, {
      version,
      shared: shared ?? {},
      isDowngrade: isDowngrade || followsDowngrade(node, version),
      isFirst: node.name === first,
      runtime: (await api.tryGet<Node>(nodePath(node.name)))?.status?.nodeInfo?.containerRuntimeVersion ?? '',
    }),
  )
  const isBehind = isDowngrade || compareVersions(observed.version, version) < 0
  const mayWait = (node: HostNode): boolean =>
    !isBehind && !(request.allowsDowngrade && followsDowngrade(node, version))
  const unable = found.filter(({ node, lacking }) => lacking.length > 0 && mayWait(node))
  // No kubelet may get ahead of an apiserver.
  const waitsForMaster = unable.some(({ node }) => isMaster(node))
  const steps = planned
    .filter((step) => !unable.some(({ node }) => step.nodes.includes(node.name)))
    .filter(({ action }) => !waitsForMaster || action === 'upgrade-control-plane')
  const upgraded = found.filter(({ node }) => steps.some((step) => step.nodes.includes(node.name)))
  const warnings = [
    ...unable.flatMap(({ lacking }) => lacking.map((one): Problem => ({ ...one, severity: 'warning' }))),
    ...skipped,
  ]
  if (steps.length === 0) return { steps, problems: warnings }
  const hasMasters = upgraded.some(({ node }) => isMaster(node))
  return {
    steps,
    problems: [
      ...upgradeHostsProblems(observed, version, isDowngrade),
      ...(upgraded.some(({ isOwn }) => isOwn) ? unsupported(version) : []),
      ...(shared ? [] : [noSharedConfig]),
      ...upgraded.flatMap(({ lacking, problems }) => [...lacking, ...problems]),
      ...(hasMasters ? addonDriftProblems(await readAddons(api)) : []),
      ...(hasMasters && !hasUpgradePhases(version) ? await reinstallProblems(api) : []),
      ...warnings,
    ],
  }
}

const holdWarning = (name: string): Problem =>
  warning(
    `nodes.${name}`,
    `the kubelet on ${name} was reverted, and keeps its version`,
    'To upgrade it again, run `holdfast upgrade cluster`.',
  )

const noSharedConfig = error(
  'kubelet-config',
  'ConfigMap kube-system/kubelet-config is missing or invalid, and `kubeadm upgrade` needs it',
  'Restore it with `kubeadm init phase upload-config kubelet --config FILE`.',
)

interface ExaminedNode {
  node: HostNode
  isOwn: boolean
  /** The new binaries that it cannot get. */
  lacking: Problem[]
  problems: Problem[]
}

async function examineNode(
  host: Host,
  node: HostNode,
  observed: ObservedCluster,
  {
    version,
    shared,
    isFirst,
    isDowngrade,
    runtime,
  }: { version: string; shared: KubeletConfig; isFirst: boolean; isDowngrade: boolean; runtime: string },
): Promise<ExaminedNode> {
  const { name, versions: [from = observed.version, ...controlPlane] = [] } = node
  const installation = await readInstallation(
    host,
    isMaster(node) ? dataFolderIn(observed.facts.get(name)?.pods ?? {}) : '',
  )
  const { isOwn } = installation
  const lacking = isOwn ? [] : await missingBinaries(host, installation, version, isDowngrade)
  const canAsk = !isOwn && binaryProblems(name, installation, version, isDowngrade).length === 0
  // The `apply` preflight checks assume a control plane that has not started upgrading.
  const verb =
    isFirst && observed.version !== version && controlPlane.every((one) => one === observed.version)
      ? 'apply'
      : 'node'
  const etcd =
    isMaster(node) && (isOwn || canAsk) ? await nextEtcd(host, node, observed, version, isOwn) : undefined
  return {
    node,
    isOwn,
    lacking,
    problems: [
      ...readinessProblems(node, installation, version),
      ...kubeletProblems({ name, installation, from, to: version, shared }),
      ...(isOwn ? [] : runtimeVersionProblems(name, runtime, version)),
      ...diskSpaceProblems(name, installation),
      ...(etcd ? etcdProblems(name, observed.etcd, { next: etcd, version }) : []),
      ...controlPlaneCloudProblems(
        name,
        { ...observed, pods: observed.facts.get(name)?.pods ?? {} },
        version,
      ),
      ...(canAsk && hasUpgradePhases(version) ? await upgradePreflight(host, verb, version) : []),
    ],
  }
}

/** A worker whose new kubelet was installed too early may not start until after `kubeadm upgrade`. */
function readinessProblems(node: HostNode, { programs }: Installation, version: string): Problem[] {
  const { name, notReady } = node
  if (!notReady || isMaster(node)) return []
  const mayRecover = compareVersions(programs.kubelet ?? '', version) >= 0
  return [
    (mayRecover ? warning : error)(
      `nodes.${name}`,
      `${name} is not ready, and the upgrade stops at a node that does not become ready: ${notReady}`,
      `Repair it, or remove it with \`holdfast host reset ${name}\`.`,
    ),
  ]
}

async function missingBinaries(
  host: Host,
  installation: Installation,
  version: string,
  isDowngrade: boolean,
): Promise<Problem[]> {
  const problems = binaryProblems(host.name, installation, version, isDowngrade)
  const packages = outdatedPackages(installation, version, isDowngrade)
  const problem = problems.length === 0 && packages ? await downloadPackages(host, packages) : undefined
  if (!problem || !packages) return problems
  return [
    error(
      'packages',
      `${packages.manager} on ${host.name} cannot download ${packages.names.join(' and ')} ${version}: ${problem}`,
      'Add the package repository for that minor version on the host, and update the package index.',
    ),
  ]
}

/** The etcd version that kubeadm would give this master. If kubeadm fails here, its preflight reports why. */
async function nextEtcd(
  host: Host,
  { name, address }: HostNode,
  observed: ObservedCluster,
  version: string,
  isOwn: boolean,
): Promise<string | undefined> {
  const configuration = upgradedConfiguration(observed, version)
  const pinned = configuration.etcd?.local?.imageTag
  const listed = async (): Promise<string | undefined> => {
    const images = await listImages(host, configuration, { name, address, port: observed.endpoint.port })
    return /\/etcd:(\S+)/.exec(images.join(' '))?.[1]
  }
  const tag = pinned ?? (isOwn ? etcdImageTag(version) : await listed().catch(() => undefined))
  return /\d+\.\d+\.\d+/.exec(tag ?? '')?.[0]
}

/** The packages that Holdfast upgrades on a node, skipping those whose version already fits. Pure. */
export function outdatedPackages(
  { manager, packages, programs }: Installation,
  version: string,
  isDowngrade = false,
): WantedPackages | undefined {
  const names = (['kubelet', 'kubectl'] as const).filter(
    (name) => packages.includes(name) && needsVersion(programs[name] ?? '', version, isDowngrade),
  )
  return manager && names.length > 0 ? { manager, names, version } : undefined
}

/** Pure. */
export function upgradeState(
  observed: ObservedCluster,
  version: string,
  { allowsDowngrade = false, liftsHolds = false }: UpgradeRequest = {},
): Required<UpgradeState> {
  const having = (path: string): string[] =>
    [...observed.facts].flatMap(([name, { files }]) =>
      files.some((file) => file === path || file.startsWith(`${path}/`)) ? name : [],
    )
  const held = having(kubeletHold)
  return {
    unfinished: [...having(upgradeFolder), ...held],
    unfinishedMasters: having(controlPlaneUpgradeFolder),
    held: liftsHolds ? [] : held,
    isDowngrade: allowsDowngrade && hasLaterPatch(observed, version),
  }
}
