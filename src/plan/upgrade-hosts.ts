import type { Problem } from '../common/errors.ts'
import { type ConvertStep, silentMemberProblems, stoppedProblems } from './convert.ts'
import { type HostNode, type HostsCluster, isMaster } from './host-node.ts'
import { compareVersions, versionProblems } from './versions.ts'

/** A cluster with the version that kubeadm recorded for it. */
type Versioned = Pick<HostsCluster, 'nodes'> & { version: string }

const versionsOf = ({ versions = [] }: HostNode): string[] => versions.toSorted(compareVersions)

/**
 * One node after the other: masters first, then workers. Pure. kubeadm records the new version when it has upgraded the
 * first master; until then, that one is not finished.
 */
export function planUpgrade({ nodes, version }: Versioned, wanted: string): ConvertStep[] {
  if (compareVersions(version, wanted) > 0) return []
  const isOlder = (one: string) => compareVersions(one, wanted) < 0
  const voters = nodes.filter(({ member }) => member === 'voter').length
  const masters = nodes.filter(isMaster)
  const behind = (some: readonly HostNode[]) => some.filter((node) => versionsOf(node).some(isOlder))
  const first = behind(masters).length === 0 && isOlder(version) ? masters.slice(0, 1) : behind(masters)
  const workers = behind(nodes.filter((node) => !isMaster(node) && !node.unreachable))
  return [...first, ...workers].map((node) => ({
    action: 'upgrade-node',
    nodes: [node.name],
    where: `${isMaster(node) ? 'master' : 'node'} ${node.name}`,
    reason: `Kubernetes ${versionsOf(node)[0] ?? version} becomes ${wanted}`,
    votersAfter: voters,
    ...(isMaster(node) ? { votersMeanwhile: voters - 1 } : {}),
  }))
}

/** What prevents these steps. */
export function upgradeHostsProblems(cluster: Versioned, wanted: string): Problem[] {
  const { nodes, version } = cluster
  const lost = nodes.filter((node) => isMaster(node) && node.unreachable)
  return [
    ...versionProblems(wanted, [version, ...nodes.filter(isMaster).flatMap(versionsOf)]),
    ...stoppedProblems(nodes),
    ...silentMemberProblems(nodes),
    ...lost.map(
      ({ name, unreachable }): Problem => ({
        severity: 'error',
        path: name,
        message: `${name} cannot be reached: ${unreachable}`,
        remedy: 'Upgrade when every master works.',
      }),
    ),
  ]
}
