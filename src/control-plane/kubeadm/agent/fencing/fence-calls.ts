import type { recordEvent } from '../../../../agent/events/record.ts'
import { messageOf } from '../../../../base/errors.ts'
import type { Host } from '../../../../base/exec/host.ts'
import type { PowerAction } from '../../../../core/healing/power.ts'
import type { PowerHost, PowerState } from '../../../../core/healing/power-watch.ts'
import type { PowerControl } from '../../fencing/controls.ts'
import { powerState, switchPower } from '../../fencing/fence-agent.ts'

export interface FenceDependencies {
  host: Host
  recordEvent: typeof recordEvent
  nowMs(): number
}

export interface FenceCalls {
  /** A reading is valid only for the boot during which the BMC was queried. */
  of(name: string, boot: string): Pick<PowerHost, 'isCalling' | 'reading'>
  start(name: string, boot: string, control: PowerControl, action: PowerAction): void
  /** Includes calls in flight, because another agent may have changed the power state since they started. */
  discardReadings(): void
}

/** Runs at most one fence agent call per host, and caches the readings. */
export function fenceCalls({ host, nowMs, recordEvent }: FenceDependencies): FenceCalls {
  const running = new Set<string>()
  let readings = new Map<string, PowerState & { atMs: number; boot: string }>()

  async function call(
    name: string,
    control: PowerControl,
    action: PowerAction,
  ): Promise<PowerState | undefined> {
    if (action === 'ask') return powerState(host, control)
    const to = action === 'switch-off' ? 'off' : 'on'
    try {
      await switchPower(host, control, to)
      recordEvent(to === 'off' ? 'HostSwitchedOff' : 'HostSwitchedOn', `powered ${to} ${name}`, name)
      return undefined
    } catch (error) {
      return { state: 'unknown', reason: `it could not be powered ${to}; ${messageOf(error)}` }
    }
  }

  return {
    of(name, boot) {
      const reading = readings.get(name)
      return {
        isCalling: running.has(name),
        reading: reading?.boot === boot ? { ...reading, ageMs: nowMs() - reading.atMs } : undefined,
      }
    },
    start(name, boot, control, action) {
      const own = readings
      running.add(name)
      void call(name, control, action).then((answer) => {
        if (answer?.state === 'unknown') recordEvent('PowerControlFailed', `${name}: ${answer.reason}`, name)
        if (answer) own.set(name, { ...answer, atMs: nowMs(), boot })
        else own.delete(name)
        running.delete(name)
      })
    },
    discardReadings() {
      readings = new Map()
    },
  }
}
