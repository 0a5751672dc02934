import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../common/errors.ts'
import type { KubeApi, KubeObject } from '../controlplane/api.ts'

/** Objects by name, or `namespace/name`. */
export type Objects<T> = ReadonlyMap<string, T>

interface WatchOptions<T> {
  /** Picks the fields to keep. Whole objects take kilobytes, most of it the history of changes. */
  essence: (object: T) => T
  /** Called after the first list, and whenever something has changed. */
  onChange: () => void
  /** Reports why nothing is known at the moment. */
  say: (reason: string | undefined) => void
  /** Ends the watch. */
  signal?: AbortSignal
}

const retryMs = 1_000
/** Thousands of whole objects would not fit into the agent's memory. */
const pageSize = 100

/**
 * Keeps the objects at `path` up to date with a watch, without polling.
 * @returns what is known now; undefined before the first list.
 */
export function watchObjects<T extends KubeObject>(
  api: () => Promise<KubeApi>,
  path: string,
  { essence, onChange, say, signal }: WatchOptions<T>,
): () => Objects<T> | undefined {
  let known: Map<string, T> | undefined
  const loop = async (): Promise<void> => {
    while (!signal?.aborted) {
      try {
        const client = await api()
        const fresh = new Map<string, T>()
        const resourceVersion = await listPages<T>(client, path, (object) =>
          fresh.set(keyOf(object), essence(object)),
        )
        known = fresh
        say(undefined)
        onChange()
        await client.watch<T>(
          path,
          ({ type, object }) => {
            if (type === 'BOOKMARK') return
            if (type === 'DELETED') fresh.delete(keyOf(object))
            else fresh.set(keyOf(object), essence(object))
            onChange()
          },
          { resourceVersion, timeoutSeconds: 300, ...(signal ? { signal } : {}) },
        )
      } catch (error) {
        say(messageOf(error))
        await sleep(retryMs)
      }
    }
    say(undefined)
  }
  void loop()
  return () => known
}

/** @returns where to continue with a watch. */
async function listPages<T>(client: KubeApi, path: string, onObject: (object: T) => void): Promise<string> {
  const query = new URLSearchParams({ limit: String(pageSize) })
  for (;;) {
    const { items, resourceVersion, next } = await client.list<T>(`${path}?${query}`)
    for (const object of items) onObject(object)
    if (!next) return resourceVersion
    query.set('continue', next)
  }
}

const keyOf = ({ metadata }: KubeObject): string =>
  [metadata?.namespace, metadata?.name].filter(Boolean).join('/')
