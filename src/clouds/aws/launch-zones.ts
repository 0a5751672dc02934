import { elementsAt, textAt, type Xml } from '../../base/aws/xml.ts'
import { HoldfastError } from '../../base/errors.ts'
import { until } from '../../base/until.ts'
import { sameZones } from '../../core/plan/create.ts'
import type { ZoneSpread } from '../../core/steps.ts'
import type { Declaration, InstanceGroupSpec } from '../../spec/types.ts'
import type { AwsApi, Parameters } from './api.ts'
import { machineSubnets } from './balancers.ts'
import { findScalingGroup, rebalances, terminateInGroup, zonesOfGroup } from './groups.ts'
import { retryOnOutage } from './outage.ts'
import { ownerOf } from './spec/tags.ts'
import { enabledZones } from './worker-zones.ts'

/**
 * Controls where a worker group starts machines, by changing its subnets. While `AZRebalance` is suspended, that does not
 * affect running machines. The template keeps all subnets, because CloudFormation may replace machines when they change.
 * Calls must not overlap. If a command is killed, the next plan restores the subnets.
 * @see https://docs.aws.amazon.com/autoscaling/ec2/userguide/suspend-resume-considerations.html
 */
export interface LaunchZones {
  /** Limits the group to its `enabledZones`. */
  reset(): Promise<void>
  /** Raises the group's size, one zone at a time. */
  grow(size: number): Promise<void>
  /** As `terminateInGroup`, and waits until the replacement has launched in the planned zone. */
  terminate(machine: string, shrink: boolean): Promise<boolean>
}

/** AWS does not promise to launch a replacement before the old worker has drained, which may take eight minutes. */
const launching = { timeoutMs: 10 * 60_000, everyMs: 2_000 }

const instancesOf = (group: Xml): { id: string; zone: string }[] =>
  elementsAt(group, 'Instances/member')
    .filter((one) => /^(Pending|InService)/.test(textAt(one, 'LifecycleState')))
    .map((one) => ({ id: textAt(one, 'InstanceId'), zone: textAt(one, 'AvailabilityZone') }))

const desiredOf = (group: Xml): number => Number(textAt(group, 'DesiredCapacity'))

export async function openLaunchZones(
  api: AwsApi,
  declaration: Declaration,
  declared: InstanceGroupSpec,
  spread: ZoneSpread = { zones: [], leaving: [] },
): Promise<LaunchZones> {
  const { cluster } = declaration
  const { name } = declared.metadata
  const find = () => retryOnOutage(() => findScalingGroup(api, ownerOf(cluster), name))
  const [opened, subnets] = await Promise.all([find(), machineSubnets(api, ownerOf(cluster))])
  const AutoScalingGroupName = textAt(opened, 'AutoScalingGroupName')
  if (rebalances(opened))
    await api.call('autoscaling', 'SuspendProcesses', {
      AutoScalingGroupName,
      'ScalingProcesses.member.1': 'AZRebalance',
    })
  let enabled: readonly string[] = zonesOfGroup(opened)

  async function enable(wanted: readonly string[], sizes?: Parameters): Promise<void> {
    const zones = wanted.filter((zone) => subnets.has(zone))
    if (zones.length === 0 || (!sizes && sameZones(zones, enabled))) return
    enabled = zones
    const VPCZoneIdentifier = zones.map((zone) => subnets.get(zone)).join()
    await api.call('autoscaling', 'UpdateAutoScalingGroup', {
      AutoScalingGroupName,
      VPCZoneIdentifier,
      ...sizes,
    })
  }

  /** Compares the plan with the instances, because an earlier run or AWS may have launched some. */
  function progressOf(group: Xml): { staying: string[]; missing: string[] } {
    const staying = instancesOf(group).flatMap(({ id, zone }) => (spread.leaving.includes(id) ? [] : zone))
    const missing = [...spread.zones]
    for (const zone of staying) if (missing.includes(zone)) missing.splice(missing.indexOf(zone), 1)
    return {
      staying,
      missing: missing.filter((zone) => subnets.has(zone) && declared.spec.zones.includes(zone)),
    }
  }

  async function reset(): Promise<void> {
    const { staying, missing } = progressOf(await find())
    const workers = [...staying, ...missing.slice(0, Math.max(0, spread.zones.length - staying.length))]
    await enable(enabledZones(cluster, declared, workers, zonesOfGroup(opened)))
  }

  async function untilLaunched(before: Xml, zone: string, count: number): Promise<void> {
    const known = instancesOf(before).map(({ id }) => id)
    const launched = async () => instancesOf(await find()).filter(({ id }) => !known.includes(id)).length
    if (await until(async () => (await launched()) >= count, launching)) return
    throw new HoldfastError('aws-refused', `Timed out waiting for a machine of group ${name} in ${zone}`, {
      remedy: "Check its auto scaling group's activity history, then rerun the command.",
    })
  }

  async function grow(size: number): Promise<void> {
    let desired = desiredOf(opened)
    const zones = progressOf(opened).missing.slice(0, Math.max(0, size - desired))
    for (const [zone, { length }] of Map.groupBy(zones, (one) => one)) {
      const before = await find()
      desired += length
      await enable([zone], { MinSize: String(desired), MaxSize: String(desired) })
      await untilLaunched(before, zone, length)
    }
  }

  async function terminate(machine: string, shrink: boolean): Promise<boolean> {
    const old = instancesOf(opened).find(({ id }) => id === machine)
    const { staying, missing } = progressOf(opened)
    const shrinks = shrink && desiredOf(opened) > declared.spec.size
    const isLastInZone = old && missing.includes(old.zone) && !staying.includes(old.zone)
    if (shrinks && isLastInZone && staying.length >= spread.zones.length)
      throw new HoldfastError(
        'cluster-incomplete',
        `${machine} was kept, because AWS started its replacement outside ${old.zone}`,
        {
          remedy: `Run \`holdfast update cluster ${cluster.metadata.name} --yes\`, then rerun the command.`,
        },
      )
    const usable = declared.spec.zones.filter((zone) => subnets.has(zone))
    const zone = missing[0] ?? usable.find((one) => one === old?.zone) ?? usable[0]
    if (!old || shrinks || !zone) return terminateInGroup(api, declaration, machine, shrink)
    await enable([zone])
    const isInGroup = await terminateInGroup(api, declaration, machine, false)
    if (isInGroup && declared.spec.zones.length > 1) await untilLaunched(opened, zone, 1)
    return isInGroup
  }

  return {
    reset,
    grow: (size) => grow(size).finally(reset),
    terminate: (machine, shrink) => terminate(machine, shrink).finally(reset),
  }
}
