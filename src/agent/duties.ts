import { setTimeout as sleep } from 'node:timers/promises'
import type { Machine } from '../clouds/cloud.ts'
import { messageOf } from '../common/errors.ts'
import type { KubeApi, KubeObject } from '../controlplane/api.ts'
import type { HeldLock } from '../store/lock.ts'
import { agentLock } from './agent-lock.ts'
import { readSeats } from './claim.ts'
import { areAllUpgraded, clusterPhasesDone, doClusterPhases } from './cluster-phases.ts'
import type { AgentContext } from './context.ts'
import { pruneEndpoints } from './endpoints.ts'
import { keepComparing } from './etcd-data.ts'
import { keepSpace } from './etcd-space.ts'
import { joinTokens } from './join-tokens.ts'
import { keepBackups } from './keep-backups.ts'
import { approveKubeletRequests, watchRequests } from './kubelet-requests.ts'
import { forgetDeadMachines } from './machine-records.ts'
import { keepMasterTaints } from './master-taints.ts'
import { deadNodes, isReady, type Node } from './node-watch.ts'
import type { Objects } from './object-watch.ts'
import { hasEnded } from './proven-machines.ts'

const termMs = 15_000
const busyPauseMs = 500
const idlePauseMs = 5_000
/** A booting machine needs its join token about two seconds after it is listed. */
const lookMs = 1_000
const longestPauseMs = 10_000
/** This many failures in a row are normal while a cluster starts. */
const patience = 10

/**
 * Work that one master does for the whole cluster: cluster-wide setup, join tokens for workers, certificates of
 * kubelets, and cleaning up after dead machines. Never returns.
 *
 * The lock is renewed at most once per round, not before each action. If two masters do the same work at once because one of
 * them was asleep, nothing breaks: deleted names are never used again, an apiserver renews its lease, and writes are
 * either identical or conditional.
 */
export async function runDuties(
  context: AgentContext,
  api: () => Promise<KubeApi>,
  nodes: () => Objects<Node> | undefined,
): Promise<never> {
  const { restMs = 0 } = context.surroundings
  const lock = agentLock(context, 'duties', termMs + 3 * restMs)
  let renewedMs = 0
  const say = (reason: string | undefined): void => context.say('duties', reason)
  let held: HeldLock | undefined
  let phasesDone = false
  let round = 0
  let failures = 0
  const forgetMachines = forgetDeadMachines(context)
  const keepTokens = joinTokens(context)
  let asked = new AbortController()
  void watchRequests(api, () => {
    if (held) asked.abort()
  })
  let addons: AbortController | undefined
  for (;;) {
    let pause = idlePauseMs
    asked = new AbortController()
    try {
      held = await hold(held)
      if (held) {
        const client = await api()
        phasesDone ||= await clusterPhasesDone(client, context).catch(() => false)
        if (!phasesDone && (await areAllUpgraded(client, context.cluster))) {
          say('running the cluster-wide phases')
          const zones = new Set((await readSeats(context)).map(({ record }) => record.zone))
          await keepAlive(held, doClusterPhases(context, zones.size, giveTokens))
          phasesDone = true
        }
        if (!addons) {
          addons = new AbortController()
          void context.extras.runAddons(context, api, addons.signal)
          void keepBackups(context, addons.signal)
          void keepSpace(context, addons.signal)
          void keepComparing(context, addons.signal)
        }
        say(await care(client))
        failures = 0
        round += 1
        // A new cluster changes every second; an old one does not.
        if (round < 40 || !allReady()) pause = busyPauseMs
      } else {
        addons?.abort()
        addons = undefined
        say(undefined)
        pause = 2_000
      }
    } catch (error) {
      say(messageOf(error))
      failures += 1
      pause = Math.min(busyPauseMs * Math.max(1, failures - patience), longestPauseMs)
    }
    await rest(pause)
  }

  /** Returns early when a kubelet asks for a certificate or a machine wants to join. */
  async function rest(pauseMs: number): Promise<void> {
    const end = performance.now() + pauseMs
    const machines = () => context.glance().catch(() => [])
    do {
      const pause = Math.max(0, Math.min(lookMs, end - performance.now()))
      await sleep(pause, undefined, { signal: asked.signal }).catch(() => {})
      if (asked.signal.aborted || performance.now() >= end) return
    } while (!held || joining(await machines()).length === 0)
  }

  /** Machines of workers that are not nodes yet. */
  function joining(machines: readonly Machine[]): string[] {
    const known = nodes()
    if (!known) return []
    return machines.flatMap(({ id, role }) => (role === 'node' && !known.has(id) ? [id] : []))
  }

  async function giveTokens(client: KubeApi): Promise<void> {
    await keepTokens(client, joining(await context.surroundings.machines()))
  }

  async function hold(present: HeldLock | undefined): Promise<HeldLock | undefined> {
    if (present && performance.now() - renewedMs < restMs) return present
    const askedMs = performance.now()
    if (await present?.renew()) {
      renewedMs = askedMs
      return present
    }
    const taken = await lock.acquire()
    return taken.acquired ? taken.lock : undefined
  }

  /** Returns problems that an operator has to solve. */
  async function care(client: KubeApi): Promise<string | undefined> {
    const known = new Map(nodes())
    const machines = await context.surroundings.machines()
    const refused = await approveKubeletRequests(client, machines)
    await keepTokens(client, joining(machines))
    await deleteNodes(client, deadNodes(known, machines))
    if (round % 4 === 0) await pruneEndpoints(client, machines)
    if (round % 4 === 0) await keepMasterTaints(context, client, known, machines)
    await forgetMachines(machines)
    return refused.length > 0 ? `certificates of kubelets not approved: ${refused.join('; ')}` : undefined
  }

  async function deleteNodes(client: KubeApi, names: readonly string[]): Promise<void> {
    for (const name of names) {
      if (!(await hasEnded(context.surroundings, name))) continue
      await releaseVolumes(client, name)
      await client.delete(`/api/v1/nodes/${name}`)
      await deletePodsOf(client, name)
      await client.delete(`/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/${name}`)
    }
  }

  function allReady(): boolean {
    const known = [...(nodes()?.values() ?? [])]
    return known.length > 0 && known.every(isReady)
  }

  /** Renews the lock during long work. */
  async function keepAlive(present: HeldLock, work: Promise<void>): Promise<void> {
    const timer = setInterval(() => void present.renew().catch(() => {}), termMs / 3)
    try {
      await work
    } finally {
      clearInterval(timer)
    }
  }
}

/**
 * Otherwise Kubernetes waits six minutes before it attaches a dead machine's volumes to another one. The
 * controller-manager reads from the node which of them are in use. One that starts after the node is gone knows only the
 * attachments.
 */
async function releaseVolumes(client: KubeApi, node: string): Promise<void> {
  const attachments = '/apis/storage.k8s.io/v1/volumeattachments'
  const { items } = await client.list<KubeObject & { spec: { nodeName: string } }>(attachments)
  for (const { metadata, spec } of items)
    if (spec.nodeName === node) await client.delete(`${attachments}/${metadata?.name}`)
  const path = `/api/v1/nodes/${node}`
  const found = await client.tryGet<KubeObject & { status?: { volumesInUse?: string[] } }>(path)
  if (!found?.status?.volumesInUse?.length) return
  await client.patch(`${path}/status`, { status: { volumesInUse: null } })
}

/**
 * Kubernetes cleans up pods of deleted nodes only now and then, and their replacements would wait for up to a minute.
 * The machine is dead, so none of these pods is running.
 */
async function deletePodsOf(client: KubeApi, node: string): Promise<void> {
  const selector = encodeURIComponent(`spec.nodeName=${node}`)
  const { items } = await client.list(`/api/v1/pods?fieldSelector=${selector}`)
  for (const { metadata } of items) {
    const path = `/api/v1/namespaces/${metadata?.namespace}/pods/${metadata?.name}`
    await client.delete(path, { apiVersion: 'v1', kind: 'DeleteOptions', gracePeriodSeconds: 0 })
  }
}
