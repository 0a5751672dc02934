import { timestamp } from '../common/timestamp.ts'
import type { KubeApi } from './api.ts'

export interface Warning {
  /** The object that `kubectl describe` shows it with. */
  about: { kind: string; namespace?: string | undefined; name: string; uid: string }
  reason: string
  message: string
}

/** Events of objects without a namespace go into `default`. */
export async function createWarningEvent(
  client: Pick<KubeApi, 'create'>,
  { about, reason, message }: Warning,
): Promise<void> {
  const namespace = about.namespace ?? 'default'
  const now = timestamp()
  await client.create(`/api/v1/namespaces/${namespace}/events`, {
    apiVersion: 'v1',
    kind: 'Event',
    metadata: { generateName: `${about.name.slice(0, 200)}.`, namespace },
    involvedObject: { apiVersion: 'v1', ...about },
    type: 'Warning',
    reason,
    message,
    source: { component: 'holdfast' },
    firstTimestamp: now,
    lastTimestamp: now,
    count: 1,
  })
}
