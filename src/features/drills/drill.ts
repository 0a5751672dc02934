import type { Cloud } from '../../clouds/cloud.ts'
import type { Machine } from '../../core/inventory.ts'
import type { KubeconfigSource } from './api-client.ts'
import type { ApplicationReport } from './application.ts'
import type { Drill } from './catalog.ts'
import type { Losses, Random } from './choose-victim.ts'
import type { Consistency, ConsistencyOptions } from './consistency/consistency.ts'
import type { HostHealing } from './hosts-healing.ts'
import type { Injector } from './injector.ts'
import type { LoadSnapshot } from './load-generator.ts'
import type { Observation, Observer } from './observation.ts'
import type { measureCapacity, Pace } from './pace.ts'
import type { ProbeReport } from './probe.ts'
import type { Bounds, Judgement, Verdict } from './verdict.ts'

export interface DrillRequest {
  drill: Drill | 'random'
  /** A machine, a zone, `leader` or `follower`. Default: the drill's own target. */
  on?: string
  /** How long the fault lasts, or how long `random` starts new ones. */
  forMs?: number
  random?: Random
  /** Wait briefly for full recovery first, for example after another drill. */
  waitsForStrength?: boolean
}

/** What every drill needs. */
export interface DrillContext {
  cloud: Cloud
  cluster: string
  kubeconfig: KubeconfigSource
  /** The address of a machine that the clients depend on. It is never targeted. Default: the kubeconfig's server. */
  spared?: string
  observer: Observer
  injector: Injector
  /** The internal addresses of each Node. An existing host may have a separate address for SSH. */
  nodeAddresses?: () => Promise<Record<string, string[]>>
  /** Describes the data that a kill would delete on each of these machines. */
  lossesOn?: (machines: readonly Machine[]) => Promise<Losses>
  /** Waits for a new report on the cluster's storage, and says why it could not take a fault. */
  whyStorageIsDegraded?: () => Promise<string | undefined>
  /** Set only on existing hosts with healing enabled. */
  healing?: HostHealing
  /** Default: the function in pace.ts. */
  measureCapacity?: typeof measureCapacity
  /** The load generator's namespace. Default: a new name. */
  namespace?: string
  /** Records which machines may have an active fault. Called before the fault is injected. */
  remember?: (machines: string[]) => Promise<void>
  /** Adds clients that read, update and watch. */
  consistency?: ConsistencyOptions
  /** The user's own URL, which is measured too. */
  probe?: URL
  /** Inject the fault even if the cluster is not fully healthy. */
  force?: boolean
  /** `--delete-data`. */
  deletesData?: boolean | undefined
  /** The URL of an application in the cluster. Its clients are measured too. */
  application?: string
  /** Overrides the drill's limits. */
  bounds?: Bounds
  timing?: Partial<DrillTiming>
  /** Called with each observation, for a live view. Must not throw. */
  watch?: (moment: DrillMoment) => void
  /** Ends the drill early. The fault is undone, the load generator stops and its namespace is deleted. */
  signal?: AbortSignal
}

export interface DrillTiming {
  /** Timeout for every kubelet of a new cluster to have a Lease. */
  leasesTimeoutMs: number
  /** Maximum creates per second. The rate is lower if the cluster is slow before the fault. */
  ratePerSecond: number
  /** Writes that must succeed in a row before the fault, at the full rate. */
  steadyWrites: number
  steadyTimeoutMs: number
  observeEveryMs: number
  /** After a process was killed, the cluster may look healthy for this long. */
  noticeMs: number
  /** A fault ends early after this long without a successful request, unless the gap limit is higher. */
  longestOutageMs: number
  fullStrengthTimeoutMs: number
  /** Requests for the user's URL that must succeed in a row once the cluster has healed. */
  steadyProbes: number
  /** How long the load continues after full recovery, to detect failures caused by the machine rejoining. */
  afterwardsMs: number
  /**
   * The load continues at least this long after a machine was killed, so that failure rates can be compared however
   * fast the recovery was.
   */
  atLeastMs: number
}

const drillTiming: DrillTiming = {
  leasesTimeoutMs: 15_000,
  ratePerSecond: 20,
  steadyWrites: 40,
  steadyTimeoutMs: 30_000,
  observeEveryMs: 400,
  noticeMs: 2000,
  longestOutageMs: 15_000,
  fullStrengthTimeoutMs: 120_000,
  steadyProbes: 15,
  afterwardsMs: 3000,
  atLeastMs: 25_000,
}

export const timingOf = (context: Pick<DrillContext, 'timing'>): DrillTiming => ({
  ...drillTiming,
  ...context.timing,
})

type DrillPhase = 'warming up' | 'fault active' | 'healing' | 'recovered' | 'reading back' | 'done'

export interface DrillMoment {
  phase: DrillPhase
  observation: Observation
  load: LoadSnapshot
  /** `kills`: the machine was powered off. */
  fault?: { machine: string; atMs: number; title: string; kills: boolean }
  /** What is missing for full recovery. */
  missing: string[]
  /** Known after all writes were read back. */
  lost?: number
  /** The same for the application's clients, if there are any. */
  application?: { load: LoadSnapshot; lost: number | undefined }
}

export interface FaultReport {
  drill: string
  title: string
  machines: string[]
  /** RFC 3339. */
  at: string
  /** 0 for a kill. */
  lastedMs: number
  /** Time from the fault until the cluster first reacted; undefined if it did not. See `firstReaction`. */
  detectedMs?: number
  /** Time from the fault's end until full recovery; undefined if it was not reached in time. */
  fullStrengthMs?: number
  /** When each condition of full recovery was met and stayed met, in milliseconds after the fault's end. */
  milestones: { name: string; afterMs: number }[]
  /** What was still missing at the timeout. */
  missing?: string[]
  /** Why the drill ended the fault early. */
  stoppedEarly?: string
  /** The user's URL did not recover. */
  isProbeDown?: boolean
}

export interface DrillReport extends Pick<FaultReport, 'fullStrengthMs' | 'milestones' | 'missing'> {
  drill: string
  cluster: string
  /** The target of the first fault, its seat and its zone. */
  machine: string
  seat?: string
  zone: string
  /** The etcd `main` leader just before the fault. */
  leaderBefore: string
  /** RFC 3339. */
  faultAt: string
  /** Host CPU utilization during the recovery, from 0 to 1. */
  cpuBusy: number
  /** The top-level `fullStrengthMs`, `milestones` and `missing` come from the fault that was slowest to heal. */
  faults: FaultReport[]
  pace: Pace
  verdict: Verdict
  consistency?: Consistency
  application?: ApplicationReport
  probe?: ProbeReport
  bounds: Bounds
  judgement: Judgement
  /** Reproduces the drill's random choices. */
  seed?: number
  /** The report files, which include the timeline. */
  files?: { html: string; json: string }
}
