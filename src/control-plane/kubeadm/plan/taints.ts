import { type Problem, warning } from '../../../base/errors.ts'
import { type ConvertStep, nodesIn, startReason } from '../../../core/plan/convert.ts'
import { dataLoss, describeLoss } from '../../../core/plan/data-loss.ts'
import { type HostsCluster, taintsNewMasters } from '../../../core/plan/host-node.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import { readNodeData } from '../../../kube/api/node-data.ts'
import { masterLabel } from '../../../kube/kubeadm/nodes.ts'
import { leavesOneNode, strandedBy } from '../../../kube/scheduling/disruption.ts'
import { readApplications } from '../../../kube/scheduling/read.ts'
import { andList, truncated } from '../../../spec/nearest.ts'
import type { Access } from '../observe/access.ts'

const marking: ConvertStep['action'][] = ['start-masters', 'prepare-spares']
const maxListed = 8

/** What the taint would do to applications. A taint moves nothing at first, so the harm shows only at the next drain. */
async function harmOf(api: Pick<KubeApi, 'each' | 'tryGet'>, nodes: readonly string[]): Promise<string[]> {
  const [facts, data] = await Promise.all([readApplications(api), readNodeData(api, nodes)])
  const stored = nodes.flatMap((id) => {
    const kept = dataLoss({ machine: { id }, group: undefined, data }).filter(
      ({ kind }) => kind !== 'recycled-volume',
    )
    return kept.length > 0 ? `${id} holds ${describeLoss(kept)}` : []
  })
  return [
    ...facts.unseen.map((what) => `${what} could not be read`),
    ...(leavesOneNode(facts, nodes) ? ['at most one node would remain for applications'] : []),
    ...stored,
    ...strandedBy(facts, nodes, { key: masterLabel, effect: 'NoSchedule' }).map(
      ({ name, obstacle }) => `${name} would lose pods (${obstacle})`,
    ),
  ]
}

/** Decides whether the workers that these steps make masters or spares get the control plane taint. No taint is removed. */
export async function withTaints(
  { readApi }: Pick<Access, 'readApi'>,
  { nodes }: Pick<HostsCluster, 'nodes'>,
  steps: ConvertStep[],
  { wanted, isRequested }: { wanted: readonly string[]; isRequested: boolean | undefined },
): Promise<{ steps: ConvertStep[]; problems: Problem[] }> {
  const untainted = nodes.filter(
    ({ name, isTainted }) => !isTainted && nodesIn(steps, ...marking).includes(name),
  )
  if (untainted.length === 0 && isRequested === undefined) return { steps, problems: [] }
  // For a host that already has its role, this was decided earlier.
  const names = untainted.flatMap(({ name, hasSpareManifests }) =>
    hasSpareManifests && !isRequested ? [] : name,
  )
  const isWanted = isRequested ?? (names.length === untainted.length && taintsNewMasters(nodes, wanted))
  const harm = isWanted && names.length > 0 ? await readApi((api) => harmOf(api, names)) : []
  const taints = isRequested ?? (isWanted && harm.length === 0)
  const decided = steps.map((step): ConvertStep => {
    if (!marking.includes(step.action)) return step
    const ofSpare = `${step.reason}; ${taints ? 'adds the control plane taint' : 'adds no taint'}`
    return { ...step, taints, reason: step.action === 'start-masters' ? startReason(taints) : ofSpare }
  })
  if (harm.length === 0) return { steps: decided, problems: [] }
  const [hosts, why] = [andList(names), truncated(harm, maxListed).join('; ')]
  const problem = taints
    ? warning(
        'masters',
        `with the control plane taint on ${hosts}, ${why}`,
        'Add tolerations or workers before the next drain, or omit --taint.',
      )
    : warning(
        'masters',
        `${hosts} will not get the control plane taint. With it, ${why}`,
        `Pods there that mount host paths can read the cluster's keys. To taint anyway, add --taint to \`host convert\`, or later run \`kubectl taint nodes ${names.join(' ')} ${masterLabel}:NoSchedule\`.`,
      )
  return { steps: decided, problems: [problem] }
}
