import { timestamp } from '../../base/time-limit.ts'
import type { KubeApi } from './api.ts'

export interface Warning {
  /** The object that `kubectl describe` shows it with. */
  about: { kind: string; namespace?: string; name: string; uid: string }
  reason: string
  message: string
}

export interface KubernetesEvent extends Warning {
  type: 'Normal' | 'Warning'
  atMs: number
  /** Without one, the apiserver chooses a name. */
  name?: string
  /** The machine that reports it. */
  host?: string
}

/** Events of objects without a namespace go into `default`. */
export const eventsPath = (namespace = 'default'): string => `/api/v1/namespaces/${namespace}/events`

export async function createEvent(
  client: Pick<KubeApi, 'create'>,
  { about, reason, message, type, atMs, name, host }: KubernetesEvent,
): Promise<void> {
  const namespace = about.namespace ?? 'default'
  await client.create(eventsPath(namespace), {
    apiVersion: 'v1',
    kind: 'Event',
    metadata: { ...(name ? { name } : { generateName: `${about.name.slice(0, 200)}.` }), namespace },
    involvedObject: { apiVersion: 'v1', ...about },
    type,
    reason,
    message,
    source: { component: 'holdfast', ...(host && { host }) },
    firstTimestamp: timestamp(atMs),
    lastTimestamp: timestamp(atMs),
    count: 1,
  })
}

export const createWarningEvent = (client: Pick<KubeApi, 'create'>, warning: Warning): Promise<void> =>
  createEvent(client, { ...warning, type: 'Warning', atMs: Date.now() })
