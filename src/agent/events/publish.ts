import type { KubeApi } from '../../kube/api/api.ts'
import { createEvent, eventsPath, type KubernetesEvent } from '../../kube/api/kubernetes-event.ts'
import { type AgentEvent, eventsFormat } from '../../state/store/events.ts'
import { keys } from '../../state/store/keys.ts'
import type { StateStore } from '../../state/store/store.ts'
import { tick, tickMs } from '../tick.ts'
import { loadEvents, recordedEvents, saveEvents } from './record.ts'

/** Sends all events of this machine to one destination. If it throws, it is retried. */
export type Destination = (events: readonly AgentEvent[]) => Promise<unknown>

const pollIntervalMs = tickMs
const maxBackoffMs = 15_000
/** Kubernetes deletes events after an hour. */
const kubernetesKeepsMs = 3_600_000

/** Keeps the events on this machine's disk and in each destination. One that is down does not delay the others. */
export async function publishEvents(destinations: readonly Destination[]): Promise<void> {
  await loadEvents()
  for (const destination of [saveEvents, ...destinations]) void keepCurrent(destination)
}

async function keepCurrent(destination: Destination): Promise<never> {
  let sent: readonly AgentEvent[] | undefined
  for (let pauseMs = pollIntervalMs; ; await tick(pauseMs)) {
    const events = recordedEvents()
    if (events === sent || events.length === 0) continue
    try {
      await destination(events)
      sent = events
      pauseMs = pollIntervalMs
    } catch {
      // Whatever is down is reported by the parts that depend on it.
      pauseMs = Math.min(2 * pauseMs, maxBackoffMs)
    }
  }
}

export const toStore =
  (store: () => StateStore, cluster: string, machine: string): Destination =>
  (events) =>
    store().put(keys.events(cluster, machine), eventsFormat.write({ events: [...events] }))

/** Many events happen while no apiserver is reachable. They are sent later, with their original time. */
export function toKubernetes(
  api: () => Promise<Pick<KubeApi, 'create' | 'tryGet'>>,
  machine: string,
): Destination {
  const created = new WeakSet<AgentEvent>()
  return async (events) => {
    const client = await api()
    for (const event of events) {
      if (created.has(event) || Date.now() - Date.parse(event.at) > kubernetesKeepsMs) continue
      const object = forKubernetes(event, machine)
      await createEvent(client, object).catch(async (error: unknown) => {
        // The agent may have created it before a restart.
        if (!(await client.tryGet(`${eventsPath()}/${object.name}`))) throw error
      })
      created.add(event)
    }
  }
}

/** `kubectl describe node` shows events whose UID is the node's name, as kubelet writes them. */
function forKubernetes(
  { at, reason, severity, message, node }: AgentEvent,
  machine: string,
): KubernetesEvent {
  return {
    about: { kind: 'Node', name: node ?? machine, uid: node ?? machine },
    type: severity === 'normal' ? 'Normal' : 'Warning',
    reason,
    message,
    atMs: Date.parse(at),
    name: `${machine.slice(0, 200)}.holdfast-${Date.parse(at)}`,
    host: machine,
  }
}
