import { readKubeconfig } from '../../state/pki/kubeconfig.ts'
import { KubeApiError, type KubeConnection, kubeApiError, openTransport } from './api-transport.ts'
import { fromGoJson, toGoJson } from './go-json.ts'
import { listReader, parseObject } from './list-reader.ts'

export type { KubeConnection } from './api-transport.ts'
export { isKubeReason, isRefusal, KubeApiError } from './api-transport.ts'

/** The fields that every Kubernetes object has. Callers add others with a type argument. */
export interface KubeObject {
  apiVersion?: string
  kind?: string
  metadata?: {
    name?: string
    namespace?: string
    uid?: string
    resourceVersion?: string
    labels?: Record<string, string>
    annotations?: Record<string, string>
    creationTimestamp?: string
    deletionTimestamp?: string
  }
}

export interface KubeList<T> {
  items: T[]
  /** The version to start a watch from. */
  resourceVersion: string
  /** The continue token of a paginated list; undefined on the last page. */
  next?: string
}

export interface WatchEvent<T> {
  type: 'ADDED' | 'MODIFIED' | 'DELETED' | 'BOOKMARK'
  object: T
}

interface PatchOptions {
  /** `apply` is server-side apply. It takes over conflicting fields if `force` is set (default true). */
  type?: 'merge' | 'strategic' | 'json' | 'apply'
  fieldManager?: string
  force?: boolean
}

export interface WatchOptions {
  resourceVersion?: string
  /** The server ends the watch after this time. Default 300. */
  timeoutSeconds?: number
  signal?: AbortSignal
}

interface EachOptions {
  /** Stops after this many objects. */
  most?: number
  /** For custom resources that are written back or shown, where null may differ from an absent field. */
  keepNulls?: boolean
  /** Lists the objects as they were at this etcd revision. The error is `Expired` if that has been compacted. */
  revision?: number
  signal?: AbortSignal
}

/** Paths begin with `/api` or `/apis` and can have a query. Null fields are absent in results. Every error is a KubeApiError. */
export interface KubeApi {
  readonly server: string
  get<T = KubeObject>(path: string): Promise<T>
  /** Returns undefined if the object does not exist. */
  tryGet<T = KubeObject>(path: string): Promise<T | undefined>
  /** Holds the whole list in memory. Use `each` for anything that users can make large. */
  list<T = KubeObject>(path: string): Promise<KubeList<T>>
  /**
   * Lists with only one object in memory at a time.
   * @returns the resourceVersion to start a watch from
   */
  each<T = KubeObject>(path: string, onObject: (object: T) => void, options?: EachOptions): Promise<string>
  create<T = KubeObject>(path: string, body: unknown): Promise<T>
  /** @throws KubeApiError `Conflict` if the object has changed since its resourceVersion */
  replace<T = KubeObject>(path: string, body: unknown): Promise<T>
  patch<T = KubeObject>(path: string, body: unknown, options?: PatchOptions): Promise<T>
  /** Succeeds if the object does not exist. */
  delete(path: string, body?: unknown): Promise<void>
  /**
   * Runs until the server or `signal` ends it.
   * @throws KubeApiError `Expired` if the resourceVersion is too old; list again
   */
  watch<T = KubeObject>(
    path: string,
    onEvent: (event: WatchEvent<T>) => Promise<void> | void,
    options?: WatchOptions,
  ): Promise<void>
  /** Returns the body unchanged, for `/readyz` and similar paths. */
  rawGet(path: string, options?: { timeoutMs?: number; accept?: string }): Promise<string>
  close(): void
}

const contentTypes: Record<NonNullable<PatchOptions['type']>, string> = {
  merge: 'application/merge-patch+json',
  strategic: 'application/strategic-merge-patch+json',
  json: 'application/json-patch+json',
  apply: 'application/apply-patch+yaml',
}

/** The apiserver times a request out after a minute, so long lists are read in pages. */
const page = { objects: 500, timeoutMs: 65_000, idleTimeoutMs: 10_000 }

/** A thin Kubernetes API client: JSON over HTTPS, with no cache and a timeout on every request. */
export function kubeApi(connection: KubeConnection): KubeApi {
  const transport = openTransport(connection)
  const exchange = async <T>(
    method: string,
    path: string,
    body?: unknown,
    contentType?: string,
  ): Promise<T> => {
    const text = await transport.text({
      method,
      path,
      ...(body === undefined ? {} : { body: toGoJson(body) }),
      ...(contentType ? { contentType } : {}),
    })
    return fromGoJson(text) as T
  }
  const get = <T>(path: string) => exchange<T>('GET', path)

  return {
    server: connection.server,
    get,
    tryGet: <T>(path: string) => absentAs(get<T>(path), undefined),
    async list<T>(path: string) {
      const answer = await get<{
        metadata?: { resourceVersion?: string; continue?: string }
        items?: T[]
      }>(path)
      const { resourceVersion = '', continue: next } = answer.metadata ?? {}
      return { items: answer.items ?? [], resourceVersion, ...(next ? { next } : {}) }
    },
    async each<T>(
      path: string,
      onObject: (object: T) => void,
      { most, keepNulls, revision, signal }: EachOptions = {},
    ) {
      const { objects, ...limits } = page
      const limit = String(most ?? objects)
      const exact = revision && { resourceVersion: String(revision), resourceVersionMatch: 'Exact' }
      let query = new URLSearchParams({ limit, ...exact })
      for (;;) {
        const reader = listReader((item) => onObject(item as T), keepNulls)
        const request = {
          method: 'GET',
          path: withQuery(path, query),
          ...limits,
          signal,
        }
        await transport.pieces(request, reader.push)
        const { metadata } = reader.end() as { metadata?: { resourceVersion?: string; continue?: string } }
        if (most !== undefined || !metadata?.continue) return metadata?.resourceVersion ?? ''
        // The token contains the revision, and the apiserver refuses a second one.
        query = new URLSearchParams({ limit, continue: metadata.continue })
      }
    },
    create: (path, body) => exchange('POST', path, body),
    replace: (path, body) => exchange('PUT', path, body),
    patch: (path, body, options = {}) => {
      const type = options.type ?? 'merge'
      const query = new URLSearchParams()
      if (options.fieldManager ?? type === 'apply')
        query.set('fieldManager', options.fieldManager ?? 'holdfast')
      if (type === 'apply') query.set('force', String(options.force ?? true))
      return exchange('PATCH', withQuery(path, query), body, contentTypes[type])
    },
    delete: (path, body) =>
      absentAs(
        exchange<void>('DELETE', path, body).then(() => {}),
        undefined,
      ),
    async watch<T>(
      path: string,
      onEvent: (event: WatchEvent<T>) => Promise<void> | void,
      options: WatchOptions = {},
    ) {
      const timeoutSeconds = options.timeoutSeconds ?? 300
      const query = new URLSearchParams({
        watch: 'true',
        allowWatchBookmarks: 'true',
        timeoutSeconds: String(timeoutSeconds),
      })
      if (options.resourceVersion !== undefined) query.set('resourceVersion', options.resourceVersion)
      try {
        await transport.lines(
          {
            method: 'GET',
            path: withQuery(path, query),
            timeoutMs: (timeoutSeconds + 10) * 1000,
            signal: options.signal,
          },
          (line) => {
            const event = parseObject(line) as { type: string; object: T & { code?: number } }
            if (event.type === 'ERROR') {
              throw kubeApiError(event.object.code ?? 500, JSON.stringify(event.object), `watch ${path}`)
            }
            return onEvent(event as WatchEvent<T>)
          },
        )
      } catch (error) {
        if (!(error instanceof KubeApiError && error.reason === 'Aborted')) throw error
      }
    },
    rawGet: (path, options = {}) => transport.text({ method: 'GET', path, accept: '*/*', ...options }),
    close: transport.close,
  }
}

function withQuery(path: string, query: URLSearchParams): string {
  const text = query.toString()
  return text === '' ? path : `${path}${path.includes('?') ? '&' : '?'}${text}`
}

async function absentAs<T, U>(answer: Promise<T>, absent: U): Promise<T | U> {
  try {
    return await answer
  } catch (error) {
    if (error instanceof KubeApiError && error.status === 404) return absent
    throw error
  }
}

/**
 * A client for the current context of a kubeconfig.
 * @throws HoldfastError `kubeconfig-unusable`
 */
export const fromKubeconfig = async (
  file: string,
  options: Pick<KubeConnection, 'timeoutMs' | 'writeTimeoutMs'> = {},
): Promise<KubeApi> => kubeApi({ ...(await readKubeconfig(file)), ...options })
