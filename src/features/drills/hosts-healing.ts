import { HoldfastError } from '../../base/errors.ts'
import type { CheckResult } from '../../control-plane/checks/check.ts'
import { gatewayUnit } from '../../control-plane/kubeadm/host/paths.ts'
import { isZoneWarning } from '../../core/healing/zones.ts'
import { type Healing, healingOf } from '../../spec/healing.ts'
import { hasSpares } from '../../spec/host-roles.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import { type Drill, isKill } from './catalog.ts'
import type { Victims } from './choose-victim.ts'
import type { Observation } from './observation.ts'
import { mayLoseMore } from './strength.ts'

/** Three drills verify that existing hosts heal. They start only if nothing is known to block healing. */

export interface HostHealing extends Healing {
  /** The cluster spec lists a spare. */
  hasSpare: boolean
  /** A finding of `validate` that could block healing. */
  obstacle?: string | undefined
}

/** Undefined on other clouds, and if healing is off. Pure. */
export function declaredHealing({ spec }: ClusterSpec): HostHealing | undefined {
  const healing = spec.hosts && healingOf(spec)
  return healing?.isEnabled ? { ...healing, hasSpare: hasSpares(spec.hosts ?? []) } : undefined
}

/**
 * Finds a stopped agent or component, an unready spare, or a master that could bootstrap an empty etcd. The warnings of
 * `healing` keep nothing from healing. Pure.
 */
export const obstacleIn = (results: readonly CheckResult[]): string | undefined =>
  results
    .find(
      ({ name, ok, note }) =>
        ['api', 'agents', 'stopped', 'healing', 'masters'].includes(name) &&
        (!ok || (note === 'warning' && name !== 'healing')),
    )
    ?.reason.split('; ')
    .filter((part) => !isZoneWarning(part))
    .join('; ')

export const mayNeedHealing = (drill: Drill): boolean =>
  drill.target !== 'worker' && (isKill(drill) || drill.name === 'hang-machine')

/** Time for the agents to agree, and for the spare's member to catch up. */
const failoverMarginMs = 3 * 60_000
/** The clients send a limited number of requests, which caps the duration of a fault. */
const maxFailoverMs = 15 * 60_000

interface Situation {
  cluster: string
  healing: HostHealing
  victims: Victims
  before: Observation
  /** Do not extend the fault until a failover. */
  isBrief: boolean
}

/**
 * Adapts a drill that targets a master on existing hosts. A host that only reboots, or hangs for seconds, is back
 * before a spare would replace it, so the fault is extended until the failover. Pure.
 * @throws HoldfastError `drill-refused`, even with `--force`
 */
export function adaptToHealing(drill: Drill, situation: Situation): Drill {
  const { cluster, healing, before, isBrief } = situation
  const refuseIf = (why: string | undefined): void => {
    if (why === undefined) return
    throw new HoldfastError('drill-refused', `Refusing to run ${drill.name} on ${cluster}: ${why}`, {
      remedy: `It needs a cluster that can heal. Wait, or see \`holdfast validate cluster ${cluster}\`.`,
    })
  }
  if (drill.fault === 'kill-with-volumes') {
    // Adding a member requires quorum, and this fault cannot be undone.
    refuseIf((mayLoseMore(before) ?? 0) < 1 ? 'etcd would lose quorum permanently' : healing.obstacle)
    return {
      ...drill,
      summary: "Kill a master's etcd, and move its data aside",
      fault: () => ({ kind: 'lose-data' }),
    }
  }
  if (!healing.hasSpare) return drill
  const swappable = { ...drill, replaceAfterMs: healing.afterMs }
  const forMs = healing.afterMs + failoverMarginMs
  if (isBrief || forMs > maxFailoverMs || !mayNeedHealing(drill)) return swappable
  refuseIf(healing.obstacle ?? whyBooting(situation))
  return {
    ...swappable,
    summary: `Freeze a master until a spare replaces it${isKill(drill) ? ', then reboot it' : ''}`,
    // Otherwise two hosts would hold the VIP for minutes.
    fault: () => ({ kind: 'hang-machine', silences: gatewayUnit }),
    forMs,
    untilSwap: isKill(drill) ? 'then-reboot' : 'then-continue',
  }
}

/** Any other master may become the leader, and its failover timer only starts once it has been up for `repair.boot`. */
function whyBooting({ healing, victims, before }: Situation): string | undefined {
  const leftMs = ({ bootedAt }: Victims['others'][number]): number =>
    Date.parse(bootedAt) + healing.bootMs - before.atMs
  const booting = victims.others.find((machine) => machine.role === 'master' && leftMs(machine) > 0)
  return (
    booting &&
    `${booting.id} has just booted, so it cannot start a failover for another ${Math.ceil(leftMs(booting) / 60_000)} min`
  )
}
