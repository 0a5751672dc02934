import { elementsAt, textAt, type Xml } from '../../base/aws/xml.ts'
import { exitCodes } from '../../base/error-codes.ts'
import { HoldfastError, InvalidInputError } from '../../base/errors.ts'
import { until, untilClear } from '../../base/until.ts'
import type { ObservedGroup } from '../../core/inventory.ts'
import type { PlanStep } from '../../core/steps.ts'
import type { Declaration } from '../../spec/types.ts'
import { type AwsApi, describeInstances, filters, type Parameters, tagsOf } from './api.ts'
import { retryOnOutage } from './outage.ts'
import { machineProblems } from './preflight/account.ts'
import { isOwnedBy, type Owner, ownerOf, tags } from './spec/tags.ts'

/** The cluster's auto scaling groups, including the bastion's. */
export async function scalingGroups(api: AwsApi, owner: Owner): Promise<Xml[]> {
  const all = await api.all('autoscaling', 'DescribeAutoScalingGroups', 'AutoScalingGroups/member', {
    'Filters.member.1.Name': `tag:${tags.cluster}`,
    'Filters.member.1.Values.member.1': owner.cluster,
  })
  return all.filter((group) => isOwnedBy(owner, tagsOf(group)))
}

/** @throws HoldfastError `group-not-found` */
export async function findScalingGroup(api: AwsApi, owner: Owner, group: string): Promise<Xml> {
  const found = (await scalingGroups(api, owner)).find((one) => tagsOf(one)[tags.group] === group)
  if (found) return found
  throw new HoldfastError('group-not-found', `Auto scaling group for ${group} not found`, {
    exitCode: exitCodes.failed,
  })
}

export const zonesOfGroup = (group: Xml): string[] =>
  elementsAt(group, 'AvailabilityZones/member')
    .map(({ text }) => text)
    .sort()

export const rebalances = (group: Xml): boolean =>
  !elementsAt(group, 'SuspendedProcesses/member/ProcessName').some(({ text }) => text === 'AZRebalance')

/** The launch template for a group's next machine. A mixed instances policy nests it differently. */
export function launchTemplateOf(group: Xml): { id: string; version: string } {
  const [template = group] = [
    ...elementsAt(group, 'MixedInstancesPolicy/LaunchTemplate/LaunchTemplateSpecification'),
    ...elementsAt(group, 'LaunchTemplate'),
  ]
  return { id: textAt(template, 'LaunchTemplateId'), version: textAt(template, 'Version') }
}

const terminateWithinMs = 10 * 60_000
const pollIntervalMs = 2_000
const starting = { timeoutMs: 5 * 60_000, everyMs: pollIntervalMs }

/** Resizes a group and waits for its machines to start. */
export async function resizeGroup(
  api: AwsApi,
  owner: Owner,
  { name: group, size }: ObservedGroup,
): Promise<void> {
  const find = () => findScalingGroup(api, owner, group)
  const AutoScalingGroupName = textAt(await find(), 'AutoScalingGroupName')
  const sizes = { MinSize: String(size), MaxSize: String(size) }
  await api.call('autoscaling', 'UpdateAutoScalingGroup', { AutoScalingGroupName, ...sizes })
  const running = async () =>
    elementsAt(await retryOnOutage(find), 'Instances/member').filter(
      (one) => textAt(one, 'LifecycleState') === 'InService',
    )
  if (await until(async () => (await running()).length >= size, starting)) return
  throw new HoldfastError('aws-refused', `Timed out waiting for ${size} machines in group ${group}`, {
    remedy: `\`holdfast get machines ${owner.cluster}\` shows the reason.`,
  })
}

/**
 * Asks a machine's group to terminate it. The group first removes it from the load balancer and waits for its agent.
 * Safe to call in parallel. Returns false if the machine is not in a group.
 * @param shrink start no replacement if the group has more machines than declared.
 */
export async function terminateInGroup(
  api: AwsApi,
  { cluster, groups }: Declaration,
  machine: string,
  shrink: boolean,
): Promise<boolean> {
  const find = async (is: (group: Xml) => boolean) => (await scalingGroups(api, ownerOf(cluster))).find(is)
  const stateIn = (group: Xml): string | undefined => {
    const found = elementsAt(group, 'Instances/member').find((one) => textAt(one, 'InstanceId') === machine)
    return found && textAt(found, 'LifecycleState')
  }
  const group = await find((one) => stateIn(one) !== undefined)
  if (!group) return false
  if (stateIn(group)?.startsWith('Terminat')) return true
  const size = groups.find(({ metadata }) => metadata.name === tagsOf(group)[tags.group])?.spec.size
  const desired = (one: Xml): number => Number(textAt(one, 'DesiredCapacity'))
  const shrinks = shrink && size !== undefined && desired(group) > size
  const name = textAt(group, 'AutoScalingGroupName')
  const change = (sizes: Parameters) =>
    api.call('autoscaling', 'UpdateAutoScalingGroup', { AutoScalingGroupName: name, ...sizes })
  if (shrinks) await change({ MinSize: String(size) })
  const ended = { InstanceId: machine, ShouldDecrementDesiredCapacity: String(shrinks) }
  await api.call('autoscaling', 'TerminateInstanceInAutoScalingGroup', ended)
  const after = shrinks && (await find((one) => textAt(one, 'AutoScalingGroupName') === name))
  // Lowering MaxSize any earlier would terminate machines that still run pods.
  if (after && desired(after) === size) await change({ MaxSize: String(size) })
  return true
}

/**
 * A terminating master keeps working for a while. Checks would still pass, and the next master would be terminated
 * too early.
 */
export async function untilTerminated(
  api: AwsApi,
  machine: string,
  onProgress: (detail: string) => void,
): Promise<void> {
  const wanted = filters({ 'instance-id': machine })
  const reason = await untilClear(
    async () => {
      const [found] = await retryOnOutage(() => describeInstances(api, wanted), { onProgress })
      const state = found ? textAt(found, 'instanceState/name') : 'terminated'
      return state === 'terminated' ? undefined : `it is still ${state}`
    },
    { timeoutMs: terminateWithinMs, everyMs: pollIntervalMs, progress: onProgress },
  )
  if (reason === undefined) return
  throw new HoldfastError('aws-refused', `${machine} did not terminate in time: ${reason}`, {
    remedy: "Check its auto scaling group's activity history, then rerun the command.",
  })
}

/**
 * Checks the quota for surge workers, which a rolling update starts one group at a time, after replacing the masters.
 * @returns the step, with a note if the quota could not be read.
 * @throws InvalidInputError if the surge would exceed the account's quota.
 */
export async function checkSurge(
  api: AwsApi,
  { cluster, groups }: Declaration,
  step: PlanStep,
): Promise<PlanStep> {
  if (step.action !== 'set-group') return step
  const { name, size } = step.group
  const group = groups.find(({ metadata }) => metadata.name === name)
  if (!group || size <= group.spec.size) return step
  const grown = groups.map((one) => (one === group ? { ...one, spec: { ...one.spec, size } } : one))
  const problems = await machineProblems(api, { cluster, groups: grown })
  const errors = problems.filter(({ severity }) => severity === 'error')
  if (errors.length === 0)
    return { ...step, reason: [step.reason, ...problems.map(({ message }) => message)].join('; ') }
  throw new InvalidInputError(
    `Group ${name} cannot surge to ${size} machines while its workers are replaced`,
    errors,
    'Nothing was changed. To replace workers without a surge, set rollingUpdate.maxSurge to 0 and maxUnavailable to 1.',
  )
}
