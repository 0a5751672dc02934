import type { RecordedWorkload } from '../../core/baseline/baseline.ts'
import type { KubeApi } from '../api/api.ts'
import { collect } from '../api/collect.ts'
import { isReady, type Namespace, type Pod } from '../api/objects.ts'
import { workloadKey } from '../scheduling/read.ts'
import { replicaOf } from '../scheduling/replica.ts'
import { containersOf } from './causes.ts'
import { acceptsOutage, crashedAtMs, isActive, type ObservedWorkload, readWorkloads } from './read.ts'

/** Twice the kubelet's longest back-off. */
const recentCrashMs = 10 * 60_000

export interface Survey {
  observed: Map<string, ObservedWorkload>
  /** Without those that are annotated to accept an outage. */
  workloads: Record<string, RecordedWorkload>
}

/**
 * Reads the workloads for a baseline. This lists every pod, because a drain erases their history.
 * @param broken nodes whose pods do not count, although they may still be reported as Ready
 * @param releases the Helm releases that the change touches, as `NAMESPACE/NAME`
 */
export async function surveyWorkloads(
  api: Pick<KubeApi, 'each'>,
  { broken, releases }: { broken: readonly string[]; releases: readonly string[] },
): Promise<Survey> {
  const sinceMs = Date.now() - recentCrashMs
  const [observed, exempt, pods] = await Promise.all([
    readWorkloads(api),
    collect(api, '/api/v1/namespaces', (one: Namespace) => (acceptsOutage(one) ? [one.metadata?.name] : [])),
    collect(api, '/api/v1/pods', (pod: Pod) => {
      const isLost = isReady(pod) && broken.includes(pod.spec?.nodeName ?? '')
      const hasCrashed = containersOf(pod).some((one) => (crashedAtMs(one) ?? 0) > sinceMs)
      if (!isActive(pod) || !(isLost || hasCrashed)) return []
      const { namespace, owner } = replicaOf(pod, new Map())
      return [{ key: workloadKey(namespace, owner), isLost, hasCrashed }]
    }),
  ])
  const podsOf = Map.groupBy(pods, ({ key }) => key)
  const workloads = [...observed]
    .filter(([, one]) => !one.acceptsOutage && !exempt.includes(one.namespace))
    .map(([key, { revision, desired, ready, isInstalled, release = '' }]): [string, RecordedWorkload] => {
      const own = podsOf.get(key) ?? []
      return [
        key,
        {
          revision,
          desired,
          ready: Math.max(0, ready - own.filter(({ isLost }) => isLost).length),
          wasCrashing: own.some(({ hasCrashed }) => hasCrashed) || undefined,
          isOwn: isInstalled || releases.includes(release) || undefined,
        },
      ]
    })
  return { observed, workloads: Object.fromEntries(workloads) }
}
