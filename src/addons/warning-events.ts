import type { Duty } from '../agent/controller.ts'
import type { KubeObject } from '../controlplane/api.ts'
import { createWarningEvent } from '../controlplane/kubernetes-event.ts'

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
    await createWarningEvent(await api(), { about: { kind, namespace, name, uid }, reason, message })
    said.set(uid, message)
  }
}
