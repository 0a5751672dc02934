import { error, type Problem } from '../../base/errors.ts'
import { type ConvertStep, unhealthyMemberProblems } from './convert.ts'
import { type HostNode, isMaster } from './host-node.ts'
import { skewProblems } from './upgrade-hosts.ts'
import { compareVersions, minorOf } from './versions.ts'

/** The last upgrade of a node's kubelet, finished or not. */
export interface KubeletUpgrade {
  from: string
  to: string
}

/**
 * Puts back the kubelet that a node ran before its last upgrade. This is a repair, so only what would make things worse
 * prevents it. Pure.
 */
export function planKubeletRevert(
  { nodes, version }: { nodes: readonly HostNode[]; version: string },
  node: HostNode,
  last: KubeletUpgrade | undefined,
): { steps: ConvertStep[]; problems: Problem[] } {
  const { name, versions: [runs = ''] = [] } = node
  if (!last || ![last.from, last.to].some((one) => compareVersions(one, runs) === 0)) {
    const problem = error(
      `nodes.${name}`,
      `${name} has no copy of the kubelet that it ran before ${runs}`,
      'Holdfast keeps one when it upgrades a node. Install the earlier kubelet on the host yourself.',
    )
    return { steps: [], problems: [problem] }
  }
  const voters = nodes.filter(({ member }) => member === 'voter').length
  // A kubelet of another minor version may restart this master's etcd.
  const risksQuorum = isMaster(node) && !node.memberError && minorOf(last.from) !== minorOf(runs)
  const others = nodes.filter((other) => other !== node && other.member === 'voter')
  const problems = [
    ...skewProblems({ nodes: [{ ...node, versions: [last.from] }], version }, version),
    ...(risksQuorum ? unhealthyMemberProblems(others) : []),
  ]
  const step: ConvertStep = {
    action: 'upgrade-node',
    goesBack: 'revert',
    nodes: [name],
    where: `node ${name} back to ${last.from}`,
    reason: `revert its kubelet from ${last.to}, and hold it there`,
    votersAfter: voters,
    ...(isMaster(node) && { votersMeanwhile: voters - 1 }),
  }
  return { steps: [step], problems }
}
