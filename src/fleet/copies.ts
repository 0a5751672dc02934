import type { KubeApi } from '../controlplane/api.ts'
import { type Workload, whyUnready } from '../controlplane/rollout.ts'

/** What a member has of an application. */
export interface Copy {
  exists: boolean
  /** Undefined if it serves. */
  fault: string | undefined
}

export async function lookAtCopy(member: KubeApi, workloads: readonly string[]): Promise<Copy> {
  const found = await Promise.all(workloads.map((path) => member.tryGet<Workload>(path)))
  const faults = found.map((one, at) =>
    one && !one.metadata?.deletionTimestamp
      ? whyUnready(one)
      : `${workloads[at]?.split('/').at(-1)} is missing`,
  )
  return { exists: found.some(Boolean), fault: faults.find(Boolean) }
}
