import { messageOf } from '../../base/errors.ts'
import { parseJson } from '../../base/format.ts'
import { isObject } from '../../base/shape.ts'
import {
  type Attempts,
  decideAttempt,
  maxAttempts,
  withAttempt,
  withObservation,
} from '../../core/repair/attempts.ts'
import { dryRunPart, stuckPart } from '../../state/store/heartbeats.ts'
import { recordEvent } from '../events/record.ts'
import { readIfThere, writeDurably } from '../files.ts'
import { reportWaiting } from '../program.ts'
import type { DisruptionLock } from './disruption-lock.ts'
import { type LimitedAction, limitedActions, ruledActions } from './table.ts'

/** The evidence that an action can help, and the action. */
export interface Remedy {
  reason: string
  /** Attempts are counted for each cause. Default: the reason. */
  cause?: string
  /** How long the evidence has to last. Default: 0. */
  afterMs?: number
  /** Waiting for the disruption lock would do more harm than not having it. */
  isUrgent?: boolean
  /** Work that disrupts nothing. If it throws or returns false, no attempt is counted. */
  prepare?(): Promise<boolean>
  act(): Promise<unknown>
}

/** Every automatic action passes through here. */
export interface Gate {
  /**
   * Call this after every observation, because evidence that goes away is how the gate sees an effect.
   * @param instance tells apart several of a kind, such as two etcd members
   * @throws Error if the last attempt failed, until the next one
   */
  attempt(name: keyof typeof limitedActions, remedy: Remedy | undefined, instance?: string): Promise<void>
  /** Whether an action with its own rules may run now. @param reason undefined if it is not due */
  permits(name: keyof typeof ruledActions, reason: string | undefined): Promise<boolean>
  /** Reports a pause of healing or repairs once it has lasted an hour. */
  notePause(reason: string | undefined): void
}

export interface GateSettings {
  isDryRun(): Promise<boolean>
  /** Only masters have one. */
  lock: DisruptionLock | undefined
}

interface GateDependencies {
  nowMs(): number
  load(): Promise<string | undefined>
  save(text: string): Promise<unknown>
  recordEvent: typeof recordEvent
  reportWaiting: typeof reportWaiting
}

const longPauseMs = 3_600_000

export function openGate(settings: GateSettings, dependencies: GateDependencies): Gate {
  const { nowMs, load, save } = dependencies
  const report = reporter(dependencies)
  const failures = new Map<string, string>()
  const pausedSinceMs = new Map<string, number>()
  let loaded: Promise<Record<string, Attempts | undefined>> | undefined

  function notePause(key: string, what: string, reason: string | undefined): void {
    const sinceMs = pausedSinceMs.get(key) ?? nowMs()
    if (reason) pausedSinceMs.set(key, sinceMs)
    else pausedSinceMs.delete(key)
    const isLong = reason && nowMs() - sinceMs >= longPauseMs
    report(stuckPart(key), 'AgentPaused', isLong ? `${what} for over an hour: ${reason}` : undefined)
  }

  async function permits(key: string, does: string, reason: string | undefined): Promise<boolean> {
    const isSkipped = reason !== undefined && (await settings.isDryRun())
    report(dryRunPart(key), 'ActionSkipped', isSkipped ? `would ${does}: ${reason}` : undefined)
    return reason !== undefined && !isSkipped
  }

  const attempt: Gate['attempt'] = async (name, remedy, instance) => {
    const action: LimitedAction = limitedActions[name]
    const key = instance ? `${name} ${instance}` : name
    loaded ??= load().then(attemptsIn, () => ({}))
    const all = await loaded
    const attempts = withObservation(all[key], remedy && (remedy.cause ?? remedy.reason), action, nowMs())
    // A restarted agent must not start over.
    const remember = (): Promise<unknown> => save(JSON.stringify(all)).catch(() => {})
    const hasChanged = attempts !== all[key]
    all[key] = attempts
    if (hasChanged) await remember()
    if (!remedy) failures.delete(key)
    const verdict =
      remedy && attempts && decideAttempt(attempts, { afterMs: 0, ...action, ...remedy }, nowMs())
    if (verdict === 'give-up') {
      const why = [remedy?.reason, failures.get(key)].filter(Boolean).join('; ')
      const text = `gave up after ${maxAttempts} attempts to ${action.does}: ${why}`
      return report(stuckPart(key), 'ActionAbandoned', text)
    }
    const mayAct = await permits(key, action.does, verdict === 'act' ? remedy?.reason : undefined)
    const lock = mayAct && action.isDisruptive && !remedy?.isUrgent ? settings.lock : undefined
    const obstacle = await lock?.acquire().catch(messageOf)
    notePause(key, `it has waited to ${action.does}`, obstacle)
    if (remedy && attempts && mayAct && !obstacle) {
      try {
        if (remedy.prepare && !(await remedy.prepare())) return
        all[key] = withAttempt(attempts, nowMs())
        await remember()
        failures.delete(key)
        await remedy.act().catch((error: unknown) => failures.set(key, messageOf(error)))
      } finally {
        lock?.releaseOnceWorking()
      }
    }
    if (failures.has(key)) throw new Error(`could not ${action.does}: ${failures.get(key)}`)
  }

  return {
    attempt,
    permits: (name, reason) => permits(name, ruledActions[name].does, reason),
    notePause: (reason) => notePause('healing', 'it has been paused', reason),
  }
}

function attemptsIn(text = ''): Record<string, Attempts | undefined> {
  const found = parseJson(text)
  return isObject(found) ? (found as Record<string, Attempts>) : {}
}

/** Reports a part for as long as it has a text, and records an event when that begins. */
function reporter({ recordEvent, reportWaiting }: GateDependencies) {
  const reported = new Map<string, string>()
  return (part: string, event: Parameters<typeof recordEvent>[0], text: string | undefined): void => {
    if (text && reported.get(part) !== event) recordEvent(event, text)
    if (text || reported.delete(part)) reportWaiting(part, text)
    if (text) reported.set(part, event)
  }
}

/** It is in memory, so it works with a full disk, and a reboot empties it. */
const attemptsFile = '/run/holdfast/attempts.json'

/** The gate of this machine's agent, which opens only one. @action keep-files */
export const openAgentGate = (settings: GateSettings): Gate =>
  openGate(settings, {
    // Unlike `performance.now()`, it does not start over with the process.
    nowMs: () => Number(process.hrtime.bigint() / 1_000_000n),
    load: () => readIfThere(attemptsFile),
    save: (text) => writeDurably(attemptsFile, text),
    recordEvent,
    reportWaiting,
  })
