import { type Format, isTooNew, jsonFormat } from '../../base/format.ts'
import { byCodePoints } from '../../base/order.ts'
import { printable } from '../../base/printable.ts'
import { isObject, ShapeError, string } from '../../base/shape.ts'
import type { EtcdName } from '../../spec/types.ts'
import { keys } from './keys.ts'
import type { StateStore } from './store.ts'

/** `CLUSTER/machines/ID.json`: a machine's status report. It is informational, not evidence of liveness. */
export interface Heartbeat {
  machine: string
  /** RFC 3339. */
  at: string
  seat?: string
  /** What each part of the agent is waiting for. */
  waiting: Record<string, string>
}

/** The part of `waiting` that lists components stopped on purpose. */
export const stoppedPart = 'stopped on purpose'

export const stoppedOnPurpose = (heartbeat: Heartbeat | undefined): string[] =>
  heartbeat?.waiting[stoppedPart]?.split(', ') ?? []

/** The part of `waiting` that reports what is not yet healthy on a new machine with declared settings. */
export const startingPart = 'first start'

/** The part of `waiting` with the error of a crash-looping component that has never been healthy on this machine. */
export const crashingPart = 'failure'

export const whyNotStartedYet = (heartbeat: Heartbeat | undefined): string | undefined =>
  heartbeat?.waiting[crashingPart] ?? heartbeat?.waiting[startingPart]

/** The part of `waiting` that reports a data mismatch between etcd members. */
export const dataPart = (etcd: EtcdName): string => `data of etcd ${etcd}`

/** The part of `waiting` that reports a failed step between spare and master. An idle spare keeps it until its agent restarts. */
export const rolePart = 'own role'

/** The part of `waiting` that reports why the members could not be compared. */
export const comparingPart = (etcd: EtcdName): string => `comparing etcd ${etcd}`

/** The part of `waiting` that reports a nearly full etcd disk. */
export const diskPart = (etcd: EtcdName): string => `disk of etcd ${etcd}`

/** The part of `waiting` that reports why the workloads process is unhealthy. Its own parts are `workloads: PART`. */
export const workloadsPart = 'workloads'

/** The parts of the workloads process that enforce NetworkPolicies begin with this. */
export const policiesPart = 'network policies'

/** The part of `waiting` that reports why the coordinating master cannot decide on repairs. */
export const repairDuty = 'repairs'

/** The parts of `waiting` that report why the coordinating master cannot let workers join. */
export const joinDuties = { tokens: 'join tokens', certificates: 'certificates of kubelets' } as const
/** Prefix of a reason that concerns individual CSRs. Anyone can submit one, so it does not mean that joins fail. */
export const notApproved = 'not approved: '

const repairPrefix = 'repair of '
/** The part of the coordinating master's `waiting` that reports the repair of an unhealthy machine. */
export const repairPart = (machine: string): string => `${repairPrefix}${machine}`

/** What these masters report about unhealthy machines, by machine. Newer reports override those of a frozen master. */
export function repairsIn(
  heartbeats: readonly (Pick<Heartbeat, 'at' | 'waiting'> | undefined)[],
): Map<string, string> {
  const parts = heartbeats
    .flatMap((heartbeat) => heartbeat ?? [])
    .sort((one, other) => byCodePoints(one.at, other.at))
    .flatMap(({ waiting }) => Object.entries(waiting))
  return new Map(
    parts.flatMap(([part, words]) =>
      part.startsWith(repairPrefix) ? [[part.slice(repairPrefix.length), words]] : [],
    ),
  )
}

const maxReasonLength = 160

/** A machine's last heartbeat; undefined if there is none, or if it is unreadable. */
export async function readHeartbeat(
  store: StateStore,
  cluster: string,
  machine: string,
): Promise<Heartbeat | undefined> {
  const key = keys.machine(cluster, machine)
  try {
    const stored = await store.get(key)
    return stored && { ...heartbeatFormat.parse(stored.value, key), machine }
  } catch (error) {
    // An unreadable heartbeat must not prevent a listing.
    if (!isTooNew(error)) return undefined
    return { machine, at: new Date().toISOString(), waiting: { heartbeat: error.message } }
  }
}

/** Machines write these themselves. Nothing in them is trusted, and control characters never reach a terminal. */
export const heartbeatFormat: Format<Heartbeat> = jsonFormat((value): Heartbeat => {
  const { machine, at, seat, waiting } = isObject(value) ? value : {}
  const date = new Date(string(at, 'at'))
  if (Number.isNaN(date.getTime())) throw new ShapeError('at is not a time')
  const reasons = Object.entries(isObject(waiting) ? waiting : {})
  return {
    machine: printable(String(machine)),
    at: date.toISOString(),
    ...(typeof seat === 'string' ? { seat: printable(seat) } : {}),
    waiting: Object.fromEntries(reasons.map(([part, why]) => [printable(part), printable(String(why))])),
  }
})

/** What a machine is waiting for and when it reported that, in one line; undefined if it is not waiting. */
export function describeWaiting(heartbeat: Heartbeat | undefined, nowMs: number): string | undefined {
  const reasons = Object.entries(heartbeat?.waiting ?? {}).flatMap(([part, why]) =>
    part === stoppedPart || part.startsWith(repairPrefix) ? [] : [`${part}: ${why}`],
  )
  if (!heartbeat || reasons.length === 0) return undefined
  const text = reasons.join('; ')
  const shown = text.length > maxReasonLength ? `${text.slice(0, maxReasonLength)}…` : text
  return `${shown} (${inUnits(nowMs - Date.parse(heartbeat.at))} ago)`
}

/** A human-readable duration. Negative values, caused by clock skew, are shown as 0. */
export function inUnits(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1000))
  if (seconds < 120) return `${seconds} s`
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86_400)} d`
}

/** The part of `waiting` that reports a duplicate static pod manifest on a master. */
export const copiesPart = 'manifests'

/** The part of `waiting` that reports an automatic action that was given up, or a pause of over an hour. */
export const stuckPart = (action: string): string => `automatic ${action}`

/** The part of `waiting` that reports a Node that was registered again while its pods kept their addresses. */
export const recreatedPart = 'recreated Node'

/** The part of `waiting` that reports an action that a dry run skips. */
export const dryRunPart = (action: string): string => `dry run of ${action}`
