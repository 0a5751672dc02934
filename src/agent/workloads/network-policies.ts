import { writeFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import type { KubeApi, KubeObject } from '../../kube/api/api.ts'
import { bridgeFilter } from '../../kube/network/cni.ts'
import { isolate } from '../../kube/network/policies/isolation.ts'
import { type Pod, trimNamespace, trimPod, trimPolicy, typesOf } from '../../kube/network/policies/objects.ts'
import { renderSources, sourceTable } from '../../kube/network/policies/sources.ts'
import { openTable, policyTable, renderPolicies } from '../../kube/network/policies/table.ts'
import { isPlugin } from '../../spec/networking.ts'
import { policiesPart } from '../../state/store/heartbeats.ts'
import { nudged } from '../controller.ts'
import { keptTable } from '../node/drift.ts'
import { type Objects, watchObjects } from '../object-watch.ts'
import type { WorkloadsContext } from './context.ts'
import { type Sandbox, watchSandboxes } from './sandboxes.ts'

/** Changes come in bursts. The pause grows with the time that computing rules takes, to use at most 1/6 of a core. */
const settleMs = 10
const pausePerWork = 5

/**
 * Enforces NetworkPolicies for this node's pods. Pods and namespaces are watched only while there are policies.
 * @param checkEveryMs how often the tables are checked for drift
 * @action keep-network
 */
export function enforceNetworkPolicies(
  { cluster, identity, reportWaiting }: Pick<WorkloadsContext, 'cluster' | 'identity' | 'reportWaiting'>,
  api: () => Promise<KubeApi>,
  checkEveryMs = 30_000,
): void {
  if (isPlugin(cluster.spec.networking.kind)) return
  const tables = { policies: keptTable(policyTable), sources: keptTable(sourceTable) }
  let others: ReturnType<typeof watchOthers> | undefined
  let rules: { policies: string; sources: string } | undefined
  let [hasChanged, mustCheck, workedMs] = [false, false, 0]

  function onChange(): void {
    hasChanged = true
    nudge()
  }

  const watch = <T extends KubeObject>(
    path: string,
    essence: (object: T) => T | undefined,
    signal?: AbortSignal,
  ) =>
    watchObjects<T>(api, path, {
      essence,
      onChange,
      reportWaiting: (reason) => reportWaiting(`${policiesPart}: ${path.split('/').at(-1)}`, reason),
      signal,
    })

  function watchOthers() {
    const ending = new AbortController()
    const { signal } = ending
    return {
      sandboxes: watchSandboxes({
        onChange,
        reportWaiting: (why) => reportWaiting(`${policiesPart}: sandboxes`, why),
        signal,
      }),
      pods: watch<Pod>('/api/v1/pods', (pod) => (pod.spec?.nodeName ? trimPod(pod) : undefined), signal),
      namespaces: watch('/api/v1/namespaces', trimNamespace, signal),
      end: () => ending.abort(),
    }
  }

  /** undefined until all watches have synced. The tables are then left unchanged: default-deny, after a boot. */
  function wantedRules(): typeof rules {
    const known = policies()
    if (!known) return undefined
    if (known.size === 0) {
      others?.end()
      others = undefined
      return { policies: openTable, sources: renderSources([]) }
    }
    others ??= watchOthers()
    const [pods, namespaces, sandboxes] = [others.pods(), others.namespaces(), others.sandboxes()]
    if (!pods || !namespaces || !sandboxes) return undefined
    const objects = {
      policies: [...known.values()],
      namespaces: [...namespaces.values()],
      pods: withOwnAddresses(identity.machineId, pods, sandboxes),
    }
    const limitsEgress = objects.policies.some((policy) => typesOf(policy).includes('Egress'))
    return {
      policies: renderPolicies(isolate(identity.machineId, objects), limitsEgress),
      sources: renderSources(sandboxes),
    }
  }

  async function enforce(): Promise<void> {
    await sleep(Math.max(settleMs, pausePerWork * workedMs))
    const startedMs = performance.now()
    if (hasChanged) rules = wantedRules() ?? rules
    hasChanged = false
    workedMs = performance.now() - startedMs
    const wanted = rules
    if (!wanted) return
    const checks = mustCheck
    mustCheck = false
    // The tables load independently, so a kernel that cannot filter a bridge's ports still enforces the policies.
    const loads = await Promise.allSettled(
      (['policies', 'sources'] as const).map((name) => tables[name](wanted[name], checks)),
    )
    for (const load of loads) if (load.status === 'rejected') throw load.reason
    if (wanted.policies !== openTable) await writeFile(bridgeFilter, '1\n')
  }

  const nudge = nudged(enforce, (reason) => reportWaiting(policiesPart, reason))
  const policies = watch('/apis/networking.k8s.io/v1/networkpolicies', trimPolicy)
  setInterval(() => {
    mustCheck = true
    nudge()
  }, checkEveryMs)
}

/** The pods of other nodes as Kubernetes shows them, and those of this node with the addresses of their sandboxes. */
function withOwnAddresses(node: string, pods: Objects<Pod>, sandboxes: readonly Sandbox[]): Pod[] {
  const own = sandboxes.flatMap(({ pod: key, uid, address }) => {
    const pod = pods.get(key)
    return pod?.metadata?.uid === uid ? [{ ...pod, status: { ...pod.status, podIP: address } }] : []
  })
  return [...pods.values()].filter(({ spec }) => spec?.nodeName !== node).concat(own)
}
