import { advanceClock, type Clock, type Clocks, longestPauseMs } from '../repair/clocks.ts'
import {
  currentReport,
  downIn,
  foreignChangeIn,
  isVoter,
  linkBetween,
  needsSuccessor,
  type Pool,
  type PoolHost,
  servingIn,
  whyHeld,
  whyPaused,
} from './pool.ts'
import { whyUnready } from './successor.ts'

/** How long the leader's agent has seen each condition. A new leader starts at zero. */
export interface PoolWatch {
  /** For each host: how long a voter has not served, a learner has not voted, or a spare has not been ready. */
  clocks: Clocks
  /** For each voter that is down: how long since it last served. Its clock also counts earlier outages. */
  outagesMs: ReadonlyMap<string, number>
  /** How long the member list has stayed as someone else left it. */
  foreignChange: Clock
  /** How long another voter has had better links than the leader. */
  betterLeader: Clock
}

/** A member that restarts and an agent that is updated are back within this time. */
export const noticeMs = 15_000
/** An operator may have just started the member when a pause ends. */
const graceMs = 60_000

const noClock: Clock = { brokenMs: 0, countedMs: 0, healthyMs: 0, stage: '' }

export const clockOf = ({ clocks }: PoolWatch, { name }: PoolHost): Clock => clocks.get(name) ?? noClock

/**
 * A voter that connects to every host that the leader connects to, and to more. A member that only the leader cannot
 * reach serves nothing, and looks dead to everyone. Each transfer adds links, so leadership never goes in a circle.
 */
export function betterLeaderIn(pool: Pool, self: string): PoolHost | undefined {
  const leader = pool.hosts.find(({ name }) => name === self)
  if (!leader || !currentReport(leader)?.links || !needsSuccessor(pool)) return undefined
  const reachedBy = (from: PoolHost): PoolHost[] =>
    pool.hosts.filter((to) => to === from || linkBetween(from, to) === 'open')
  const own = reachedBy(leader)
  return servingIn(pool).find((voter) => {
    const theirs = reachedBy(voter)
    return theirs.length > own.length && own.every((host) => theirs.includes(host))
  })
}

interface Tick {
  self: string
  elapsedMs: number
  afterMs: number
  /** The leader's host has just started, so the others may be starting too. */
  isBooting: boolean
}

/** The watch after another observation. A pause stops the waits. They do not begin again, or frequent commands would prevent every swap. */
export function advancePool(
  before: PoolWatch | undefined,
  pool: Pool,
  { self, elapsedMs, afterMs, isBooting }: Tick,
): PoolWatch {
  const known = elapsedMs > longestPauseMs ? undefined : before
  const isPaused = whyPaused(pool) !== undefined
  const isHeld = isPaused || isBooting || whyHeld(pool) !== undefined
  const advance = (host: PoolHost): Clock => {
    const { name, member } = host
    const [last, votes] = [known?.clocks.get(name), isVoter(host)]
    const isBroken = member ? !votes || !member.serves : whyUnready(pool, host) !== undefined
    const clock = advanceClock(last, isBroken, `${member?.id} ${votes}`, elapsedMs)
    if (!(votes ? isHeld : isPaused)) return clock
    const mostMs = votes ? Math.max(0, afterMs - graceMs) : Number.POSITIVE_INFINITY
    return { ...clock, countedMs: Math.min(clock.countedMs, last?.countedMs ?? 0, mostMs) }
  }
  const isChanged = !isPaused && !pool.rival && foreignChangeIn(pool) !== undefined
  const members = isChanged ? pool.hosts.map(({ member }) => member?.id).join() : ''
  const better = betterLeaderIn(pool, self)?.name ?? ''
  return {
    clocks: new Map(pool.hosts.map((host) => [host.name, advance(host)])),
    outagesMs: new Map(
      downIn(pool).map(({ name }) => [name, (known?.outagesMs.get(name) ?? -elapsedMs) + elapsedMs]),
    ),
    foreignChange: advanceClock(known?.foreignChange, isChanged, members, elapsedMs),
    betterLeader: advanceClock(known?.betterLeader, better !== '', better, elapsedMs),
  }
}
