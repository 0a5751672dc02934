import { isBroken, type MachineObservation } from './health.ts'

/**
 * `CLUSTER/repairs.json`: what was tried, so that the next coordinating master continues with the next step. It contains
 * no times, because clocks differ.
 */
export interface RepairHistory {
  /**
   * The last step, by machine. Each is recorded before it is taken; `restarted` follows once the cloud has accepted the
   * request.
   */
  machines: Record<string, RepairStep>
  /** Groups whose new machines have not proven themselves yet. */
  groups: Record<string, Replacements>
}

export type RepairStep = 'restarting' | 'restarted' | 'replacing'

export interface Replacements {
  /** How often in a row a replacement had to be replaced, plus one. */
  rounds: number
  /** The group's machines when the last round began. All others are successors. */
  before: string[]
}

export const noHistory: RepairHistory = { machines: {}, groups: {} }

/** A machine that stays healthy for this long starts afresh. */
const provenMs = 10 * 60_000

/** `constructor` is a valid name for a group. */
export const replacementsOf = ({ groups }: RepairHistory, group: string): Replacements | undefined =>
  Object.hasOwn(groups, group) ? groups[group] : undefined

/** How many machines in a row had to be replaced before this one. */
export function predecessorsOf(history: RepairHistory, { id, group }: MachineObservation): number {
  const replacements = replacementsOf(history, group)
  return replacements && !replacements.before.includes(id) ? replacements.rounds : 0
}

export function withStep(
  history: RepairHistory,
  machine: MachineObservation,
  step: RepairStep,
  all: readonly MachineObservation[],
): RepairHistory {
  const { id, group } = machine
  const machines = { ...history.machines, [id]: step }
  const predecessors = predecessorsOf(history, machine)
  // Machines that broke side by side belong to the same round.
  const isNewRound = predecessors > 0 || !replacementsOf(history, group)
  if (step !== 'replacing' || !isNewRound) return { ...history, machines }
  const before = all.flatMap((one) => (one.group === group ? [one.id] : []))
  return {
    ...history,
    machines,
    groups: { ...history.groups, [group]: { rounds: predecessors + 1, before } },
  }
}

/** Forgets machines that are gone or have stayed healthy, and groups with such a successor and no broken one. */
export function withoutSettled(
  history: RepairHistory,
  all: readonly MachineObservation[],
  healthyMs: (machine: string) => number,
): RepairHistory {
  const isProven = ({ id }: MachineObservation): boolean => healthyMs(id) >= provenMs
  const machines = Object.entries(history.machines).filter(([id]) =>
    all.some((one) => one.id === id && !isProven(one)),
  )
  const groups = Object.entries(history.groups).filter(([name, { before }]) => {
    const successors = all.filter(({ id, group }) => group === name && !before.includes(id))
    // With an autoscaler, some successor is always young.
    return !successors.some(isProven) || successors.some(isBroken)
  })
  return { ...history, machines: Object.fromEntries(machines), groups: Object.fromEntries(groups) }
}
