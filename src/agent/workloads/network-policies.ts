import { watch } from 'node:fs'
import { mkdir, readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../base/errors.ts'
import { parseJson } from '../../base/format.ts'
import type { KubeApi, KubeObject } from '../../kube/api/api.ts'
import { addressFolder, bridgeFilter, type CniResult, cniResultFile } from '../../kube/network/cni.ts'
import { isolate } from '../../kube/network/policies/isolation.ts'
import { type Pod, trimNamespace, trimPod, trimPolicy, typesOf } from '../../kube/network/policies/objects.ts'
import { type BridgePort, renderSources, sourceTable } from '../../kube/network/policies/sources.ts'
import { openTable, policyTable, renderPolicies } from '../../kube/network/policies/table.ts'
import { parseIpv4 } from '../../spec/cidr.ts'
import { isPlugin } from '../../spec/networking.ts'
import { policiesPart } from '../../state/store/heartbeats.ts'
import { nudged } from '../controller.ts'
import { readIfThere } from '../files.ts'
import { keptTable } from '../node/drift.ts'
import { type Objects, watchObjects } from '../object-watch.ts'
import type { WorkloadsContext } from './context.ts'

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

/** A pod's network on this node. */
interface Sandbox extends BridgePort {
  /** `namespace/name` */
  pod: string
  uid: string
}

interface WatchOptions {
  onChange: () => void
  reportWaiting: (reason: string | undefined) => void
  signal: AbortSignal
}

/** The result usually follows the address within a moment. An address that leaked never gets one. */
const fastPoll = { everyMs: 10, forMs: 5_000 }
const slowPollMs = 1_000

/**
 * Learns this node's pods from the CNI plugins, before their containers start. Kubernetes shows an address only
 * afterwards, and after a reboot it shows old ones that other pods may have by now.
 * @returns the sandboxes; undefined until those that exist have been read.
 */
function watchSandboxes({ onChange, reportWaiting, signal }: WatchOptions): () => Sandbox[] | undefined {
  const known = new Map<string, Sandbox>()
  /** The latest attempt to read each address. An earlier one that is still waiting gives up. */
  const attempts = new Map<string, object>()
  let isRead = false

  async function learn(address: string, attempt: object = {}, sinceMs = performance.now()): Promise<void> {
    if (parseIpv4(address) === undefined) return
    attempts.set(address, attempt)
    const reservation = await readIfThere(join(addressFolder, address))
    const [id, device] = reservation?.split(/\s+/) ?? []
    const sandbox =
      id && device ? sandboxOf(address, await readIfThere(cniResultFile(id, device))) : undefined
    if (attempts.get(address) !== attempt) return
    if (sandbox) known.set(address, sandbox)
    if (sandbox || known.delete(address)) onChange()
    if (sandbox || reservation === undefined) return
    setTimeout(
      () => {
        if (attempts.get(address) === attempt && !signal.aborted)
          learn(address, attempt, sinceMs).catch(report)
      },
      performance.now() - sinceMs < fastPoll.forMs ? fastPoll.everyMs : slowPollMs,
    )
  }

  async function learnAll(): Promise<void> {
    await mkdir(addressFolder, { recursive: true })
    watch(addressFolder, { signal }, (_, file) => file && void learn(file).catch(report))
    await Promise.all((await readdir(addressFolder)).map((address) => learn(address)))
    isRead = true
    reportWaiting(undefined)
    onChange()
  }

  const report = (error: unknown): void => reportWaiting(messageOf(error))
  void (async () => {
    while (!isRead && !signal.aborted)
      await learnAll().catch((error: unknown) => sleep(slowPollMs, report(error)))
  })()
  return () => (isRead ? [...known.values()] : undefined)
}

/** undefined while the file is missing or half written. */
function sandboxOf(address: string, text: string | undefined): Sandbox | undefined {
  const { cniArgs = [], result } = (parseJson(text ?? '') ?? {}) as CniResult
  const { K8S_POD_NAMESPACE: namespace, K8S_POD_NAME: name, K8S_POD_UID: uid } = Object.fromEntries(cniArgs)
  const [, outer, inner] = result?.interfaces ?? []
  if (!uid || !outer || !inner?.mac) return undefined
  return { address, pod: `${namespace}/${name}`, uid, device: outer.name, mac: inner.mac }
}
