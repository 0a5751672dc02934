import type { KubeObject } from '../../kube/api/api.ts'
import { createWarningEvent } from '../../kube/api/kubernetes-event.ts'
import type { Duty } from '../controller.ts'

/**
 * Tells users why their objects are waiting. Each reason is reported once as an event, which `kubectl describe`
 * shows.
 */
export function warningEvents(
  { api }: Duty,
  reason: string,
): (kind: string, object: KubeObject, message: string) => Promise<void> {
  const reported = new Map<string, string>()
  return async (kind, { metadata }, message) => {
    const { namespace, name = '', uid = '' } = metadata ?? {}
    if (reported.get(uid) === message) return
    await createWarningEvent(await api(), { about: { kind, namespace, name, uid }, reason, message })
    reported.set(uid, message)
  }
}
