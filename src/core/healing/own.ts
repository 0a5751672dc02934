import { advanceClock, type Clock } from '../repair/clocks.ts'
import { foreignChangeIn, type Pool } from './pool.ts'

/** What a master or spare knows about itself. */
export interface OwnState {
  name: string
  /** kubelet has at least one manifest of the control plane. */
  hasManifests: boolean
  /** It keeps a complete set of manifests where kubelet does not run them. */
  hasSpareManifests: boolean
  /** Those two together make a complete set. Otherwise an administrator has moved a manifest away. */
  hasEveryManifest: boolean
  /** It stood by when it last followed the cluster, and has had no member since. */
  wasSpare: boolean
  /**
   * Its own etcd. One that `serves` has a quorum in the cluster that this host follows. One that is `outdated` has the
   * data of a former member. A `foreign` one is silent, and has another cluster's data.
   */
  etcd: 'silent' | 'answers' | 'serves' | 'outdated' | 'foreign'
  /** Why it cannot take a new member. */
  unfit?: string | undefined
  /** What an operator is doing there. */
  pause?: string | undefined
}

export type OwnStep = 'stand-by' | 'join-etcd' | 'start-control-plane'

/** The member list is the only order that a host follows: a learner with its address makes it a master, and no member a spare. */
export function decideOwn(own: OwnState, pool: Pool): OwnStep | undefined {
  const host = pool.hosts.find(({ name }) => name === own.name)
  if (!host || pool.stranger || own.pause) return undefined
  if (!host.member) return mayStandBy(own, pool) ? 'stand-by' : undefined
  if (!own.hasSpareManifests) return undefined
  if (host.member.state === 'unstarted') return own.hasManifests || own.unfit ? undefined : 'join-etcd'
  return host.member.state === 'voter' && own.etcd === 'serves' ? 'start-control-plane' : undefined
}

/** A removed member ends by itself, so one that still answers contradicts the list. An administrator's work stays as it is. */
function mayStandBy(own: OwnState, pool: Pool): boolean {
  if (!own.hasManifests || !own.hasEveryManifest || own.wasSpare) return false
  return own.etcd === 'outdated' || (own.etcd === 'silent' && !foreignChangeIn(pool))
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
