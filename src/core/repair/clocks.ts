import { isBroken, type MachineObservation } from './health.ts'
import type { RepairHistory } from './history.ts'

/**
 * How long the coordinating master has watched one machine. It sums the intervals between its own observations, so
 * neither clock skew nor Node timestamps matter. A new coordinating master starts at zero.
 */
export interface Clock {
  /** Unhealthy for this long, whatever the cause. */
  brokenMs: number
  /** The part of it that counts towards the next step. */
  countedMs: number
  healthyMs: number
  /** `countedMs` is reset when this changes. */
  stage: string
  /** In this stage for this long, healthy or not. */
  stageMs: number
}

export type Clocks = ReadonlyMap<string, Clock>

/** A crash-looping component is healthy between crashes, but not for this long. */
export const recoveredMs = 60_000
/** A longer gap means that the observer itself was suspended, and the others may have been too. */
export const longestPauseMs = 60_000

/** The clocks after another observation, `elapsedMs` after the last one. */
export function advanceClocks(
  clocks: Clocks,
  machines: readonly MachineObservation[],
  history: RepairHistory,
  elapsedMs: number,
): Clocks {
  const known: Clocks = elapsedMs > longestPauseMs ? new Map() : clocks
  return new Map(
    machines.map((machine) => {
      const { id, state, node, isJoining } = machine
      const stage = [state, node === 'missing', isJoining, history.machines[id]].join()
      return [id, advanceClock(known.get(id), isBroken(machine), stage, elapsedMs)]
    }),
  )
}

/** One clock after another observation. */
export function advanceClock(
  clock: Clock | undefined,
  broken: boolean,
  stage: string,
  elapsedMs: number,
): Clock {
  if (!clock) return { brokenMs: 0, countedMs: 0, healthyMs: 0, stage, stageMs: 0 }
  const countedMs = clock.stage === stage ? clock.countedMs : 0
  const stageMs = clock.stage === stage ? clock.stageMs + elapsedMs : 0
  if (!broken) {
    const healthyMs = clock.healthyMs + elapsedMs
    const kept = healthyMs < recoveredMs ? { brokenMs: clock.brokenMs, countedMs } : undefined
    return { brokenMs: 0, countedMs: 0, ...kept, healthyMs, stage, stageMs }
  }
  // Skip the first interval: it may have failed only at the end of it.
  const addedMs = clock.healthyMs === 0 && clock.stage === stage ? elapsedMs : 0
  return { brokenMs: clock.brokenMs + addedMs, countedMs: countedMs + addedMs, healthyMs: 0, stage, stageMs }
}

/** Restarts the countdown for these machines. */
export const restartClocks = (clocks: Clocks, machines: readonly string[]): Clocks =>
  new Map([...clocks].map(([id, clock]) => [id, machines.includes(id) ? { ...clock, countedMs: 0 } : clock]))
