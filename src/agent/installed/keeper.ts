import { setMaxListeners } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { installedLabel } from '../../base/constants.ts'
import { messageOf } from '../../base/errors.ts'
import { until } from '../../base/until.ts'
import { isKubeReason, type KubeApi } from '../../kube/api/api.ts'
import type { Deployment } from '../../kube/api/objects.ts'
import { firstOf } from '../../spec/nearest.ts'
import { type Objects, watchObjects } from '../object-watch.ts'
import { sleepUnlessAborted } from '../tick.ts'
import { decideObject, fingerprintOf, isTakenOver, mayDelete, type Wanted } from './decide.ts'
import { type Component, collectionOf, type Found, isWorkload, type Manifest, pathOf } from './manifest.ts'

export interface Keeper {
  /** Sets the desired components. Returns immediately, and sends no request if nothing changed. */
  keep(components: readonly Component[], options?: { adopts: boolean }): void
  /** Waits up to `withinMs`, and returns whether all objects, or one component's, are in the desired state. */
  isSettled(withinMs: number, component?: string): Promise<boolean>
}

interface KeeperOptions {
  api: () => Promise<KubeApi>
  /** Reports the objects that cannot be reconciled, and why. */
  reportWaiting: (reason: string | undefined) => void
  signal: AbortSignal
  /** Recreates deleted objects, and leaves existing ones unchanged. */
  createsOnly?: boolean
}

const defaultPace = {
  /** `kubectl replace --force` and Helm delete an object and create their own. They must win that race. */
  graceMs: 4_000,
  /** Watches start after this time, so that they do not slow down a cluster that is starting or healing. */
  watchAfterMs: 5_000,
  retryMs: 250,
  longestPauseMs: 30_000,
}
/** Objects are created in order, but one that waits for a webhook delays the next no longer than this. */
const turnMs = 1_000
const maxReasons = 3

/** The state of one object. Each is retried separately, so a rejected object does not delay the others. */
interface Slot {
  wanted: Wanted
  /** The Deployments and DaemonSets of its component. */
  workloads: readonly Manifest[]
  isDue: boolean
  isBusy: boolean
  /** Whether it existed when it was last read. */
  existed: boolean
  /** Set for a newly created ServiceAccount whose pods have not been restarted yet. */
  hasStalePods?: boolean
  /** The watch that covers it, and its last observed fingerprint. */
  watch?: string
  fingerprint?: string
  problem?: string
}

/**
 * Applies `decideObject` to each object: initially, when its manifest changes, and when a watch shows that it was
 * deleted, restored or taken over, or that its data was edited. It watches only objects with Holdfast's label, and single objects by name.
 * @action keep-objects
 */
export function startKeeper(
  { api, reportWaiting, signal, createsOnly }: KeeperOptions,
  pace = defaultPace,
): Keeper {
  setMaxListeners(0, signal)
  const slots = new Map<string, Slot>()
  const watches = new Map<string, () => Objects<Watched> | undefined>()
  const pause = (ms: number): Promise<void> => sleepUnlessAborted(ms, signal)
  const mayWatch = pause(pace.watchAfterMs)
  let reported: string | undefined
  signal.addEventListener('abort', () => reportWaiting(undefined), { once: true })

  function keep(components: readonly Component[], { adopts } = { adopts: false }): void {
    for (const { name, isOn, manifests, declared } of components) {
      const workloads = manifests.filter(isWorkload)
      let turn = Promise.resolve()
      for (const manifest of isOn ? manifests : manifests.toReversed()) {
        const wanted = { manifest, component: name, isOn, adopts, createsOnly, declared }
        const known = slots.get(pathOf(manifest))
        const slot = known ?? { wanted, workloads, isDue: false, isBusy: false, existed: false }
        const hasChanged =
          !known || textOf(known.wanted) !== textOf(wanted) || (adopts && !known.wanted.adopts)
        slots.set(pathOf(manifest), Object.assign(slot, { wanted, workloads }))
        if (!hasChanged) continue
        slot.isDue = true
        turn = turn.then(() => Promise.race([attempt(slot), sleep(turnMs)]))
      }
    }
  }

  /** Returns after one attempt. Retries run in the background. */
  async function attempt(slot: Slot, pauseMs = pace.retryMs): Promise<void> {
    if (slot.isBusy || !slot.isDue || signal.aborted) return
    Object.assign(slot, { isBusy: true, isDue: false })
    let waitMs = 0
    let nextPauseMs = pace.retryMs
    try {
      if ((await reconcile(slot)) === 'just deleted') [slot.isDue, waitMs] = [true, pace.graceMs]
      slot.problem = undefined
    } catch (error) {
      const { kind, metadata } = slot.wanted.manifest
      const isRace = isKubeReason(error, 'Conflict', 'AlreadyExists') && pauseMs === pace.retryMs
      if (!isRace) slot.problem = `${kind} ${metadata.name}: ${messageOf(error)}`
      ;[slot.isDue, waitMs, nextPauseMs] = [true, pauseMs, Math.min(2 * pauseMs, pace.longestPauseMs)]
    }
    report()
    slot.isBusy = slot.isDue
    if (!slot.isDue) return
    void pause(waitMs).then(() => {
      slot.isBusy = false
      return attempt(slot, nextPauseMs)
    })
  }

  async function reconcile(slot: Slot): Promise<'just deleted' | undefined> {
    const client = await api()
    const { wanted, existed } = slot
    const path = pathOf(wanted.manifest)
    let found = await client.tryGet<Found>(path)
    slot.existed = found !== undefined
    const step = decideObject(wanted, found)
    if (signal.aborted) return
    if (step.do === 'create' && existed) return 'just deleted'
    if (step.do === 'create') found = await client.create<Found>(collectionOf(wanted.manifest), step.object)
    slot.hasStalePods ||= step.do === 'create' && wanted.manifest.kind === 'ServiceAccount'
    if (step.do === 'replace') found = await client.replace<Found>(path, step.object)
    if (step.do === 'delete' && !(await isStillUsed(client, slot))) {
      const preconditions = { resourceVersion: found?.metadata?.resourceVersion }
      await client.delete(path, { apiVersion: 'v1', kind: 'DeleteOptions', preconditions })
      found = undefined
    }
    slot.existed = found !== undefined
    // Objects of a disabled component are watched too, because a restore can recreate them.
    watch(slot, found)
    if (slot.hasStalePods) await restartPods(client, slot)
    slot.hasStalePods = false
    return undefined
  }

  function watch(slot: Slot, found: Found | undefined): void {
    const { manifest } = slot.wanted
    const query: Record<string, string> =
      !found || found.metadata?.labels?.[installedLabel]
        ? { labelSelector: installedLabel }
        : { fieldSelector: `metadata.name=${manifest.metadata.name}` }
    const path = `${collectionOf(manifest)}?${new URLSearchParams(query)}`
    if (slot.watch !== path || !watches.get(path)?.()) slot.fingerprint = fingerprintOf(found)
    slot.watch = path
    if (watches.has(path)) return
    watches.set(path, () => undefined)
    void mayWatch.then(() => {
      // A failed watch restarts automatically, and the other duties report an unreachable API.
      const options = {
        essence: trimToFingerprint,
        onChange: () => compare(path),
        reportWaiting: () => {},
        signal,
      }
      watches.set(path, watchObjects<Watched>(api, path, options))
    })
  }

  function compare(path: string): void {
    const objects = [...(watches.get(path)?.()?.values() ?? [])]
    for (const slot of slots.values()) {
      if (slot.watch !== path) continue
      const { name } = slot.wanted.manifest.metadata
      const watched = objects.find(({ metadata }) => metadata?.name === name)
      const fingerprint = watched?.fingerprint ?? fingerprintOf(undefined)
      if (fingerprint === slot.fingerprint) continue
      void attempt(Object.assign(slot, { fingerprint, isDue: true }))
      if (slot.wanted.isOn || !isWorkload(slot.wanted.manifest)) continue
      // The rest of its component may have been kept for its pods.
      for (const other of slots.values())
        if (other.wanted.component === slot.wanted.component && other.existed)
          void attempt(Object.assign(other, { isDue: true }))
    }
  }

  function report(): void {
    const problems = [...slots.values()].flatMap(({ problem }) => problem ?? [])
    const reason = firstOf(problems, maxReasons).join('; ') || undefined
    if (reason !== reported && !signal.aborted) reportWaiting(reason)
    reported = reason
  }

  async function isSettled(withinMs: number, component?: string): Promise<boolean> {
    const isOpen = ({ wanted, isBusy, isDue }: Slot): boolean =>
      (component ?? wanted.component) === wanted.component && (isBusy || isDue)
    const isDone = (): boolean => ![...slots.values()].some(isOpen)
    await until(() => isDone() || signal.aborted, { timeoutMs: withinMs, everyMs: 25 })
    return isDone()
  }

  return { keep, isSettled }
}

const textOf = ({ manifest, isOn, declared }: Wanted): string => JSON.stringify([isOn, manifest, declared])

interface Watched extends Found {
  fingerprint?: string
}

const trimToFingerprint = (found: Found): Watched => ({
  metadata: { name: found.metadata?.name ?? '' },
  fingerprint: fingerprintOf(found),
})

/** Tokens are bound to the ServiceAccount's UID. Old ones are rejected, but kubelet caches them for up to an hour. */
async function restartPods(client: KubeApi, { wanted, workloads }: Slot): Promise<void> {
  const annotations = { 'kubectl.kubernetes.io/restartedAt': new Date().toISOString() }
  for (const path of workloads.map(pathOf)) {
    const found = await client.tryGet<Found & Pick<Deployment, 'spec'>>(path)
    const usesIt = found?.spec?.template.spec?.serviceAccountName === wanted.manifest.metadata.name
    if (found && usesIt && !isTakenOver(found))
      await client.patch(path, { spec: { template: { metadata: { annotations } } } })
  }
}

/** A workload that the user keeps still needs its ServiceAccount, configuration and Service. */
async function isStillUsed(client: KubeApi, { wanted, workloads }: Slot): Promise<boolean> {
  if (isWorkload(wanted.manifest)) return false
  for (const manifest of workloads) {
    const found = await client.tryGet<Found>(pathOf(manifest))
    if (found && !mayDelete({ ...wanted, manifest }, found)) return true
  }
  return false
}
