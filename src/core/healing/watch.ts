import { advanceClock, type Clock, type Clocks, longestPauseMs } from '../repair/clocks.ts'
import { betterLeaderIn } from './better-leader.ts'
import {
  currentReport,
  downIn,
  isVoter,
  manualChangeIn,
  type Pool,
  type PoolHost,
  rivalIn,
  votersIn,
  whyHeld,
  whyPaused,
} from './pool.ts'
import { whyUnready } from './replacement.ts'

/** How long the leader's agent has seen each condition. A new leader starts at zero. */
export interface PoolWatch {
  /** For each host: how long a voter has been unhealthy, a learner unpromoted, or a spare not ready. */
  clocks: Clocks
  /** For each voter that is down: the length of the current outage. `clocks` also counts earlier ones. */
  outagesMs: ReadonlyMap<string, number>
  /** For each of those that an agent still reports healthy: for how long. */
  disputesMs: ReadonlyMap<string, number>
  /** How long the member list has been unchanged since someone else modified it. */
  foreignChange: Clock
  /** How long another voter has had better peer connectivity than the leader. */
  betterLeader: Clock
}

/** Long enough for a member restart or an agent update. */
export const noticeMs = 15_000
/** The time that a member gets after a pause, because the operator may have only just started it. */
const graceMs = 60_000

const noClock: Clock = { brokenMs: 0, countedMs: 0, healthyMs: 0, stage: '', stageMs: 0 }

export const clockOf = ({ clocks }: PoolWatch, { name }: PoolHost): Clock => clocks.get(name) ?? noClock

interface Tick {
  self: string
  elapsedMs: number
  afterMs: number
  /** The leader's host has just booted, so the others may still be booting. */
  isBooting: boolean
}

/**
 * Advances the timers by one observation. A pause freezes them instead of resetting them, because otherwise frequent
 * commands could postpone a failover forever.
 *
 * A voter that an agent reports healthy may not have failed. That time counts at first, because the report may be a dead
 * host's last. It is deducted once the voter responds, or a fresh report says the same. If fresh reports say so for
 * longer than a restart takes, that also clears the time of earlier outages.
 */
export function advancePool(
  before: PoolWatch | undefined,
  pool: Pool,
  { self, elapsedMs, afterMs, isBooting }: Tick,
): PoolWatch {
  const known = elapsedMs > longestPauseMs ? undefined : before
  const isPaused = whyPaused(pool) !== undefined
  const isHeld = isPaused || isBooting || whyHeld(pool) !== undefined
  const lengthen = (lengthsMs: PoolWatch['outagesMs'] | undefined, hosts: PoolHost[]): Map<string, number> =>
    new Map(hosts.map(({ name }) => [name, (lengthsMs?.get(name) ?? -elapsedMs) + elapsedMs]))
  const witnessesOf = ({ name }: PoolHost): PoolHost[] =>
    votersIn(pool).filter((voter) => currentReport(voter)?.reaches.includes(name))
  const disputed = downIn(pool).filter((host) => witnessesOf(host).length > 0)
  const advance = (host: PoolHost): Clock => {
    const { name, member } = host
    const [last, votes] = [known?.clocks.get(name), isVoter(host)]
    const isBroken = member ? !votes || !member.serves : whyUnready(pool, host) !== undefined
    const clock = advanceClock(last, isBroken, `${member?.id} ${votes} ${member?.isAwaited}`, elapsedMs)
    const isWorking = !isBroken || witnessesOf(host).some(({ isFresh }) => isFresh)
    const disprovedMs = isWorking ? known?.disputesMs.get(name) : undefined
    if (disprovedMs !== undefined) {
      const earlierMs = Math.min(clock.countedMs, last?.countedMs ?? 0) - disprovedMs
      return { ...clock, countedMs: isBroken && disprovedMs >= noticeMs ? 0 : Math.max(0, earlierMs) }
    }
    if (!(votes ? isHeld : isPaused)) return clock
    const maxMs = votes ? Math.max(0, afterMs - graceMs) : Number.POSITIVE_INFINITY
    return { ...clock, countedMs: Math.min(clock.countedMs, last?.countedMs ?? 0, maxMs) }
  }
  const isChanged = !isPaused && !rivalIn(pool) && manualChangeIn(pool) !== undefined
  const members = isChanged ? pool.hosts.map(({ member }) => member?.id).join() : ''
  const better = betterLeaderIn(pool, self)?.name ?? ''
  return {
    clocks: new Map(pool.hosts.map((host) => [host.name, advance(host)])),
    outagesMs: lengthen(known?.outagesMs, downIn(pool)),
    disputesMs: lengthen(known?.disputesMs, disputed),
    foreignChange: advanceClock(known?.foreignChange, isChanged, members, elapsedMs),
    betterLeader: advanceClock(known?.betterLeader, better !== '', better, elapsedMs),
  }
}
