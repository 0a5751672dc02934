import { exitCodes } from '../../../base/error-codes.ts'
import { HoldfastError, InvalidInputError } from '../../../base/errors.ts'
import type { CheckResult } from '../../../control-plane/checks/check.ts'
import { andList } from '../../../spec/nearest.ts'
import type { Fleet } from '../../fleet/records.ts'
import { type AppStatus, failingChecks, servingOn } from '../../fleet/status.ts'
import { killCluster } from '../catalog.ts'
import { pick, type Random, refusal } from '../choose-victim.ts'
import type { Bounds } from '../verdict.ts'

/** Whether `kill-cluster` may run, on which member, for how long and with which limits. Pure. */

/** The parts of a fleet's health that the drill uses. */
export interface FleetObservation {
  fleet: string
  margin: number
  checks: readonly CheckResult[]
  hub: { name: string; fault?: string }
  members: readonly { name: string; state: 'up' | 'drained' | 'down' }[]
  apps: readonly Pick<AppStatus, 'name' | 'clusters' | 'data' | 'pinnedTo' | 'copies' | 'addresses'>[]
}

export interface FleetBounds extends Pick<Bounds, 'failedOverall' | 'probeGapMs' | 'probeFailedOverall'> {
  /** For an application that also runs on another member. */
  longestGapMs: number
  /** For an application that has to fail over. */
  moveGapMs: number
  /** The fraction of requests that may fail once the fault has ended. */
  returnFailed: number
  fullStrengthMs: number
}

export interface KillPlan {
  fleet: string
  member: string
  forMs: number
  bounds: FleetBounds
  before: FleetObservation
  /** The applications that serve only on this member. */
  moving: string[]
  /** Those that are pinned to it instead, and are down until it recovers. */
  waiting: string[]
  /** Those that fail over without their data. */
  separated: string[]
  /** The fleet load balancer's VIP, if it runs on the member clusters' masters. */
  sharedAddress: string | undefined
}

interface KillRequest {
  on?: string
  forMs?: number
  force?: boolean
  leaveDataBehind?: boolean
  bounds?: Partial<FleetBounds>
}

/** Half for the hub to reschedule, and half for a pod to start. */
const failoverMs = 30_000
/** Time for a change to reach Route 53 and its clients. */
const dnsMs = 120_000
/** The fault outlasts the failover limit, so that a slow failover is measured and not cut short. */
export const graceMs = 15_000

type ObservedApp = FleetObservation['apps'][number]

/** The applications that are pinned to this member and serve on no other. */
const waitingFor = ({ apps }: FleetObservation, member: string): ObservedApp[] =>
  apps.filter((app) => app.pinnedTo?.includes(member) && servingOn(app).every((one) => one === member))

/** The stateful applications that the hub would permanently reschedule to another member. */
const separatedBy = ({ apps, members }: FleetObservation, member: string): ObservedApp[] =>
  apps.filter(
    ({ data, pinnedTo, clusters, copies }) =>
      data &&
      !pinnedTo &&
      clusters !== 'all' &&
      clusters < members.length &&
      copies.some((copy) => copy.member === member),
  )

/**
 * Rejects options that are wrong regardless of the fleet's state.
 * @param managed the members whose machines Holdfast can reach
 */
export function refuseTarget(
  { name, hub, members, downAfterMs }: Pick<Fleet, 'name' | 'hub' | 'members' | 'downAfterMs'>,
  managed: readonly string[],
  { on, forMs }: KillRequest,
): void {
  if (forMs !== undefined && forMs <= downAfterMs)
    throw new InvalidInputError(
      `Nothing would fail over: ${name} waits ${downAfterMs / 1000} s before it marks a member as down`,
      [],
      'Increase --for, or omit it.',
    )
  if (on === undefined) return
  if (!members.includes(on))
    throw new InvalidInputError(
      on === hub ? `${hub} is the hub of ${name}, not a member` : `${name} has no member "${on}"`,
      [],
      `Its members are ${andList(members)}.`,
    )
  if (!managed.includes(on))
    throw new HoldfastError(
      'drill-refused',
      `Holdfast does not manage ${on}, so it cannot reach its machines`,
      { remedy: 'Specify another member with --on.', exitCode: exitCodes.badInput },
    )
}

/** Prefers a member on which no application depends for its data. @throws HoldfastError `drill-no-victim` */
export function chooseMember(
  observation: FleetObservation,
  managed: readonly string[],
  random: Random,
): string {
  const { fleet, apps } = observation
  const withCopy = new Set(apps.flatMap(servingOn))
  const candidates = managed.filter((name) => withCopy.has(name)).sort()
  const harmless = candidates.filter(
    (name) => waitingFor(observation, name).length + separatedBy(observation, name).length === 0,
  )
  const chosen = pick(harmless.length > 0 ? harmless : candidates, random)
  if (chosen) return chosen
  throw new HoldfastError(
    'drill-no-victim',
    `No application of ${fleet} serves on a member that Holdfast manages`,
    {
      remedy: `See \`holdfast fleet apps --fleet ${fleet}\`, or specify a member with --on.`,
    },
  )
}

/** @throws HoldfastError `drill-refused` unless the fleet is healthy, and can lose this member without losing data */
export function planKill(
  fleet: Pick<Fleet, 'name' | 'downAfterMs' | 'address' | 'dns'>,
  before: FleetObservation,
  member: string,
  { forMs, force, leaveDataBehind, bounds: given }: KillRequest,
): KillPlan {
  const { name } = fleet
  const [waiting, separated] = [waitingFor(before, member), separatedBy(before, member)]
  if (separated.length > 0 && !leaveDataBehind) {
    const losses = separated.map((app) => `${app.name} would permanently leave ${member} without ${app.data}`)
    throw new HoldfastError('drill-refused', `Refusing to run ${killCluster.name}: ${losses.join('; ')}`, {
      remedy: `To accept that, add --leave-data-behind. Otherwise, specify another member with --on, or pin the application: see docs/fleets.md, "Stateful applications".`,
    })
  }
  const failing = failingChecks(before.checks)
  if (failing.length > 0 && !force)
    throw refusal(
      name,
      killCluster,
      failing.join('; '),
      `Wait with \`holdfast fleet validate ${name} --wait 5m\``,
    )
  if (before.members.filter(({ state }) => state === 'up').length < 2 && !force)
    throw refusal(name, killCluster, 'it cannot lose a cluster', 'Undrain or add a member')
  const namesOf = (apps: readonly ObservedApp[]): string[] => apps.map((app) => app.name)
  if (waiting.length > 0 && !force) {
    const reason = `${andList(namesOf(waiting))} would be down, because the data is on ${member}`
    throw refusal(name, killCluster, reason, 'Specify another member with --on')
  }
  const usual = defaultBoundsOf(fleet)
  const bounds = { ...usual, ...given }
  return {
    fleet: name,
    member,
    forMs: forMs ?? Math.max(usual.moveGapMs, bounds.moveGapMs) + graceMs,
    bounds,
    before,
    sharedAddress: fleet.address,
    moving: namesOf(before.apps.filter((app) => servingOn(app).join() === member && !waiting.includes(app))),
    waiting: namesOf(waiting),
    separated: namesOf(separated),
  }
}

function defaultBoundsOf({
  downAfterMs,
  address,
  dns,
}: Pick<Fleet, 'downAfterMs' | 'address' | 'dns'>): FleetBounds {
  const usual = {
    longestGapMs: 1000,
    moveGapMs: downAfterMs + failoverMs,
    returnFailed: 0,
    fullStrengthMs: 120_000,
  }
  // The member may hold the VIP, which takes about four seconds to fail over to another host.
  if (!dns) return address ? { ...usual, longestGapMs: 6000 } : usual
  // An extra instance is kept for three minutes, and some clients are still using it when it is removed.
  return { longestGapMs: dnsMs, moveGapMs: usual.moveGapMs + dnsMs, returnFailed: 1, fullStrengthMs: 480_000 }
}

export function gapLimitOf({ moving, waiting, forMs, bounds }: KillPlan, app: string): number {
  if (waiting.includes(app)) return forMs + bounds.fullStrengthMs
  return moving.includes(app) ? bounds.moveGapMs : bounds.longestGapMs
}
