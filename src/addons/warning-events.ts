import type { Duty } from '../agent/controller.ts'
import type { KubeObject } from '../controlplane/api.ts'

/**
 * Tells users why their objects are waiting. Each reason is reported once as an event, which `kubectl describe`
 * shows.
 */
export function warningEvents(
  { api }: Duty,
  reason: string,
): (kind: string, object: KubeObject, message: string) => Promise<void> {
  const said = new Map<string, string>()
  return async (kind, { metadata }, message) => {
    const { namespace, name = '', uid = '' } = metadata ?? {}
    if (said.get(uid) === message) return
    const now = new Date().toISOString().replace(/\.\d+Z$/, 'Z')
    await (await api()).create(`/api/v1/namespaces/${namespace}/events`, {
      apiVersion: 'v1',
      kind: 'Event',
      metadata: { generateName: `${name.slice(0, 200)}.`, namespace },
      involvedObject: { apiVersion: 'v1', kind, namespace, name, uid },
      type: 'Warning',
      reason,
      message,
      source: { component: 'holdfast' },
      firstTimestamp: now,
      lastTimestamp: now,
      count: 1,
    })
    said.set(uid, message)
  }
}
