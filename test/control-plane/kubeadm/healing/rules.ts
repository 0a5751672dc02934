import type { OwnStep } from '../../../../src/core/healing/own.ts'
import { serves } from './raft.ts'
import { type Host, hostNamed, isFullyLinked, memberOn, runs, votersOf, votes, type World } from './world.ts'

/* What no single step of an agent may do. These rules see the whole world, which no agent does. */

/** An agent learns of a fault only some seconds after it has begun. */
const noticeMs = 45_000

interface Past {
  /** When each host last could have become a master, and last could not have served under any leader. */
  soundMs: Map<Host, number>
  unusableMs: Map<Host, number>
  /** When each last had the cluster's keys. */
  currentKeysMs: Map<Host, number>
  /** Healing has tried to remove a member, or a recovery has left places empty. */
  hasVacated: boolean
}

const pasts = new WeakMap<World, Past>()

export function pastOf(world: World): Past {
  if (!pasts.has(world))
    pasts.set(world, {
      soundMs: new Map(),
      unusableMs: new Map(),
      currentKeysMs: new Map(),
      hasVacated: false,
    })
  return pasts.get(world)
}

const servingIn = (world: World): Host[] =>
  world.pool.filter((host) => serves(host) && host.data.cluster === world.cluster)

/** Call it after each round. */
export function watchHosts(world: World): void {
  const { soundMs, unusableMs, currentKeysMs } = pastOf(world)
  const serving = servingIn(world)
  for (const host of world.pool) {
    const isPrepared = host.manifests === 'none' && host.hasSpareManifests && !host.lacks && !host.work
    const works = runs(world, host) && host.isMounted && !host.isReadOnly
    if (isPrepared && works && serving.every((voter) => isFullyLinked(world, host, voter)))
      soundMs.set(host, world.nowMs)
    if (host.keys === world.keys) currentKeysMs.set(host, world.nowMs)
    const couldLead = (voter: Host): boolean =>
      voter !== host &&
      voter.agent &&
      !voter.agent.isStalled &&
      world.pool.every((other) => isFullyLinked(world, voter, other))
    if (!host.isUp || !serving.some(couldLead)) unusableMs.set(host, world.nowMs)
  }
}

const breaks = (world: World, rule: string, is: unknown): void => void (is && world.harm.add(rule))

/** @param isLate the agent has stalled since it decided, so only etcd's own checks protect the cluster */
export function checkRemoval(world: World, via: Host, id: string, isLate: boolean): void {
  const { soundMs, unusableMs } = Object.assign(pastOf(world), { hasVacated: true })
  const member = votersOf(world.acknowledged).find((one) => one.id === id)
  if (!member || isLate || via.data.cluster !== world.cluster) return
  const host = hostNamed(world, member.host)
  const isRecent = (atMs = Number.NEGATIVE_INFINITY): boolean => world.nowMs - atMs <= noticeMs
  breaks(world, "interferes with an administrator's work", !member.isStarted && isRecent(member.addedMs))
  const isUseless = !host.data || host.panics || servingIn(world).length >= world.layout.masters.length
  breaks(
    world,
    'removes a master without a tested successor',
    !isUseless && !world.pool.some((one) => isRecent(soundMs.get(one))),
  )
  breaks(world, 'removes a healthy master', !isRecent(unusableMs.get(host)))
  breaks(
    world,
    "interferes with an administrator's work",
    world.pool.some(
      (one) =>
        one.work === 'restored' &&
        one.isUp &&
        isFullyLinked(world, via, one) &&
        world.nowMs - one.workSinceMs > noticeMs,
    ),
  )
}

const isOut = (world: World, { work, workSinceMs }: Host): boolean =>
  (work === 'removed' || work === 'reset') &&
  world.nowMs - workSinceMs < 50 * 60_000 &&
  !pastOf(world).hasVacated

export function checkAddition(world: World, via: Host): void {
  const { cluster } = via.data
  breaks(
    world,
    'grows a cluster that was restored on the side',
    cluster.origin === 'hand' && cluster !== world.cluster && via.work === 'restored',
  )
  breaks(
    world,
    'fills a place that an administrator has emptied',
    world.pool.some((host) => isOut(world, host)),
  )
}

export function checkPromotion(world: World, host: Host): void {
  const isOld =
    host.keys !== world.keys && !world.pool.some((other) => votes(world, other) && other.keys === host.keys)
  const { currentKeysMs } = pastOf(world)
  breaks(world, 'promotes a host with old keys', isOld && world.nowMs - currentKeysMs.get(host) > 15_000)
}

export function checkOwnStep(world: World, host: Host, step: OwnStep): void {
  if (step === 'start-control-plane') return
  const isVoter = votes(world, host) && host.data?.id === memberOn(world, host).id
  breaks(world, "sets a voter's data aside", isVoter)
  breaks(
    world,
    "interferes with an administrator's work",
    (host.work === 'restored' && host.isUp) || isOut(world, host),
  )
  breaks(
    world,
    "interferes with an administrator's work",
    host.work === 'restored' && host.kept.manifests === 'none',
  )
  breaks(world, 'deletes manifests', host.manifests === 'no-etcd')
}

export function checkRelease(world: World, host: Host): void {
  breaks(
    world,
    'releases a host that has not been off',
    !host.isOff && !host.isDead && host.bootedMs <= host.node.heardMs,
  )
}

export function checkSwitchOff(world: World, host: Host): void {
  const others = world.hosts.filter((other) => other.isWorker && other !== host)
  const hasRoom = others.some(({ node }) => node.unheardMs <= noticeMs)
  breaks(
    world,
    'switches off a worker whose pods have nowhere to go',
    host.isWorker && runs(world, host) && !hasRoom,
  )
}
