import type { KubeApi } from '../../kube/api/api.ts'
import { type Workload, whyUnready } from '../../kube/api/rollout.ts'
import type { Placement } from './decide.ts'
import { marks } from './engine-api.ts'

/** The state of an application on one member. */
export interface Copy {
  /** Some workload is there, and has the application's label. */
  exists: boolean
  /** Every workload is there, in the version that was asked for. */
  isComplete: boolean
  /** Some workload wants pods, and has none that is ready. */
  isDown: boolean
  /** Why it does not serve; undefined if it does. */
  problem: string | undefined
}

/** @param version if given, a copy of another version does not count as serving */
export async function observeCopy(
  member: KubeApi,
  workloads: readonly string[],
  version?: string,
): Promise<Copy> {
  return describeCopy(
    workloads,
    await Promise.all(workloads.map((path) => member.tryGet<Workload>(path))),
    version,
  )
}

function hasNoPod({ kind, spec, status = {} }: Workload): boolean {
  if (kind === 'DaemonSet') return status['desiredNumberScheduled'] !== 0 && !status['numberReady']
  return spec?.replicas !== 0 && !status['readyReplicas']
}

/** Pure. */
export function describeCopy(
  paths: readonly string[],
  found: readonly (Workload | undefined)[],
  version?: string,
): Copy {
  const gaps = found.map((one, at) => {
    if (!one || one.metadata?.deletionTimestamp) return `${paths[at]?.split('/').at(-1)} is missing`
    const isOutdated = version !== undefined && one.metadata?.annotations?.[marks.digest] !== version
    return isOutdated ? `${one.kind} ${one.metadata?.name} has another version` : undefined
  })
  const problems = found.map((one, at) => gaps[at] ?? (one && whyUnready(one)))
  // A DaemonSet that fits no node has finished its rollout.
  const isEmpty = found.every((one) => one?.kind === 'DaemonSet' && !one.status?.['numberReady'])
  return {
    exists: found.some((one) => one?.metadata?.labels?.[marks.app] !== undefined),
    isComplete: !gaps.some(Boolean),
    isDown: found.some((one) => one && hasNoPod(one)),
    problem: problems.find(Boolean) ?? (isEmpty ? 'no node runs its pods' : undefined),
  }
}

/**
 * Describes how the members have drifted from the placement. The engine applies an application only when it changes, so
 * it never notices a workload that someone deleted, or a copy that it did not make. Pure.
 * @param copies of the members that answer
 */
export function whyDrifted(
  { selected, held }: Placement,
  copies: ReadonlyMap<string, Copy>,
): string | undefined {
  const reasons = [...copies].map(([member, { exists, isComplete, problem }]) => {
    if (selected.includes(member)) return isComplete ? undefined : `on ${member}, ${problem}`
    return exists && !held.includes(member) ? `${member} has a copy that the hub does not hold` : undefined
  })
  return reasons.find(Boolean)
}

/**
 * A new hub has to select the copies that are running. Another member would start from its own, older data. Pure.
 * @param empty the members that answer and have no copy
 * @returns the given lists if they need no change
 */
export function takeOver(
  { wanted, selected, held }: Placement,
  { running, empty, drained }: Record<'running' | 'empty' | 'drained', readonly string[]>,
): Pick<Placement, 'selected' | 'held'> {
  const unknown = running.filter((name) => !held.includes(name) && !selected.includes(name))
  if (unknown.length === 0) return { selected, held }
  const isEmpty = (name: string): boolean => empty.includes(name)
  const preferred = [
    ...selected.filter((name) => !isEmpty(name)),
    ...unknown.filter((name) => !drained.includes(name)),
    ...selected.filter(isEmpty),
  ].slice(0, wanted)
  return { selected: preferred, held: [...new Set([...held.filter((name) => !isEmpty(name)), ...running])] }
}
