import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { messageOf } from '../base/errors.ts'
import { type KubeApi, KubeApiError, type KubeObject, type WatchEvent } from '../kube/api/api.ts'

/** Objects by name, or `namespace/name`. */
export type Objects<T> = ReadonlyMap<string, T>

interface WatchOptions<T, Kept> {
  /** Picks the fields to keep, or returns undefined to ignore the object. A whole object can take megabytes. */
  essence: (object: T) => Kept | undefined
  /** Called after each list, and whenever the kept fields of an object have changed. */
  onChange: () => void
  /** Reports why the cached objects may be outdated. */
  reportWaiting: (reason: string | undefined) => void
  /** Ends the watch. */
  signal?: AbortSignal
}

const firstPauseMs = 200
const maxBackoffMs = 1_000
/**
 * A half-open connection looks like a quiet resource. So each watch has a server-side timeout of once to twice this
 * value, and is abandoned if it outlives that. Resuming costs one small request.
 */
const watchSeconds = 25
const gone = 410
const reconnectGapMs = 400

let lastTurnMs = Number.NEGATIVE_INFINITY

/**
 * Lengthens a pause so that this process's watches reconnect one at a time. Each costs a list and two TLS handshakes,
 * just when the remaining apiservers take over all other clients too.
 */
function inTurnMs(pauseMs: number): number {
  const nowMs = performance.now()
  lastTurnMs = Math.max(nowMs + pauseMs, lastTurnMs + reconnectGapMs)
  return lastTurnMs - nowMs
}

/**
 * Keeps the objects at `path` up to date. It lists them once and then follows their changes, through any apiserver. It
 * lists again only if the changes since its last version are no longer available.
 * @returns a function that returns the cached objects; undefined before the first list.
 */
export function watchObjects<T extends KubeObject, Kept = T>(
  api: () => Promise<KubeApi>,
  path: string,
  { essence, onChange, reportWaiting, signal }: WatchOptions<T, Kept>,
): () => Objects<Kept> | undefined {
  let known: Map<string, Kept> | undefined
  let version: string | undefined
  const ending = signal ? { signal } : {}

  async function list(client: KubeApi): Promise<string> {
    const fresh = new Map<string, Kept>()
    const keep = (object: T): void => {
      const kept = essence(object)
      if (kept) fresh.set(keyOf(object), kept)
    }
    const listed = await client.each<T>(path, keep, ending)
    known = fresh
    onChange()
    return listed
  }

  function onEvent({ type, object }: WatchEvent<T>): void {
    version = object.metadata?.resourceVersion ?? version
    if (type === 'BOOKMARK') return
    const key = keyOf(object)
    const kept = type === 'DELETED' ? undefined : essence(object)
    if (isDeepStrictEqual(kept, known?.get(key))) return
    if (kept) known?.set(key, kept)
    else known?.delete(key)
    onChange()
  }

  async function loop(): Promise<void> {
    for (let failures = 0; !signal?.aborted; ) {
      const sinceMs = performance.now()
      try {
        const client = await api()
        if (failures > 0 && version && (await isAhead(client, path, version))) version = undefined
        version ??= await list(client)
        reportWaiting(undefined)
        const timeoutSeconds = Math.round(watchSeconds * (1 + Math.random()))
        await client.watch<T>(path, onEvent, { resourceVersion: version, timeoutSeconds, ...ending })
        failures = 0
      } catch (error) {
        if (signal?.aborted) break
        failures += 1
        if (error instanceof KubeApiError && error.status === gone) version = undefined
        else reportWaiting(messageOf(error))
      }
      // Also pause after a watch that ended immediately, as happens while an apiserver shuts down.
      const pauseMs = Math.min(firstPauseMs * Math.max(1, failures), maxBackoffMs)
      if (failures > 0 || performance.now() - sinceMs < pauseMs) await sleep(inTurnMs(pauseMs))
    }
    reportWaiting(undefined)
  }

  void loop()
  return () => known
}

/**
 * Holdfast's restores bump the etcd revision, which expires every watch. After a restore by other means it can be
 * lower than ours, and a watch from our revision would get no events until etcd has caught up.
 */
async function isAhead(client: KubeApi, path: string, version: string): Promise<boolean> {
  const current = await client.each(path, () => {}, { most: 1 })
  return /^\d+$/.test(current) && /^\d+$/.test(version) && BigInt(version) > BigInt(current)
}

const keyOf = ({ metadata }: KubeObject): string =>
  [metadata?.namespace, metadata?.name].filter(Boolean).join('/')
