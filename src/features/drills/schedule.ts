import { exitCodes } from '../../base/error-codes.ts'
import { HoldfastError, hasCode } from '../../base/errors.ts'
import { until } from '../../base/until.ts'
import { type Drill, defaultBounds, drills } from './catalog.ts'
import { type Choice, chooseVictims, pick, refusal } from './choose-victim.ts'
import { type DrillContext, type DrillRequest, timingOf } from './drill.ts'
import type { Episode } from './episode.ts'
import { adaptToHealing } from './hosts-healing.ts'
import type { Observation } from './observation.ts'
import { desiredMasters } from './observe.ts'
import { lacksOnlyLeases, missingStrength } from './strength.ts'
import type { Bounds } from './verdict.ts'

/** Decides whether a fault may be injected now, and which. */

type Setting = Pick<DrillContext, 'cluster' | 'cloud' | 'force' | 'deletesData' | 'bounds' | 'healing'> &
  Pick<Choice, 'losses'>

export const nameOf = ({ drill }: DrillRequest): string => (drill === 'random' ? drill : drill.name)

export const isRefusal = (error: unknown): error is HoldfastError =>
  hasCode(error, 'drill-refused', 'drill-no-victim')

/** Describes why a cluster is not fully healthy. Pure. */
export function whyDegraded(observation: Observation): string | undefined {
  const missing = missingStrength(observation, { masters: desiredMasters(observation) })
  return missing.length > 0 ? `it is not fully healthy (${missing.join('; ')})` : undefined
}

/** The first observation also opens every connection, and one slow response does not make a cluster degraded. */
const minObservations = 3

/**
 * Refuses a fault that could break quorum or would measure nothing.
 * @throws HoldfastError `drill-refused`, with what is not fully healthy
 */
export async function refuseIfDegraded(context: DrillContext, request: DrillRequest): Promise<void> {
  if (context.force) return
  const { leasesTimeoutMs, observeEveryMs } = timingOf(context)
  let attempts = 0
  const isStrong = async (isLast: boolean): Promise<boolean> => {
    const observation = await context.observer.observe()
    const weakness = whyDegraded(observation)
    if (!weakness) return true
    const mayWait =
      request.waitsForStrength || lacksOnlyLeases(observation, { masters: desiredMasters(observation) })
    if ((mayWait || ++attempts < minObservations) && !isLast) return false
    throw refusal(context.cluster, { name: nameOf(request) }, weakness)
  }
  await until(isStrong, { timeoutMs: leasesTimeoutMs, everyMs: observeEveryMs })
}

/** @throws HoldfastError `drill-refused` */
export async function refuseIfStorageIsDegraded(context: DrillContext, request: DrillRequest): Promise<void> {
  const reason = context.force ? undefined : await context.whyStorageIsDegraded?.()
  if (reason !== undefined)
    throw refusal(context.cluster, { name: nameOf(request) }, reason, 'Wait until Ceph has recovered')
}

/**
 * Chooses the next fault and its victims. Pure except for `request.random`.
 * @param spared see `Choice`
 * @throws HoldfastError `drill-refused`, `drill-no-victim`
 */
export function nextEpisode(
  setting: Setting,
  request: DrillRequest,
  before: Observation,
  spared?: string,
): Episode {
  const { drill, random } = request
  if (drill !== 'random') return episodeOf(setting, drill, request, before, spared)
  const refusals: unknown[] = []
  const possible = drills.flatMap((one) => {
    try {
      // A fault that usually targets the leader may target a follower here, and vice versa.
      const isOfMaster = one.target === 'leader' || one.target === 'follower'
      const on = request.on ?? (isOfMaster ? pick(['leader', 'follower'], random) : undefined)
      return [episodeOf(setting, one, { drill, on, random }, before, spared)]
    } catch (error) {
      refusals.push(error)
      return []
    }
  })
  const chosen = pick(possible, random)
  if (!chosen) throw refusals[0]
  // The limits for a single kill would count the failures of the whole run.
  return { ...chosen, bounds: limitsOf(setting, defaultBounds) }
}

function episodeOf(
  setting: Setting,
  drill: Drill,
  { on, random, forMs, drill: requested }: DrillRequest,
  before: Observation,
  spared: string | undefined,
): Episode {
  const { cluster, cloud, force, deletesData, losses, healing } = setting
  const unsupported = drill.unsupported?.(cloud.faults, healing !== undefined)
  if (unsupported) {
    throw new HoldfastError('drill-refused', `${drill.name} is not supported on ${cluster}: ${unsupported}`, {
      remedy: `List the supported drills with \`holdfast drill list ${cluster}\`.`,
      exitCode: exitCodes.badInput,
    })
  }
  const victims = chooseVictims(cluster, drill, before, { on, random, spared, force, deletesData, losses })
  const hitsLeader = victims.hit.some(({ id }) => id === victims.leader)
  // An AWS load balancer takes ten seconds to drop a failed master.
  const own = (cloud.limits.isSlow && !hitsLeader ? undefined : drill.bounds?.(hitsLeader)) ?? defaultBounds
  const givenMs = drill.forMs && forMs
  const isBrief = requested === 'random' || givenMs !== undefined
  const adapted =
    healing && victims.hit[0].role === 'master'
      ? adaptToHealing(drill, { cluster, healing, victims, before, isBrief })
      : drill
  return {
    drill: adapted,
    victims,
    before,
    forMs: givenMs ?? adapted.forMs,
    bounds: limitsOf(setting, own),
  }
}

/** The user's limits override the drill's. A limit on all failed requests replaces the per-window limits. */
function limitsOf({ cloud: { limits }, bounds: given = {} }: Setting, own: Bounds): Bounds {
  const { failedFraction: _, failedAfterWindow: __, ...others } = own
  return {
    ...(given.failedOverall === undefined ? own : others),
    ...(limits.isSlow ? { fullStrengthMs: limits.returnsWithinMs } : {}),
    ...given,
  }
}
