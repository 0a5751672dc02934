import type { KubeApi } from '../controlplane/api.ts'
import { type Workload, whyUnready } from '../controlplane/rollout.ts'
import { marks } from './engine-api.ts'

/** What a member has of an application. */
export interface Copy {
  /** Some workload is there, and has the application's label. */
  exists: boolean
  /** Undefined if it serves. */
  fault: string | undefined
}

/** @param version if given, a copy of another version has a fault */
export async function lookAtCopy(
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

/** Pure. */
export function describeCopy(
  paths: readonly string[],
  found: readonly (Workload | undefined)[],
  version?: string,
): Copy {
  const faults = found.map((one, at) => {
    if (!one || one.metadata?.deletionTimestamp) return `${paths[at]?.split('/').at(-1)} is missing`
    const isOutdated = version !== undefined && one.metadata?.annotations?.[marks.digest] !== version
    return isOutdated ? `${one.kind} ${one.metadata?.name} has another version` : whyUnready(one)
  })
  // A DaemonSet that fits no node has finished its rollout.
  const isEmpty = found.every((one) => one?.kind === 'DaemonSet' && !one.status?.['numberReady'])
  return {
    exists: found.some((one) => one?.metadata?.labels?.[marks.app] !== undefined),
    fault: faults.find(Boolean) ?? (isEmpty ? 'no node runs its pods' : undefined),
  }
}
