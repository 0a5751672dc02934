import type { RecordedWorkload } from './baseline.ts'

/**
 * Kubernetes replaces a pod on an unreachable node after five minutes, or never. A restore does not wait for such
 * replicas, unless they are all that the workload has. Pure.
 */
export const withoutStranded = (before: RecordedWorkload, stranded: number): RecordedWorkload => ({
  ...before,
  ready: Math.max(Math.min(1, before.ready), before.ready - stranded),
})
