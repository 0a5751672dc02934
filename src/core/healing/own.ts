import { advanceClock, type Clock } from '../repair/clocks.ts'
import type { Pool } from './pool.ts'

/** What a master or spare knows about itself. */
export interface OwnState {
  name: string
  /** kubelet has at least one manifest of the control plane. */
  hasManifests: boolean
  /** It keeps a complete set of manifests where kubelet does not run them. */
  hasSpareManifests: boolean
  /** Its own etcd answers with a quorum, whatever cluster that belongs to. */
  serves: boolean
  /** Why it cannot take a new member. */
  unfit?: string | undefined
  /** What an operator is doing there. */
  pause?: string | undefined
}

export type OwnStep = 'stand-by' | 'join-etcd' | 'start-control-plane'

/** The member list is the only order that a host follows: a learner with its address makes it a master, and no member a spare. */
export function decideOwn(own: OwnState, { hosts, doubt }: Pool): OwnStep | undefined {
  const host = hosts.find(({ name }) => name === own.name)
  if (!host || doubt || own.pause) return undefined
  // A removed member never serves, so one that does belongs to another cluster than this list.
  if (!host.member) return own.hasManifests && !own.serves ? 'stand-by' : undefined
  if (!own.hasSpareManifests) return undefined
  if (host.member.state === 'unstarted') return own.hasManifests || own.unfit ? undefined : 'join-etcd'
  return host.member.state === 'voter' && own.serves ? 'start-control-plane' : undefined
}

/** How long kubelet or one of its static pods has been broken, and how often kubelet was restarted for it. */
export interface Restarts {
  clock?: Clock | undefined
  count: number
}

const mostRestarts = 3
/** A host that stays healthy for this long starts afresh. */
const provenMs = 10 * 60_000

/**
 * Whether to restart kubelet, which also ends its back-off for crashed containers. The first restart comes after half of
 * `afterMs`, so that it can still prevent a swap. Each further one waits twice as long.
 */
export function decideRestart(
  { clock: before, count }: Restarts,
  { isBroken, isPaused }: Record<'isBroken' | 'isPaused', boolean>,
  { elapsedMs, afterMs }: Record<'elapsedMs' | 'afterMs', number>,
): { restarts: Restarts; isDue: boolean } {
  const clock = advanceClock(isPaused ? undefined : before, isBroken, String(count), elapsedMs)
  const isDue = isBroken && count < mostRestarts && clock.countedMs >= (afterMs / 2) * 2 ** count
  return { restarts: { clock, count: clock.healthyMs >= provenMs ? 0 : count + Number(isDue) }, isDue }
}
