import { isTooNew, structFormat } from '../../base/format.ts'
import { printable } from '../../base/printable.ts'
import { isObject, listOf } from '../../base/shape.ts'
import { keys } from './keys.ts'
import type { StateStore } from './store.ts'

/** Something that an agent did, and why. */
export interface AgentEvent {
  /** RFC 3339 with milliseconds, by the machine's clock. Unique among a machine's events. */
  at: string
  /** CamelCase. docs/reference/events.md lists them. */
  reason: string
  severity: 'normal' | 'warning'
  message: string
  /** The affected machine, if it is not the agent's own. */
  node?: string
}

/** `CLUSTER/events/ID.json`: a machine's newest events, oldest first. The record outlives the machine. */
export interface MachineEvents {
  machine: string
  events: AgentEvent[]
}

export const eventsPerMachine = 100
const maxMessageLength = 500
/** How many terminated machines keep their event records. */
export const goneMachinesKept = 30

/** One line of limited length, without control characters. */
export function asMessage(text: string): string {
  const line = printable(text).trim()
  return line.length > maxMessageLength ? `${line.slice(0, maxMessageLength - 1).toWellFormed()}…` : line
}

/** Machines write these themselves, so nothing in them is trusted. An invalid event is skipped. */
function parseEvent(value: unknown): AgentEvent[] {
  const { at, reason, severity, message, node } = isObject(value) ? value : {}
  if (typeof at !== 'string' || typeof reason !== 'string' || typeof message !== 'string') return []
  if (!/^\d{4}-/.test(at) || Number.isNaN(Date.parse(at)) || !/^[A-Z][A-Za-z]{0,63}$/.test(reason)) return []
  return [
    {
      at: new Date(at).toISOString(),
      reason,
      severity: severity === 'normal' ? 'normal' : 'warning',
      message: asMessage(message),
      ...(typeof node === 'string' && /^[a-z0-9][a-z0-9.-]{0,252}$/.test(node) ? { node } : {}),
    },
  ]
}

export const eventsFormat = structFormat({
  events: (value, path) => listOf(parseEvent)(value, path).flat().slice(-eventsPerMachine),
})

/** No events if the text is corrupt or comes from a newer release: that must not hide those of other machines. */
export function eventsIn(text: string | undefined): AgentEvent[] {
  try {
    return eventsFormat.tryParse(text ?? '', 'events')?.events ?? []
  } catch (error) {
    if (isTooNew(error)) return []
    throw error
  }
}

/** The events of all machines, including terminated ones. */
export async function readMachineEvents(store: StateStore, cluster: string): Promise<MachineEvents[]> {
  const prefix = keys.allEvents(cluster)
  return (await store.entries(prefix)).map(({ key, value }) => ({
    machine: key.slice(prefix.length).replace(/\.json$/, ''),
    events: eventsIn(value),
  }))
}

/** The deleted machines whose records exceed the limit. The oldest records are removed first. Pure. */
export function excessRecords(records: readonly MachineEvents[], alive: readonly string[]): string[] {
  const lastAt = ({ events }: MachineEvents): string => events.at(-1)?.at ?? ''
  return records
    .filter(({ machine }) => !alive.includes(machine))
    .toSorted((one, other) => lastAt(other).localeCompare(lastAt(one)))
    .slice(goneMachinesKept)
    .map(({ machine }) => machine)
}
