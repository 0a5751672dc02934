import { advanceClock, type Clock, type Clocks, longestPauseMs } from '../repair/clocks.ts'

/** What each master and spare writes to etcd about itself. */
export interface HostReport {
  /** It has the manifests of a control plane ready, and runs none of them. */
  isStandingBy: boolean
  /** Why it cannot take a new member, such as a disk that is not mounted. */
  unfit?: string | undefined
  /** Why its member can never start again. */
  lostData?: string | undefined
  /** Of its manifests and the files that they name. Equal on hosts that would run the same control plane. */
  fingerprint?: string | undefined
  /** Of those manifests. */
  kubernetesVersion?: string | undefined
  /** The hosts whose members answer it with a quorum. */
  reaches: string[]
  /** What an operator is doing there. */
  pause?: string | undefined
}

export interface PoolMember {
  id: string
  /** `unstarted` is a learner that has never run. */
  state: 'voter' | 'learner' | 'unstarted'
  /** A voter answers with a quorum; a learner answers at all. */
  serves: boolean
}

/** A master or a spare. */
export interface PoolHost {
  name: string
  member?: PoolMember | undefined
  /** Its last report, however old. */
  report?: HostReport | undefined
  /** That report is seconds old. */
  isReporting: boolean
}

/** What one agent has observed of the masters and spares, through a member that has a quorum. */
export interface Pool {
  hosts: readonly PoolHost[]
  /** Why the member list cannot be trusted, or an operator's change is unfinished. */
  doubt?: string | undefined
  record: HealingRecord
}

/** What the leaders have tried. It contains no times, because clocks differ. */
export interface HealingRecord {
  /** How many learners were added since the masters were last healthy for a while. */
  attempts: number
  /** The host that got the last of them. */
  lastLearner?: string | undefined
  /** The host that lost its data, and is the first choice for the next learner. */
  rejoining?: string | undefined
  /** The masters that were removed since then. */
  removed?: string[] | undefined
}

export const emptyRecord: HealingRecord = { attempts: 0 }

export const isVoter = ({ member }: PoolHost): boolean => member?.state === 'voter'

/** Undefined unless the report is recent. */
export const currentReport = ({ report, isReporting }: PoolHost): HostReport | undefined =>
  isReporting ? report : undefined

/** Why nothing may be healed now. */
export function whyPaused({ hosts, doubt }: Pool): string | undefined {
  if (doubt) return doubt
  for (const host of hosts) {
    const pause = currentReport(host)?.pause
    if (pause) return `${pause} on ${host.name}`
  }
  const voters = hosts.filter(isVoter)
  const versions = new Set(voters.flatMap((host) => currentReport(host)?.kubernetesVersion ?? []))
  if (versions.size > 1) return `the masters have the versions ${[...versions].sort().join(' and ')}`
  // An empty or outdated cluster would look like this.
  return voters.length < 2 ? 'etcd has only one voter' : undefined
}

/** Why a host without a member cannot become a master now. */
export function whyNoSpare({ hosts, record }: Pool, host: PoolHost): string | undefined {
  const report = currentReport(host)
  if (!report) return 'it does not report'
  if (report.unfit) return report.unfit
  if (!report.isStandingBy) return 'it is not prepared'
  const voters = hosts.filter(isVoter)
  const version = voters.map((one) => currentReport(one)?.kubernetesVersion).find(Boolean)
  if (report.kubernetesVersion !== version)
    return `it has Kubernetes ${report.kubernetesVersion}, and the masters have ${version}. Run \`holdfast update cluster\``
  // A former master may have edits of its own, and it is better than a vacancy.
  if (host.name === record.rejoining || record.removed?.includes(host.name)) return undefined
  if (report.fingerprint && voters.some((one) => one.report?.fingerprint === report.fingerprint))
    return undefined
  return "its manifests or files differ from every master's. Run `holdfast update cluster`"
}

/** How long a voter may serve nothing. Each new member that did not last doubles it. */
export const waitMs = ({ attempts }: HealingRecord, afterMs: number): number => afterMs * 2 ** attempts

/** An operator may have just started the member when a pause ends. */
const graceMs = 60_000

/**
 * The leader's clocks after another observation. They count how long a voter has not served, a learner has not voted,
 * and a spare has not been ready.
 * `isHeld` stops the waits. They do not begin again, or frequent commands would prevent every swap.
 */
export function advancePool(
  clocks: Clocks,
  pool: Pool,
  { elapsedMs, afterMs, isHeld }: { elapsedMs: number; afterMs: number; isHeld: boolean },
): Clocks {
  const mostHeldMs = Math.max(0, waitMs(pool.record, afterMs) - graceMs)
  const advance = (host: PoolHost): Clock => {
    const { name, member } = host
    const isBroken = member ? !isVoter(host) || !member.serves : whyNoSpare(pool, host) !== undefined
    const known = elapsedMs > longestPauseMs ? undefined : clocks.get(name)
    const clock = advanceClock(known, isBroken, `${member?.id} ${isVoter(host)}`, elapsedMs)
    const heldMs = Math.min(clock.countedMs, known?.countedMs ?? 0, isVoter(host) ? mostHeldMs : Infinity)
    return isHeld ? { ...clock, countedMs: heldMs } : clock
  }
  return new Map(pool.hosts.map((host) => [host.name, advance(host)]))
}
