import { type Problem, warning } from '../../base/errors.ts'
import { versionNumbers } from '../../spec/kubernetes-version.ts'
import { type ConvertStep, stoppedProblems, unhealthyMemberProblems } from './convert.ts'
import { type HostNode, type HostsCluster, isMaster } from './host-node.ts'
import {
  compareVersions,
  isLaterPatch,
  minorOf,
  patchDowngradeProblems,
  versionProblems,
} from './versions.ts'

/** A cluster with the version that kubeadm recorded for it. */
type Versioned = Pick<HostsCluster, 'nodes'> & { version: string }

const versionsOf = ({ versions = [] }: HostNode): string[] => versions.toSorted(compareVersions)

/** What the hosts show of earlier runs, by node name. */
export interface UpgradeState {
  /** These kubelets still have to be upgraded, whichever version they run. */
  unfinished?: readonly string[]
  /** Likewise, these masters' control planes. */
  unfinishedMasters?: readonly string[]
  /** These kubelets were reverted, and stay as they are. */
  held?: readonly string[]
  /** Newer versions are replaced too. */
  isDowngrade?: boolean
}

/** If every image is a custom one, only kubelet hints at the control plane's version. */
const controlPlaneOf = ({ versions = [] }: HostNode): readonly string[] =>
  versions.length > 1 ? versions.slice(1) : versions

/** Whether going to `wanted` is a patch downgrade. A newer kubelet alone does not make it one. Pure. */
export function hasLaterPatch({ nodes, version }: Versioned, wanted: string): boolean {
  const running = [version, ...nodes.filter(isMaster).flatMap(({ versions = [] }) => versions.slice(1))]
  return (
    running.some((one) => isLaterPatch(one, wanted)) &&
    running.every((one) => compareVersions(minorOf(one), minorOf(wanted)) <= 0)
  )
}

/** Whether this node's kubelet follows an earlier downgrade. Any other kubelet may be ahead of `wanted`. Pure. */
export const followsDowngrade = (
  { missedDowngrade, versions: [kubelet = ''] = [] }: HostNode,
  wanted: string,
): boolean =>
  !!missedDowngrade && minorOf(kubelet) === minorOf(wanted) && compareVersions(kubelet, wanted) >= 0

/** The unreachable workers whose kubelets a downgrade leaves newer than the apiservers. Pure. */
export const missedDowngradeProblems = (
  nodes: readonly HostNode[],
  wanted: string,
  isDowngrade: boolean,
): Problem[] =>
  nodes.flatMap(({ name, unreachable, missedDowngrade, versions: [kubelet = ''] = [] }) =>
    unreachable && (isDowngrade || missedDowngrade) && isLaterPatch(kubelet, wanted)
      ? warning(
          `nodes.${name}`,
          `${name} cannot be reached, so its kubelet ${kubelet} stays newer than Kubernetes ${wanted}`,
          'Once it is back, `holdfast update cluster --yes` downgrades it.',
        )
      : [],
  )

/** Outside a downgrade, a component may be ahead of `wanted`. */
export const needsVersion = (present: string, wanted: string, isDowngrade = false): boolean =>
  isDowngrade ? compareVersions(present, wanted) !== 0 : compareVersions(present, wanted) < 0

/**
 * All control planes, and then the kubelets of masters, spares and workers, because no kubelet may be newer than an
 * apiserver that it can reach (https://kubernetes.io/releases/version-skew-policy/). Pure. kubeadm records the new
 * version when it has upgraded the first master. Until then every node has to be upgraded, even if its kubelet is new.
 * For the same reason, kubelets that go back come first.
 */
export function planUpgrade(
  { nodes, version }: Versioned,
  wanted: string,
  { unfinished = [], unfinishedMasters = [], held = [], isDowngrade = false }: UpgradeState = {},
): ConvertStep[] {
  if (compareVersions(version, wanted) > 0 && !isDowngrade) return []
  const isDue = (one: string): boolean => needsVersion(one, wanted, isDowngrade)
  const voters = nodes.filter(({ member }) => member === 'voter').length
  const stepOn = (node: HostNode, from: string | undefined) => ({
    nodes: [node.name],
    reason: reasonOf(from, wanted),
    votersAfter: voters,
    ...(isDowngrade && { goesBack: 'downgrade' as const }),
    ...(isMaster(node) ? { votersMeanwhile: voters - 1 } : {}),
  })
  const masters = nodes.filter(isMaster)
  const controlPlanes = masters.flatMap((node): ConvertStep[] => {
    const from = [...controlPlaneOf(node), version].find(isDue)
    if (from === undefined && !unfinishedMasters.includes(node.name)) return []
    return [
      { action: 'upgrade-control-plane', where: `control plane on ${node.name}`, ...stepOn(node, from) },
    ]
  })
  const workers = nodes.filter((node) => !isMaster(node) && !node.unreachable)
  const sparesFirst = workers.toSorted((one, other) => Number(!one.isInPool) - Number(!other.isInPool))
  const kubelets = [...masters, ...sparesFirst].flatMap((node): ConvertStep[] => {
    const { name, versions: [kubelet = version] = [] } = node
    const isOff = needsVersion(kubelet, wanted, isDowngrade || followsDowngrade(node, wanted))
    const from = isOff ? kubelet : needsVersion(version, wanted) ? version : undefined
    if (held.includes(name) || (from === undefined && !unfinished.includes(name))) return []
    const where = isMaster(node) ? `kubelet on master ${name}` : `node ${name}`
    return [{ action: 'upgrade-node', where, ...stepOn(node, from) }]
  })
  const older = nodes.flatMap(({ name, versions: [kubelet = version] = [] }) =>
    needsVersion(kubelet, wanted) ? name : [],
  )
  const first = kubelets.filter((step) => isDowngrade && !step.nodes.some((name) => older.includes(name)))
  return [...first, ...controlPlanes, ...kubelets.filter((step) => !first.includes(step))]
}

/** The minor versions between the oldest control plane and `wanted`, such as `1.30`, and then `wanted`. Pure. */
export function upgradeRoute({ nodes, version }: Versioned, wanted: string): string[] {
  const running = [version, ...nodes.filter(isMaster).flatMap(versionsOf)]
  const [, from] = versionNumbers(running.toSorted(compareVersions)[0] ?? version)
  const between = Math.max(0, versionNumbers(wanted)[1] - from - 1)
  return [...Array.from({ length: between }, (_, at) => `1.${from + at + 1}`), wanted]
}

const reasonOf = (from: string | undefined, wanted: string): string =>
  from
    ? `${compareVersions(from, wanted) > 0 ? 'downgrade' : 'upgrade'} Kubernetes from ${from} to ${wanted}`
    : `its change to Kubernetes ${wanted} is unfinished`

/** What prevents these steps. */
export function upgradeHostsProblems(cluster: Versioned, wanted: string, isDowngrade = false): Problem[] {
  const { nodes, version } = cluster
  const unready = nodes.filter(
    (node) => isMaster(node) && node.notReady && !node.unreachable && !node.stopped?.length,
  )
  const running = [version, ...nodes.filter(isMaster).flatMap(versionsOf)]
  return [
    ...(isDowngrade ? patchDowngradeProblems : versionProblems)(wanted, running),
    ...stoppedProblems(nodes),
    ...unhealthyMemberProblems(nodes),
    ...skewProblems(cluster, wanted),
    ...unready.map(
      ({ name, notReady }): Problem => ({
        severity: 'error',
        path: name,
        message: `${name} is not ready, and kubeadm needs the kubelet of every master: ${notReady}`,
        remedy: `Check \`holdfast logs ${name} --component kubelet\`. If a new kubelet does not start, run \`holdfast upgrade cluster --revert-kubelet ${name}\`.`,
      }),
    ),
  ]
}

/**
 * kubeadm checks that etcd has quorum before it restarts a member, but not that quorum survives the restart. A lost
 * member is only replaced after the upgrade steps, so those must not be planned while a member is lost.
 */
export function lostMemberProblems({ nodes, version }: Versioned, wanted: string): Problem[] {
  const hasBegun = compareVersions(version, wanted) >= 0
  return nodes
    .filter(
      ({ member, stopped, manifests }) =>
        member === 'voter' && !stopped?.length && !manifests.includes('etcd'),
    )
    .map(({ name, unreachable }) => {
      const [what, first] = unreachable
        ? ['cannot be reached', `repair it, or run \`holdfast host gone ${name} --yes\``]
        : ['lost its data', 'rejoin it with `holdfast update cluster --yes`']
      return {
        severity: hasBegun ? 'warning' : 'error',
        path: name,
        message: `${name} ${what}, so etcd could lose quorum during the upgrade`,
        remedy: hasBegun
          ? 'The upgrade is on hold. Rerun it once etcd has all its members.'
          : `With Kubernetes ${version} in the spec, first ${first}.`,
      }
    })
}

/** How many minor versions a kubelet may lag the apiserver (https://kubernetes.io/releases/version-skew-policy/). */
const largestLag = (kubelet: string): number => (compareVersions(kubelet, '1.25.0') < 0 ? 2 : 3)

/** Kubelets that are newer than the apiserver, or that an upgrade to `wanted` would leave too far behind. */
export function skewProblems({ nodes, version }: Versioned, wanted?: string): Problem[] {
  const minor = (one: string): number => versionNumbers(one)[1]
  return nodes.flatMap(({ name, versions: [kubelet] = [] }) => {
    if (!kubelet) return []
    const problem = (severity: Problem['severity'], what: string, remedy: string): Problem => ({
      severity,
      path: `nodes.${name}`,
      message: `kubelet ${kubelet} on ${name} is ${what}`,
      remedy,
    })
    if (wanted && minor(wanted) - minor(kubelet) > largestLag(kubelet))
      return problem('error', `too old for Kubernetes ${wanted}`, 'Upgrade or remove this node first.')
    if (minor(kubelet) <= minor(version)) return []
    const what = `newer than the apiserver ${version}, which Kubernetes does not support`
    if (wanted && minor(kubelet) <= minor(wanted))
      return problem('warning', what, 'This upgrade corrects that.')
    return problem(
      wanted ? 'error' : 'warning',
      what,
      `Install kubelet ${minorOf(version)} there, or upgrade the cluster.`,
    )
  })
}
