import { nodeLeasesPath } from '../../base/constants.ts'
import type { RecordedWorkload } from '../../core/baseline/baseline.ts'
import { steadyAfterMs } from '../../core/baseline/compare.ts'
import type { KubeApi } from '../api/api.ts'
import { collect } from '../api/collect.ts'
import { isReady, type Lease, type Namespace, type Node, type Pod } from '../api/objects.ts'
import { nameOf } from '../kubeadm/nodes.ts'
import { workloadKey } from '../scheduling/read.ts'
import { replicaOf } from '../scheduling/replica.ts'
import { containersOf } from './causes.ts'
import {
  acceptsOutage,
  controllerOf,
  crashedAtMs,
  isActive,
  type ObservedWorkload,
  readWorkloads,
  statusOf,
} from './read.ts'

/** Twice the kubelet's longest back-off. */
const recentCrashMs = 10 * 60_000

/** kubelet renews its lease every 10 s, and a Node stays Ready for 50 s after the last time. */
const silentAfterMs = 25_000

export interface Survey {
  observed: Map<string, ObservedWorkload>
  /** Without those that are annotated to accept an outage. */
  workloads: Record<string, RecordedWorkload>
  /** Every node, and whether it works. */
  nodes: Record<string, boolean>
  /** Workloads that `readWorkloads` does not see, because their pods have the labels of a built-in controller. */
  unseen: string[]
  /** How long until the youngest pod has run long enough to be trusted. */
  settlesInMs: number
}

/** The last heartbeat of any kubelet, and the nodes that have stopped reporting. The times come from the apiserver's clock. */
async function readSilentNodes(api: Pick<KubeApi, 'each'>): Promise<{ newestMs: number; silent: string[] }> {
  const leases = await collect(api, nodeLeasesPath, ({ metadata }: Lease) => [
    {
      node: metadata?.name ?? '',
      renewedMs: Math.max(...(metadata?.managedFields ?? []).map(({ time }) => Date.parse(time ?? '') || 0)),
    },
  ])
  const newestMs = leases.reduce((newest, { renewedMs }) => Math.max(newest, renewedMs), 0)
  const silent = leases.flatMap(({ node, renewedMs }) =>
    renewedMs > 0 && newestMs - renewedMs > silentAfterMs ? node : [],
  )
  return { newestMs, silent }
}

/**
 * Reads the workloads and nodes for a baseline. This lists every pod, because a drain erases their history.
 * @param broken nodes whose pods do not count, although they may still be reported as Ready
 * @param releases the Helm releases that the change touches, as `NAMESPACE/NAME`
 */
export async function surveyWorkloads(
  api: Pick<KubeApi, 'each'>,
  { broken, releases }: { broken: readonly string[]; releases: readonly string[] },
): Promise<Survey> {
  const beganMs = Date.now()
  const { newestMs, silent } = await readSilentNodes(api)
  // Restored data may be days old.
  const sinceMs = (newestMs || beganMs) - recentCrashMs
  const down = new Set([...broken, ...silent])
  const owned = new Set<string>()
  let steadyAtMs = 0
  const [observed, exempt, nodes, pods] = await Promise.all([
    readWorkloads(api),
    collect(api, '/api/v1/namespaces', (one: Namespace) => (acceptsOutage(one) ? [one.metadata?.name] : [])),
    collect(api, '/api/v1/nodes', (node: Node) => [
      [nameOf(node), isReady(node) && !down.has(nameOf(node))] as const,
    ]),
    collect(api, '/api/v1/pods', (pod: Pod) => {
      const controller = controllerOf(pod)
      if (controller && controller.apiVersion !== 'apps/v1')
        owned.add(workloadKey(pod.metadata?.namespace ?? '', controller))
      const isLost = isReady(pod) && down.has(pod.spec?.nodeName ?? '')
      const hasCrashed = containersOf(pod).some((one) => (crashedAtMs(one) ?? 0) > sinceMs)
      if (controller && isReady(pod) && !hasCrashed)
        steadyAtMs = Math.max(steadyAtMs, statusOf(pod).steadyAtMs)
      if (!isActive(pod) || !(isLost || hasCrashed)) return []
      const { namespace, owner } = replicaOf(pod, new Map())
      return [{ key: workloadKey(namespace, owner), isLost, hasCrashed }]
    }),
  ])
  const podsOf = Map.groupBy(pods, ({ key }) => key)
  const workloads = [...observed]
    .filter(([, one]) => !one.acceptsOutage && !exempt.includes(one.namespace))
    .map(
      ([key, { revision, desired, ready, apiVersion, isInstalled, release = '' }]): [
        string,
        RecordedWorkload,
      ] => {
        const own = podsOf.get(key) ?? []
        return [
          key,
          {
            revision,
            desired,
            ready: Math.max(0, ready - own.filter(({ isLost }) => isLost).length),
            crashing: own.filter(({ hasCrashed }) => hasCrashed).length || undefined,
            apiVersion,
            isOwn: isInstalled || releases.includes(release) || undefined,
          },
        ]
      },
    )
  return {
    observed,
    workloads: Object.fromEntries(workloads),
    nodes: Object.fromEntries(nodes),
    unseen: [...owned].filter((key) => !observed.has(key)),
    // A node's clock may be ahead.
    settlesInMs: Math.min(steadyAtMs - beganMs, steadyAfterMs.start),
  }
}
