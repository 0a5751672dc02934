import { majority } from '../../../../src/core/quorum/majority.ts'
import { EtcdError } from '../../../../src/kube/etcd/errors.ts'
import {
  dials,
  type Entry,
  type Host,
  isLinked,
  type Member,
  newId,
  runs,
  votersOf,
  type World,
} from './world.ts'

/*
 * A coarse etcd. Each member has its own log, term and member list, and elections have pre-vote and check-quorum. The
 * checks on changes of members follow `mayAddMember` and `mayRemoveMember` in etcd's server/etcdserver/server.go.
 */

/** The time that a snapshot takes to reach a new member. */
const learnsInMs = 10_000
/** The time that kubelet takes to start an administrator's pod on a spare. */
const podStartsInMs = 10_000

export const ownMember = ({ data }: Host): Member | undefined =>
  data?.entry?.members.find(({ id }) => id === data.id)

/** It answers a linearizable read. */
export const serves = (host: Host): boolean =>
  host.isUp && !!host.leader && ownMember(host)?.isLearner === false

/** The members in this host's list that run and exchange messages with it, itself included. */
function peersOf(world: World, host: Host): Host[] {
  const { cluster, entry } = host.data
  return world.pool.filter(
    (peer) =>
      peer.isUp &&
      peer.data.cluster === cluster &&
      entry.members.some(({ id }) => id === peer.data.id) &&
      isLinked(world, host, peer),
  )
}

const countVoters = (entry: Entry, hosts: readonly Host[]): number =>
  votersOf(entry).filter(({ id }) => hosts.some(({ data }) => data.id === id)).length

function startMembers(world: World): void {
  for (const host of world.pool) {
    const hasManifest = host.manifests === 'all' || host.manifests === 'etcd' || host.work === 'restored'
    const isPodPending =
      host.work === 'restored' && host.manifests === 'etcd' && world.nowMs - host.workSinceMs < podStartsInMs
    const starts =
      hasManifest &&
      !isPodPending &&
      runs(world, host) &&
      host.isMounted &&
      !host.isReadOnly &&
      !host.isHanging &&
      !host.isListening
    if (starts && !host.data && !host.cannotJoin) host.data = join(world, host)
    host.isUp = starts && !!host.data
    host.panics = false
    host.leader = undefined
  }
  // A member ends once a peer tells it that it was removed.
  const isRemoved = (host: Host): boolean =>
    world.pool.some(
      (peer) =>
        peer.isUp &&
        peer.data.cluster === host.data.cluster &&
        peer.data.entry?.removed.includes(host.data.id) &&
        dials(world, host, peer, 2380),
    )
  for (const host of world.pool.filter((one) => one.isUp && isRemoved(one))) host.isUp = false
  for (const host of world.pool.filter((one) => one.isUp && getsHeartbeatsOfOriginal(world, one)))
    Object.assign(host, { isUp: false, panics: true })
  for (const host of world.pool.filter(({ isUp }) => !isUp)) {
    host.match = undefined
    host.isReady &&= host.isFrozen || host.isHanging
  }
}

/** A snapshot with the IDs of a member gets that member's heartbeats, which name an index beyond its log. */
const getsHeartbeatsOfOriginal = (world: World, host: Host): boolean =>
  host.work === 'restored' &&
  world.pool.some(
    (leader) =>
      leader.isUp &&
      leader.data.cluster !== host.data.cluster &&
      leader.match?.has(host.data.id) &&
      leader.data.entry.members.some(({ id }) => id === host.data.id) &&
      dials(world, leader, host, 2380),
  )

/** An empty member asks its peers for the ID that belongs to its address. */
function join(world: World, host: Host): Host['data'] {
  for (const peer of world.pool.filter((one) => one.isUp && one.data && dials(world, host, one, 2380))) {
    const member = peer.data.entry?.members.find((one) => one.host === host.name && !one.isStarted)
    if (member) return { cluster: peer.data.cluster, id: member.id, term: 0, learnedMs: 0 }
  }
  return undefined
}

/** One heartbeat of a leader, which steps down without a quorum. */
function heartbeat(world: World, leader: Host, elapsedMs: number): void {
  const { data, match } = leader
  // A heartbeat names an index that the log of a reverted VM does not have.
  for (const peer of peersOf(world, leader))
    if ((match.get(peer.data.id) ?? 0) > (peer.data.entry?.index ?? 0))
      Object.assign(peer, { isUp: false, panics: true })
  const peers = peersOf(world, leader)
  const term = Math.max(...peers.map((peer) => peer.data.term))
  const withLog = peers.filter((peer) => peer.data.entry)
  if (term > data.term || countVoters(data.entry, withLog) < majority(votersOf(data.entry).length)) {
    data.term = Math.max(term, data.term)
    leader.match = undefined
    return
  }
  // Only the leader's own connection carries a snapshot.
  const empty = peers.filter((peer) => !peer.data.entry && dials(world, leader, peer, 2380))
  for (const peer of empty) peer.data.learnedMs += elapsedMs
  const started = empty.filter((peer) => peer.data.learnedMs >= learnsInMs)
  leader.followers = [...withLog, ...started]
  const hasStarted = ({ id }: Member): boolean => started.some((peer) => peer.data.id === id)
  const { members } = data.entry
  commit(
    world,
    leader,
    started.length
      ? { members: members.map((one) => (hasStarted(one) ? { ...one, isStarted: true } : one)) }
      : {},
  )
}

function commit(world: World, leader: Host, change: Partial<Entry>): void {
  const { entry: parent, term, cluster } = leader.data
  const {
    members = parent.members,
    removed = parent.removed,
    keys = parent.keys,
    revision = parent.revision,
  } = change
  const entry = { parent, index: parent.index + 1, term, members, removed, keys, revision }
  for (const follower of leader.followers) {
    follower.data.entry = entry
    follower.data.term = term
    follower.leader = leader
    follower.isReady = true
    if (follower !== leader) follower.match = undefined
    leader.match.set(follower.data.id, entry.index)
  }
  if (cluster !== world.cluster) return
  let ancestor = parent
  while (ancestor && ancestor.index > world.acknowledged.index) ancestor = ancestor.parent
  if (ancestor !== world.acknowledged) world.harm.add('loses an acknowledged write')
  world.acknowledged = entry
  world.leader = leader
}

function elect(world: World, candidate: Host): void {
  const { entry } = candidate.data
  const isBehind = ({ data }: Host): boolean =>
    !data.entry || (entry.term - data.entry.term || entry.index - data.entry.index) >= 0
  // A member that hears a leader grants no pre-vote.
  const grants = peersOf(world, candidate).filter((peer) => !peer.leader && isBehind(peer))
  if (countVoters(entry, grants) < majority(votersOf(entry).length)) return
  candidate.data.term = Math.max(...grants.map(({ data }) => data.term)) + 1
  candidate.match = new Map()
  heartbeat(world, candidate, 0)
}

/** Lets every cluster find its leader, and commit one write. */
export function runRaft(world: World, elapsedMs = 0): void {
  world.leader = undefined
  startMembers(world)
  for (const host of world.pool) if (host.isUp && host.match) heartbeat(world, host, elapsedMs)
  for (const host of world.pool)
    if (host.isUp && !host.leader && ownMember(host)?.isLearner === false) elect(world, host)
}

/** Each of these requests goes to the member on `via`. They return why etcd refuses, if it does. */
type Refusal = string | undefined

export function put(world: World, via: Host, key: string, value: string): void {
  const { keys, revision } = via.data.entry
  const item = { key, value, modRevision: revision + 1 }
  commit(world, via.leader, { keys: new Map(keys).set(key, item), revision: revision + 1 })
}

function changeMembers(world: World, via: Host, change: Partial<Entry>): Refusal {
  commit(world, via.leader, change)
  runRaft(world)
  return undefined
}

export function addMember(world: World, via: Host, host: string, isLearner: boolean): Refusal {
  const { entry } = via.data
  const voters = votersOf(entry)
  const started = voters.filter(({ isStarted }) => isStarted).length
  if (!isLearner && voters.length > 1 && started < majority(voters.length + 1))
    return 'not enough started members'
  const needed = world.layout.isOldEtcd || voters.length === 1 ? voters.length : majority(voters.length + 1)
  if (countVoters(entry, peersOf(world, via)) < needed) return 'unhealthy cluster'
  if (entry.members.some((one) => one.host === host)) return 'Peer URLs already exists'
  if (isLearner && entry.members.length > voters.length) return 'too many learner members in cluster'
  const member = { id: newId(world), host, isLearner, isStarted: false, addedMs: world.nowMs }
  return changeMembers(world, via, { members: [...entry.members, member] })
}

export function promoteMember(world: World, via: Host, id: string): Refusal {
  const { members } = via.data.entry
  const member = members.find((one) => one.id === id)
  if (!member?.isLearner || !member.isStarted)
    return 'can only promote a learner member which is in sync with leader'
  return changeMembers(world, via, {
    members: members.map((one) => (one === member ? { ...one, isLearner: false } : one)),
  })
}

export function whyNotRemove(world: World, via: Host, id: string | undefined): Refusal {
  const { entry } = via.data
  const member = entry.members.find((one) => one.id === id)
  if (!member) return 'member not found'
  const rest = votersOf(entry).filter((one) => one !== member)
  const peers = peersOf(world, via)
  if (!member.isLearner && rest.filter(({ isStarted }) => isStarted).length < majority(rest.length))
    return 'not enough started members'
  if (
    !member.isLearner &&
    peers.some(({ data }) => data.id === id) &&
    countVoters(entry, peers) - 1 < majority(rest.length)
  )
    return 'unhealthy cluster'
  return undefined
}

export function removeMember(world: World, via: Host, id: string | undefined): Refusal {
  const { members, removed } = via.data.entry
  return (
    whyNotRemove(world, via, id) ??
    changeMembers(world, via, { members: members.filter((one) => one.id !== id), removed: [...removed, id] })
  )
}

export function moveLeader(world: World, to: Host | undefined): Refusal {
  if (!to || !serves(to)) return 'request timed out, leader transfer took too long'
  if (to.leader === to) return undefined
  to.leader.match = undefined
  to.data.term += 1
  to.match = new Map()
  runRaft(world)
  return undefined
}

/** A full etcd rejects every write of a key. */
export function refuseIfFull(world: World): void {
  if (world.isFull) throw new EtcdError('no-space', 8, 'etcd', 'database space exceeded')
}
