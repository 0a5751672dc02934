import { HoldfastError } from '../../base/errors.ts'
import type { ObservedGroup } from '../../core/inventory.ts'
import type { CloudStep, NodeStep, PlanStep } from '../../core/steps.ts'
import { hasFixedSize } from '../../spec/aws.ts'
import type { ClusterSpec, Declaration } from '../../spec/types.ts'

/**
 * What Kubernetes created for load balancers. It outlives them, is not part of the stack, and would stop CloudFormation
 * from deleting the VPC.
 */
export interface Leftovers {
  targetGroups: readonly string[]
  securityGroups: readonly string[]
}

declare module '../../core/steps.ts' {
  interface OwnSteps {
    aws: /** Applies the whole spec in one deployment. `changes` is a human-readable summary. */
      | {
          action: 'apply-stack'
          changes: readonly string[]
          groups: readonly ObservedGroup[]
          /** The ID of each group's image. */
          images?: Record<string, string>
        }
      | { action: 'delete-stack' }
      | ({ action: 'delete-leftovers' } & Leftovers)
      | { action: 'upload-programs' }
      | { action: 'publish-keys' }
      /** Suspends a worker group's zone rebalancing, and sets the zones in which AWS starts its machines. */
      | { action: 'set-zones'; group: string }
  }
}

/** Letters, digits and dashes only. */
export const stackName = (cluster: string): string => `holdfast-${cluster.replaceAll('.', '-')}`

export type StackStep = Extract<CloudStep, { action: 'apply-stack' }>

/** See `accessTemplates`. Pure. */
export const accessStep = (
  { cluster }: Declaration,
  region: string,
  changes: readonly string[],
  images: Record<string, string>,
): StackStep => ({
  where: `access to the machines of stack ${stackName(cluster.metadata.name)}, region ${region}`,
  reason: 'is deployed first, because other steps may need it',
  action: 'apply-stack',
  isAccessOnly: true,
  changes,
  groups: [],
  images,
})

/** Steps that the stack covers. Volumes are listed too, although the masters create them. */
const inStack: readonly string[] = [
  'create-network',
  'create-endpoint',
  'create-volume',
  'set-group',
  'delete-group',
]

/**
 * Folds all steps that the stack covers into one. Masters leave etcd before their groups are deleted, and running
 * machines are replaced after their groups have changed. Pure.
 * @param changes what the deployment changes in an existing stack; undefined for a new one.
 */
export function foldSteps(
  { cluster, groups }: Declaration,
  steps: readonly PlanStep[],
  region: string,
  changes: readonly string[] | undefined,
  observed: readonly ObservedGroup[] = [],
): PlanStep[] {
  const name = stackName(cluster.metadata.name)
  const described =
    changes ??
    steps
      .filter(
        ({ action }) => inStack.includes(action) && !(action === 'create-network' && cluster.spec.aws?.vpc),
      )
      .map(({ where, reason }) => `${where}: ${reason}`)
  const stack: PlanStep = {
    where: `stack ${name}, region ${region}`,
    reason: changes
      ? 'applies the differences; running machines are not changed'
      : 'creates everything with CloudFormation',
    action: 'apply-stack',
    changes: described,
    groups: groups.map(({ metadata, spec: { role, zones, size } }) => ({
      name: metadata.name,
      role,
      zones,
      size,
    })),
  }
  const own = changes ? groups.filter(({ spec }) => hasFixedSize(cluster, spec)) : []
  const declared = new Map(own.map(({ metadata, spec }) => [metadata.name, spec.size]))
  /** A rolling update's surge, or one left over from an interrupted update. */
  const isResized = (step: PlanStep): boolean => {
    if (step.action !== 'set-group' || step.group.role === 'master') return false
    const { name: group, size } = step.group
    const wanted = declared.get(group)
    const present = observed.find((one) => one.name === group)?.size
    if (wanted === undefined || present === undefined || present === size) return false
    return size > wanted || changes?.length === 0
  }
  /** A deployment would terminate these workers without draining them. */
  const shrinking = steps.filter((step) => {
    if (step.action !== 'set-group' || step.group.role === 'master' || isResized(step)) return false
    const { name: group, size } = step.group
    return declared.has(group) && observed.some((one) => one.name === group && one.size > size)
  })
  const others = steps
    .filter((step) => !inStack.includes(step.action) || isResized(step))
    .map((step) =>
      step.action === 'replace-machine' && !declared.has(step.group) ? withoutSurge(step) : step,
    )
  const leaving = others.filter(({ action }) => action === 'remove-member')
  // Pods evicted from removed machines may need these nodes.
  const opened = others.filter(({ action }) => action === 'uncordon-node')
  const rest = others.filter((step) => !leaving.includes(step) && !opened.includes(step))
  if (described.length === 0) return [...opened, ...leaving, ...shrinking, ...rest]
  // See `keepWorkers`.
  const lowered = observed
    .filter(({ name, role, size }) => role === 'node' && size > (declared.get(name) ?? size))
    .filter(({ name }) => !shrinking.some((step) => step.action === 'set-group' && step.group.name === name))
    .map(({ name }) => `lower the maximum size of group ${name}`)
  const last = { ...stack, where: `group sizes in ${stack.where}`, changes: lowered }
  return [...opened, ...leaving, ...shrinking, stack, ...rest, ...(lowered.length > 0 ? [last] : [])]
}

/** Without a surge, each replacement starts only after the old machine has terminated. */
function withoutSurge(step: NodeStep): NodeStep {
  const { shrink, ...kept } = step
  return kept
}

const unmarked =
  '; PVC volumes and load balancers in a shared VPC are kept, because without a UUID they may belong to another cluster'

/** Deletes what belongs to Services first, since it blocks VPC deletion; then machines, and data last. Pure. */
export function foldDeletion(
  { metadata: { name }, spec: { aws = {} } }: ClusterSpec,
  steps: readonly CloudStep[],
  hasStack: boolean,
  leftovers: Leftovers = { targetGroups: [], securityGroups: [] },
): CloudStep[] {
  const balancers = steps.filter(({ action }) => action === 'delete-load-balancer')
  const data = steps.filter(({ action }) => action === 'delete-volume' || action === 'delete-claim')
  const machines = steps.filter(({ action }) => action === 'terminate-machine')
  if (aws.stack && machines.length > 0) {
    throw new HoldfastError(
      'aws-stack-not-ours',
      `${name} was deployed with \`cdk deploy\`, in the stack ${aws.stack}`,
      {
        remedy:
          'Delete it with `cdk destroy`, then rerun this command to delete its etcd volumes. With --delete-data, it deletes those of its PVCs too.',
      },
    )
  }
  const stack: CloudStep = {
    where: `stack ${stackName(name)} with ${machines.length} machines`,
    reason: `deletes its machines, network and load balancers with CloudFormation${aws.uuid ? '' : unmarked}`,
    action: 'delete-stack',
  }
  const groups: CloudStep = {
    where: 'target groups and security groups of services',
    reason: 'Kubernetes created them',
    action: 'delete-leftovers',
    ...leftovers,
  }
  const hasGroups = leftovers.targetGroups.length + leftovers.securityGroups.length > 0
  return [...balancers, ...(hasGroups ? [groups] : []), ...(hasStack ? [stack] : machines), ...data]
}
