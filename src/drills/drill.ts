import type { Cloud } from '../clouds/cloud.ts'
import type { Report } from '../common/events.ts'
import type { KubeconfigSource } from './api-client.ts'
import type { ApplicationReport } from './application.ts'
import type { Observation, Observer } from './observation.ts'
import type { Bounds, Judgement, Verdict } from './verdict.ts'
import type { WorkloadSnapshot } from './workload.ts'

/** What every drill needs. */
export interface DrillContext {
  cloud: Cloud
  cluster: string
  kubeconfig: KubeconfigSource
  /** The kubeconfig context to use instead of the current one. */
  kubeconfigContext?: string
  observer: Observer
  /** Inject the fault even if the cluster is not at full strength. */
  force?: boolean
  /** The URL of an application in the cluster. Its clients are measured too. */
  application?: string | undefined
  bounds?: Bounds
  timing?: Partial<DrillTiming>
  /** Called with each observation, for a live view. Must not throw. */
  watch?: (moment: DrillMoment) => void
  /** Ends the drill early. The workload stops and its namespace is deleted. */
  signal?: AbortSignal
}

export interface DrillTiming {
  /** How long to wait until each kubelet of a new cluster has a Lease. */
  leasesTimeoutMs: number
  ratePerSecond: number
  /** Writes that must succeed in a row before the fault. */
  steadyWrites: number
  steadyTimeoutMs: number
  observeEveryMs: number
  fullStrengthTimeoutMs: number
  /** How long the workload continues after full strength, to detect failures caused by the machine's return. */
  afterwardsMs: number
  /**
   * The workload runs at least this long after the fault, so that failure rates can be compared however fast the
   * recovery was.
   */
  atLeastMs: number
}

const drillTiming: DrillTiming = {
  leasesTimeoutMs: 15_000,
  ratePerSecond: 20,
  steadyWrites: 40,
  steadyTimeoutMs: 30_000,
  observeEveryMs: 400,
  fullStrengthTimeoutMs: 120_000,
  afterwardsMs: 3000,
  atLeastMs: 25_000,
}

export const timingOf = (context: Pick<DrillContext, 'timing'>): DrillTiming => ({
  ...drillTiming,
  ...context.timing,
})

export type DrillPhase = 'warming up' | 'healing' | 'whole again' | 'reading back' | 'done'

export interface DrillMoment {
  phase: DrillPhase
  observation: Observation
  workload: WorkloadSnapshot
  fault?: { machine: string; atMs: number; title: string }
  /** What is missing for full strength. */
  missing: string[]
  /** Known after all writes were read back. */
  lost?: number
  /** The same for the application's clients, if there are any. */
  application?: { workload: WorkloadSnapshot; lost: number | undefined }
}

export interface DrillReport {
  drill: string
  cluster: string
  /** The machine that the fault hit, its seat and its zone. */
  machine: string
  seat?: string
  zone: string
  /** The leader of etcd `main` just before the fault. */
  leaderBefore: string
  /** RFC 3339. */
  faultAt: string
  /** Time from the fault until full strength; undefined if it was not reached in time. */
  fullStrengthMs?: number
  /** When each condition of full strength was met and stayed met, in milliseconds after the fault. */
  milestones: { name: string; afterMs: number }[]
  /** Share of time, from 0 to 1, that the host's processors were busy during the recovery. */
  cpuBusy: number
  /** What was still missing when the time was over. */
  missing?: string[]
  verdict: Verdict
  application?: ApplicationReport
  bounds: Bounds
  judgement: Judgement
}

export interface Drill<Options> {
  readonly name: string
  readonly summary: string
  run(context: DrillContext, options: Options, report: Report): Promise<DrillReport>
}
