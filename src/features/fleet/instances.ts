import { mapLimit } from '../../base/pool.ts'
import { describeLoss } from '../../core/plan/data-loss.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { objectGetter, readDependentClaims } from '../../kube/api/live-objects.ts'
import { type Workload, whyUnready } from '../../kube/api/rollout.ts'
import { valueAt } from '../../spec/value-at.ts'
import type { Placement } from './decide.ts'
import { marks, type PlacedApp } from './engine-api.ts'
import {
  describeObject,
  holdsData,
  isBase,
  isCustom,
  isWorkload,
  type Manifest,
  namespaceOf,
} from './manifest.ts'

const readsAtOnce = 8

/** An application instance: its state on one member cluster. */
export interface AppInstance {
  /** At least one workload exists and has the application's label. */
  exists: boolean
  /** Every workload exists, in the requested version. */
  isComplete: boolean
  /** At least one workload should have pods, but has none ready. */
  isDown: boolean
  /** Why it is not serving; undefined if it is. */
  problem: string | undefined
}

/** @param version if given, an instance of a different version does not count as serving */
export async function observeInstance(
  member: KubeApi,
  workloads: readonly string[],
  version?: string,
): Promise<AppInstance> {
  return describeInstance(
    workloads,
    await Promise.all(workloads.map((path) => member.tryGet<Workload>(path))),
    version,
  )
}

/** Adds a deleted object to the problems of a complete instance. Running pods do not notice a missing Secret at once. */
export async function withMissingObjects(
  member: KubeApi,
  instance: AppInstance,
  objects: readonly Manifest[],
): Promise<AppInstance> {
  if (!instance.isComplete) return instance
  const get = objectGetter(member)
  const mayEnd = (one: Manifest): boolean => isCustom(one) || ['Job', 'Pod'].includes(one.kind)
  const lasting = objects.filter((one) => !isWorkload(one) && !holdsData(one) && !mayEnd(one))
  const found = await mapLimit(lasting, readsAtOnce, (one) =>
    get({ ...one, metadata: { ...one.metadata, namespace: namespaceOf(one) } }),
  )
  const missing = lasting.find((_, at) => !found[at])
  return missing
    ? { ...instance, isComplete: false, problem: `${describeObject(missing)} is missing` }
    : instance
}

/**
 * Why an instance must stay: Kubernetes would delete the PVCs that its objects own, whatever their manifests say.
 * @returns undefined if it owns none, or its user has given them up
 */
export async function whyInstanceStays(
  api: KubeApi,
  member: string,
  { name, disposableOn }: Pick<PlacedApp, 'name' | 'disposableOn'>,
): Promise<string | undefined> {
  if (disposableOn.includes(member)) return undefined
  const claims = await readDependentClaims(api)
  if ('unknown' in claims) return `its PVCs cannot be read: ${claims.unknown}`
  const isRemoved = (owner: object): boolean =>
    valueAt(owner, ['metadata', 'labels', marks.app]) === name &&
    !isBase({ apiVersion: '', ...owner } as Manifest)
  const owned = claims.filter(({ owners }) => owners.some(isRemoved))
  if (owned.length === 0) return undefined
  return `it owns ${describeLoss(owned.map(({ claim }) => ({ kind: 'claim', name: claim })))}`
}

function hasNoPod({ kind, spec, status = {} }: Workload): boolean {
  if (kind === 'DaemonSet') return status['desiredNumberScheduled'] !== 0 && !status['numberReady']
  return spec?.replicas !== 0 && !status['readyReplicas']
}

/** Pure. */
export function describeInstance(
  paths: readonly string[],
  found: readonly (Workload | undefined)[],
  version?: string,
): AppInstance {
  const gaps = found.map((one, at) => {
    if (!one || one.metadata?.deletionTimestamp) return `${paths[at]?.split('/').at(-1)} is missing`
    const isOutdated = version !== undefined && one.metadata?.annotations?.[marks.digest] !== version
    return isOutdated ? `${one.kind} ${one.metadata?.name} has a different version` : undefined
  })
  const problems = found.map((one, at) => gaps[at] ?? (one && whyUnready(one)))
  // A DaemonSet that matches no node reports a finished rollout, but serves nothing.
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
 * it never detects a deleted workload, or an instance that it did not create. Pure.
 * @param copies the instances on the reachable members
 */
export function whyDrifted(
  { selected, held }: Placement,
  copies: ReadonlyMap<string, AppInstance>,
): string | undefined {
  const reasons = [...copies].map(([member, { exists, isComplete, problem }]) => {
    if (selected.includes(member)) return isComplete ? undefined : `on ${member}, ${problem}`
    return exists && !held.includes(member) ? `${member} has an instance unknown to the hub` : undefined
  })
  return reasons.find(Boolean)
}

/**
 * A new hub must adopt the running instances, because any other member would start from its own, older data. Pure.
 * @param empty the reachable members that have no instance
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
