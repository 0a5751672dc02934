import { eventsFile } from '../../base/constants.ts'
import type { MemberStep } from '../../core/quorum/member.ts'
import type { EtcdName } from '../../spec/types.ts'
import {
  type AgentEvent,
  asMessage,
  eventsFormat,
  eventsIn,
  eventsPerMachine,
} from '../../state/store/events.ts'
import { readIfThere, writeIfChanged } from '../files.ts'
import { print } from '../program.ts'

/** docs/reference/events.md describes each. */
const severities = {
  SeatClaimed: 'normal',
  EtcdMemberStarted: 'normal',
  EtcdLearnerAdded: 'normal',
  EtcdLearnerPromoted: 'normal',
  EtcdMemberRemoved: 'warning',
  EtcdLeaderTransferred: 'warning',
  EtcdMemberRestarted: 'warning',
  EtcdDataLost: 'warning',
  EtcdDataSetAside: 'warning',
  EtcdNeedsOperator: 'warning',
  EtcdDefragmented: 'normal',
  EtcdDiskSlow: 'warning',
  ApiserverReady: 'normal',
  ApiserverRestarted: 'warning',
  KubeletRestarted: 'warning',
  EtcdManifestReturned: 'normal',
  ApiPortClosed: 'warning',
  ActionAbandoned: 'warning',
  ActionSkipped: 'normal',
  AgentPaused: 'warning',
  CertificatesRenewed: 'normal',
  AdminRoleRestored: 'warning',
  CoordinatorElected: 'normal',
  DeadNodeDeleted: 'normal',
  MachineRestarted: 'warning',
  MachineReplaced: 'warning',
  RepairFailed: 'warning',
  HostSwitchedOff: 'warning',
  NodeReleased: 'warning',
  HostSwitchedOn: 'normal',
  NodeRestored: 'normal',
  PowerControlFailed: 'warning',
  BackupTaken: 'normal',
  BackupFailed: 'warning',
  BackupsEvicted: 'warning',
} as const

export type Reason = keyof typeof severities

/** A loop that repeats an action must not push everything else out of the list. */
const repeatAfterMs = 10 * 60_000
/** Routine backups must not push other events out either. */
const backupsKept = 8
const routineReasons: readonly Reason[] = ['BackupTaken', 'BackupsEvicted']

/** Returns the same list if the event repeats a recent one. Pure. */
export function withEvent(events: readonly AgentEvent[], event: AgentEvent): readonly AgentEvent[] {
  const atMs = Date.parse(event.at)
  const repeats = (one: AgentEvent): boolean =>
    one.reason === event.reason &&
    one.message === event.message &&
    Math.abs(atMs - Date.parse(one.at)) < repeatAfterMs
  if (events.some(repeats)) return events
  // The time identifies an event.
  const taken = new Set(events.map(({ at }) => Date.parse(at)))
  let freeMs = atMs
  while (taken.has(freeMs)) freeMs++
  const all = [...events, { ...event, at: new Date(freeMs).toISOString() }]
  const oldBackups = routineReasons.flatMap((routine) =>
    all.filter(({ reason }) => reason === routine).slice(0, -backupsKept),
  )
  return all.filter((one) => !oldBackups.includes(one)).slice(-eventsPerMachine)
}

let recorded: readonly AgentEvent[] = []

/** Counts since the agent started, including repeats. Prometheus sees no increase unless a counter starts at 0. */
export const eventCounts: Record<string, number> = Object.fromEntries(
  Object.keys(severities).map((reason) => [reason, 0]),
)

/** This machine's events, oldest first. Returns the same array until an event is added. */
export const recordedEvents = (): readonly AgentEvent[] => recorded

/**
 * Records what the agent did. It never waits and never throws, so it cannot delay a repair.
 * @param node the affected machine, if it is not this one
 */
export function recordEvent(reason: Reason, text: string, node?: string): void {
  const event = {
    at: new Date().toISOString(),
    reason,
    severity: severities[reason],
    message: asMessage(text),
  }
  eventCounts[reason] = (eventCounts[reason] ?? 0) + 1
  const before = recorded
  recorded = withEvent(before, node ? { ...event, node } : event)
  if (recorded !== before) print(`${reason}: ${event.message}`)
}

/** Loads the events recorded before the agent restarted. */
export async function loadEvents(): Promise<void> {
  const earlier = eventsIn(await readIfThere(eventsFile).catch(() => undefined))
  recorded = [...earlier, ...recorded].slice(-eventsPerMachine)
}

/** @action keep-files */
export const saveEvents = (events: readonly AgentEvent[]): Promise<unknown> =>
  writeIfChanged(eventsFile, eventsFormat.write({ events: [...events] }))

/** The other steps only update records or wait. */
const stepEvents: Partial<Record<MemberStep['do'], [Reason, string]>> = {
  found: ['EtcdMemberStarted', 'started the member'],
  start: ['EtcdMemberStarted', 'started the member'],
  restart: ['EtcdMemberRestarted', 'restarted the member'],
  'set-aside': ['EtcdDataSetAside', "moved the member's data aside"],
  'mark-lost': ['EtcdDataLost', "marked the member's data as lost"],
  'remove-members': ['EtcdMemberRemoved', 'removed members'],
  'add-learner': ['EtcdLearnerAdded', 'joined as a learner'],
  promote: ['EtcdLearnerPromoted', 'became a voter'],
  refuse: ['EtcdNeedsOperator', 'rejected the volume'],
  stop: ['EtcdNeedsOperator', 'cannot continue'],
}

/** Call after the step has run. */
export function recordMemberStep(etcd: EtcdName, step: MemberStep): void {
  const [reason, done] = stepEvents[step.do] ?? []
  const which = step.do === 'remove-members' ? ` ${step.ids.join(', ')}` : ''
  if (reason) recordEvent(reason, `etcd ${etcd}: ${done}${which} (${step.reason})`)
}
