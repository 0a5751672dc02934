import { seconds } from './clock.ts'
import type { Observation } from './observation.ts'
import type { Bounds } from './verdict.ts'
import { acknowledged, type WriteRecord } from './workload.ts'

export interface Situation {
  nowMs: number
  /** When the fault began. */
  faultMs: number
  writes: readonly WriteRecord[]
  probe: readonly WriteRecord[] | undefined
  /** Machines that the drill did not touch. */
  bystanders: readonly string[]
  observation: Observation
}

/** Why a fault has to end now, because the cluster is worse off than planned. Pure. */
export function whyToStop(now: Situation, bounds: Bounds, longestOutageMs: number): string | undefined {
  const outage = (records: readonly WriteRecord[], limitMs = 0): string | undefined => {
    const forMs = now.nowMs - Math.max(now.faultMs, records.findLast(acknowledged)?.endedMs ?? 0)
    return forMs > Math.max(longestOutageMs, limitMs) ? seconds(forMs) : undefined
  }
  const running = now.observation.inventory.machines.filter(({ state }) => state === 'running')
  const gone = now.bystanders.find((id) => !running.some((machine) => machine.id === id))
  if (gone) return `${gone} went down too`
  const ofApi = outage(now.writes, bounds.longestGapMs)
  if (ofApi) return `no write succeeded for ${ofApi}`
  const ofProbe = now.probe && outage(now.probe, bounds.probeGapMs)
  return ofProbe ? `the probe failed for ${ofProbe}` : undefined
}
