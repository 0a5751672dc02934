import { advanceClock, type Clocks, longestPauseMs } from '../repair/clocks.ts'
import type { Leadership } from './leadership.ts'

/** The limit of one call of a fence agent. */
export const fenceTimeoutMs = 90_000

export const powerPhases = ['stopping', 'starting', 'started', 'off', 'recovered'] as const

/** Stored before each step. It says what Holdfast still owes a host, and is never proof of its power state. */
export interface PowerEntry {
  /** A host that is `stopping` or `starting` may be off because of Holdfast. One that is `off` stays off. */
  phase: (typeof powerPhases)[number]
  /** How often in a row Holdfast has switched it off. */
  restarts: number
}

export type PowerRecord = ReadonlyMap<string, PowerEntry>

export type PowerState = { state: 'on' | 'off' } | { state: 'unknown'; reason: string }

/** A node, or a host in the record. */
export interface PowerHost {
  name: string
  hasControl: boolean
  /** `silent`: Kubernetes no longer hears from its kubelet. A node that reports need not be ready. */
  node: 'reporting' | 'silent' | 'missing'
  /** Changes with each boot that its Node reports, and with its declared controller. */
  boot: string
  /** Its kubelet answers the leader directly. Only asked if its node is silent, or its controller says "off". */
  answers: boolean
  isCordoned: boolean
  /** Who added the out-of-service taint. */
  taint: 'none' | 'ours' | 'foreign'
  /** Pods or volumes that the taint releases are still there. */
  hasWorkloads: boolean
  /** How often in a row the API has refused the taint. */
  refusals: number
  /** A call of its fence agent is running. */
  isCalling: boolean
  /** What its controller last said. A switch discards it. */
  reading: (PowerState & { ageMs: number }) | undefined
}

export interface PowerObservation {
  leadership: Leadership
  hosts: readonly PowerHost[]
  record: PowerRecord
}

/** How long the leader's agent has watched. */
export interface PowerWatch {
  clocks: Clocks
  /** For this long, no other agent has changed the record. */
  aloneMs: number
}

/** Nothing on this host gives a sign of life. */
export const isSilent = (
  { reached, serving, self }: Leadership,
  { name, node, answers }: PowerHost,
): boolean => node !== 'reporting' && !answers && ![self, ...reached, ...serving].includes(name)

/** A spare is no worker here: it may take no pods, and stands beside the masters. */
const allWorkersIn = ({ leadership: { voters, spares }, hosts }: PowerObservation): PowerHost[] =>
  hosts.filter(({ name, node }) => node !== 'missing' && !voters.includes(name) && !spares.includes(name))

/** Without those that are known to be off. */
export const workersIn = (observation: PowerObservation): PowerHost[] =>
  allWorkersIn(observation).filter(({ name }) => observation.record.get(name)?.phase !== 'off')

/**
 * A worker that is only cut off still runs its pods. More than two thirds of the workers, and at least two, seldom hang
 * at once. Only a cluster's single worker is restarted although its pods have nowhere to go.
 */
export function whyWorkersStayOn(observation: PowerObservation): string | undefined {
  const workers = workersIn(observation)
  const down = workers.filter(({ node }) => node === 'silent').length
  if (down >= 2 && 3 * down > 2 * workers.length)
    return `${down} of ${workers.length} workers are down at once, so the network or the API is the likely cause`
  const all = allWorkersIn(observation)
  const hasRoom = all.some(({ node, isCordoned }) => node === 'reporting' && !isCordoned)
  return all.length < 2 || hasRoom ? undefined : 'no other worker could take its pods'
}

/**
 * The watch after another observation. Only unbroken silence counts, because a host that was back for a moment may be
 * rebooting now. When a shared cause or a cordon ends, hosts get their full time again.
 * @param hasOtherWriter another agent has changed the record since the last observation
 */
export function advanceWatch(
  before: PowerWatch | undefined,
  observation: PowerObservation,
  elapsedMs: number,
  hasOtherWriter: boolean,
): PowerWatch {
  const { leadership, hosts, record } = observation
  const known = elapsedMs > longestPauseMs ? undefined : before
  const isCounting = leadership.pause === undefined && leadership.hold === undefined
  const isShared = whyWorkersStayOn(observation) !== undefined
  const clocks = hosts
    .filter(({ hasControl }) => hasControl && isCounting)
    .map((host) => {
      const silent = isSilent(leadership, host)
      const isHeld = host.isCordoned || (isShared && !leadership.voters.includes(host.name))
      const stage = [
        silent,
        host.taint === 'none' ? isHeld : 'tainted',
        record.get(host.name)?.phase === 'started',
      ]
      return [host.name, advanceClock(known?.clocks.get(host.name), silent, stage.join(), elapsedMs)] as const
    })
  return { clocks: new Map(clocks), aloneMs: known && !hasOtherWriter ? known.aloneMs + elapsedMs : 0 }
}
