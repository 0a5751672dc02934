import { messageOf, type Problem, warning } from '../../../base/errors.ts'
import { type ConvertStep, nodesIn } from '../../../core/plan/convert.ts'
import { forgetsReadiness } from '../../../core/plan/host-node.ts'
import { batchesOf, withParallelUpgrades, workerBatchSize } from '../../../core/plan/max-unavailable.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import { drainLosses } from '../../../kube/drain/losses.ts'
import { drainEffects, onlyProbedOn } from '../../../kube/scheduling/disruption.ts'
import { type ApplicationFacts, readApplications } from '../../../kube/scheduling/read.ts'
import { minorOf } from '../../../spec/kubernetes-version.ts'
import { andList, truncated } from '../../../spec/nearest.ts'
import type { ClusterSpec } from '../../../spec/types.ts'
import type { PlanRequest } from '../../control-plane.ts'
import type { Access } from '../observe/access.ts'
import type { ObservedCluster } from '../observe/observe.ts'
import { kubeletRestarts } from './upgrade.ts'

/** Says which applications a plan stops, and what its drains delete. */

export interface Disruption {
  /** The nodes that are out of service together, in order. */
  drained: readonly (readonly string[])[]
  /** Completes "until their node …". Undefined if it leaves the cluster. */
  until?: string
  /** False for a reboot of the only node. Default: true. */
  isDrained?: boolean
  /** The nodes whose pods become unready, because their kubelet restarts. */
  restarted?: readonly string[]
}

const maxListed = 10

/** Pure. */
function describeDisruption(
  facts: ApplicationFacts,
  { drained, until, isDrained = true, restarted = [] }: Disruption,
): Problem[] {
  const { stopped, blocking, recovering, barePods, emptyDirs } = drainEffects(facts, drained)
  const list = (what: string, names: readonly string[], remedy: string): Problem[] =>
    names.length > 0
      ? [warning('applications', `${what}: ${andList(truncated(names.toSorted(), maxListed))}`, remedy)]
      : []
  const spread = 'Run replicas on several nodes, with a PodDisruptionBudget.'
  const ofDrains = [
    ...list(
      'the drain waits, because the PodDisruptionBudget of these applications allows no eviction',
      blocking.map(({ name }) => name),
      'Add a replica, or relax the budget.',
    ),
    ...list(
      'the drain waits until these Ceph daemons have recovered',
      recovering,
      'Bring back those that are down. Their budgets protect data, so do not relax them.',
    ),
    ...list(
      'the drain deletes these pods, which no controller replaces',
      barePods,
      'Save their manifests first.',
    ),
    ...list('the drain deletes the emptyDir data of these pods', emptyDirs, 'Copy what you need first.'),
  ]
  return [
    ...list(
      'the effect on applications is uncertain, because these could not be read',
      facts.unseen,
      'Check with `holdfast inspect`.',
    ),
    ...list(
      until
        ? `these applications stop until their node ${until}, which takes minutes`
        : 'these applications stop, and stay down',
      stopped.flatMap(({ name, obstacle }) => (obstacle ? `${name} (${obstacle})` : [])),
      until ? 'Use a maintenance window.' : 'Give them another node first.',
    ),
    ...list(
      'these applications stop for as long as a pod needs to start on another node',
      stopped.flatMap(({ name, obstacle }) => (obstacle ? [] : name)),
      spread,
    ),
    ...list(
      'a kubelet restart takes these applications out of their Services until their next readiness probe',
      onlyProbedOn(facts, restarted),
      spread,
    ),
    ...(isDrained ? ofDrains : []),
  ]
}

/** Changes nothing. */
export async function disruptionWarnings(
  { readApi }: Pick<Access, 'readApi'>,
  disruption: Disruption,
): Promise<Problem[]> {
  if (disruption.drained.length + (disruption.restarted?.length ?? 0) === 0) return []
  const drained = disruption.isDrained === false ? [] : disruption.drained.flat()
  const read = async (api: KubeApi): Promise<Problem[]> => [
    ...describeDisruption(await readApplications(api), disruption),
    // A node that leaves has its own check, which includes this.
    ...(disruption.until ? await drainLosses(api, drained) : []),
  ]
  return readApi(read).catch((error: unknown) => [
    warning(
      'applications',
      `the effect on applications is unknown: ${messageOf(error)}`,
      'Check with `holdfast inspect`.',
    ),
  ])
}

/** For a conversion or an upgrade, which drains a node only for a new minor version. */
export function disruptionsOf(
  access: Pick<Access, 'readApi'>,
  { nodes }: Pick<ObservedCluster, 'nodes'>,
  steps: readonly ConvertStep[],
  { spec }: ClusterSpec,
  { maxUnavailable }: Pick<PlanRequest, 'maxUnavailable'>,
): Promise<Problem[]> {
  const upgraded = nodes.filter(({ name }) => nodesIn(steps, 'upgrade-node').includes(name))
  const drained = upgraded.flatMap(({ name, versions: [kubelet = ''] = [] }) =>
    minorOf(kubelet) === minorOf(spec.kubernetesVersion) ? [] : name,
  )
  const workers = (spec.hosts ?? []).filter(({ role }) => role !== 'master').length
  const restarted = nodesIn(steps, 'upgrade-node', 'start-masters', ...kubeletRestarts)
  return disruptionWarnings(access, {
    drained: batchesOf(withParallelUpgrades(steps, workerBatchSize(workers, maxUnavailable)), (step) =>
      step.action === 'upgrade-node' ? step.nodes.filter((name) => drained.includes(name)) : [],
    ),
    until: 'is upgraded',
    restarted: nodes
      .filter(forgetsReadiness)
      .flatMap(({ name }) => (restarted.includes(name) && !drained.includes(name) ? name : [])),
  })
}
