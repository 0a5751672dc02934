import { whyNotAdd } from './adding.ts'
import type { Disk, MemberObservation, MemberStep, ViewedMember } from './observation.ts'
import type { Genesis, Stamp } from './records.ts'
import { othersHaveQuorum, whenStuck } from './stuck.ts'

export type { ClusterView, Disk, MemberObservation, MemberStep, ViewedMember } from './observation.ts'

/** Decides what an etcd member does next. The first matching rule wins; docs/etcd.md has the table. */
export function decideMember(observed: MemberObservation): MemberStep {
  const step = decide(ofThisCluster(observed))
  if (observed.leaving && !['idle', 'wait', 'refuse', 'stop', 'start'].includes(step.do)) {
    return { do: 'wait', reason: `an operator is removing this master: it does not ${step.do}` }
  }
  const noRoom = observed.disk.kind === 'stamped' && observed.disk.noRoom
  if (step.do !== 'set-aside' || !noRoom) return step
  return { do: 'wait', reason: `${step.reason}; it is not set aside while ${noRoom}` }
}

function decide(seen: MemberObservation): MemberStep {
  const { disk, genesis } = seen
  if (disk.kind === 'not-proven') return { do: 'wait', reason: disk.reason }
  if (genesis === 'unknown') {
    return { do: 'wait', reason: 'the state store does not answer and this machine has never seen it' }
  }
  if (genesis === 'none') return withoutGenesis(seen)
  if (disk.kind === 'stamped') {
    const wrong = refusal(seen, disk, genesis)
    if (wrong) return { do: 'refuse', reason: wrong }
    if (storeWasRolledBack(seen, disk.stamp, genesis)) return runAnyway(seen, disk)
    if (isOlder(disk.stamp, genesis)) {
      return {
        do: 'set-aside',
        reason:
          `the disk is of generation ${disk.stamp.generation} attempt ${disk.stamp.attempt}, ` +
          `the cluster of ${genesis.generation}/${genesis.attempt}`,
      }
    }
  }
  return genesis.phase === 'forming' ? whileForming(seen, genesis) : onceFormed(seen)
}

/**
 * Members of an earlier attempt or generation may still answer under the seats' names. Their member list only applies
 * to their own cluster, and would make a recovered member look removed.
 */
function ofThisCluster(seen: MemberObservation): MemberObservation {
  const { cluster, ...rest } = seen
  const own = seen.disk.kind === 'stamped' ? seen.disk.stamp.clusterId : seen.clusterId
  const answered = cluster?.clusterId
  return !own || !answered || answered === own ? seen : rest
}

function withoutGenesis(seen: MemberObservation): MemberStep {
  const signs = [...seen.signsOfFormation]
  if (seen.disk.kind === 'stamped') signs.push(`the disk ${seen.disk.volumeId} carries a member`)
  if (seen.record.state !== 'unused') signs.push(`seat ${seen.seat} is recorded as ${seen.record.state}`)
  if (signs.length > 0) {
    return {
      do: 'stop',
      reason:
        `the state store has no genesis of etcd ${seen.etcd}, but it was formed before (${signs.join('; ')}): ` +
        'rebuild the store; etcd is never founded twice',
    }
  }
  // The founders are recorded once, so the cluster is not founded before all its groups are declared.
  if (!seen.declaredSeats.includes(seen.seat)) {
    return { do: 'wait', reason: `no declared instance group has seat ${seen.seat} yet` }
  }
  return {
    do: 'create-genesis',
    founders: [...seen.declaredSeats].sort(),
    reason: 'nothing of this cluster exists yet',
  }
}

type StampedDisk = Extract<Disk, { kind: 'stamped' }>

/** Why this disk must not be used at all; undefined if it may be used. */
function refusal(seen: MemberObservation, disk: StampedDisk, genesis: Genesis): string | undefined {
  const { stamp } = disk
  if (stamp.uuid !== genesis.uuid) return `volume ${disk.volumeId} belongs to another cluster (${stamp.uuid})`
  if (stamp.seat !== seen.seat || stamp.etcd !== seen.etcd) {
    return `volume ${disk.volumeId} belongs to seat ${stamp.seat}, etcd ${stamp.etcd}`
  }
  if (stamp.volumeId !== disk.volumeId) return `volume ${disk.volumeId} is a copy of volume ${stamp.volumeId}`
  // If an agent is killed between writing the record and the stamp, the stamp of a member that never started remains.
  const leftOver = disk.data === 'none' && stamp.memberId !== seen.record.memberId
  const current = seen.record.volumeId === disk.volumeId && !isOlder(stamp, genesis) && !leftOver
  if (current && stamp.epoch < seen.record.epoch) {
    return `volume ${disk.volumeId} is at epoch ${stamp.epoch}, its record at ${seen.record.epoch}: it is an old copy`
  }
  return undefined
}

const isOlder = (stamp: Stamp, genesis: Genesis): boolean =>
  stamp.generation < genesis.generation ||
  (stamp.generation === genesis.generation && stamp.attempt < genesis.attempt)

function storeWasRolledBack(seen: MemberObservation, stamp: Stamp, genesis: Genesis): boolean {
  if (stamp.epoch > seen.claimEpoch || stamp.generation > genesis.generation) return true
  if (stamp.generation < genesis.generation) return false
  // A formed generation has no further attempts, because they would set acknowledged data aside.
  return (
    stamp.attempt > genesis.attempt ||
    (stamp.formed === true && (genesis.phase === 'forming' || stamp.attempt < genesis.attempt))
  )
}

function runAnyway(seen: MemberObservation, disk: StampedDisk): MemberStep {
  const older = 'the state store is older than this disk'
  // With an empty folder, a voter would vote without remembering what it acknowledged.
  if (disk.data === 'none') return { do: 'wait', reason: `${older}, which holds no data: rebuild the store` }
  const reason = `${older}: running, but refusing every change`
  if (seen.running === 'pod') return { do: 'idle', reason }
  return { do: 'start', reason, changesRefused: true }
}

/** Starts of a founder in the first attempt, about ten seconds. */
const maxFailedStarts = 20

function whileForming(seen: MemberObservation, genesis: Genesis): MemberStep {
  const { disk, record, cluster } = seen
  if (!genesis.founders.includes(seen.seat)) {
    return {
      do: 'wait',
      reason: `etcd ${seen.etcd} is still being founded by ${genesis.founders.join(', ')}`,
    }
  }
  if (!seen.storeReachable) return { do: 'wait', reason: 'founding needs the state store' }
  // The stamp on a founder's disk, written before its first start, says whether it may start with `new`. The member
  // list does not, because the others know every founder's name from their own command lines.
  if (cluster?.written && !(disk.kind === 'stamped' && disk.data !== 'none')) {
    return {
      do: 'stop',
      reason:
        `the genesis of etcd ${seen.etcd} says forming, but its members hold acknowledged writes: ` +
        'rebuild the store; etcd is never founded twice',
    }
  }
  if (record.state !== 'unused' && record.state !== 'founding') {
    return {
      do: 'stop',
      reason:
        `the genesis of etcd ${seen.etcd} says forming, but seat ${seen.seat} is recorded as ${record.state}: ` +
        'rebuild the store; etcd is never founded twice',
    }
  }
  // A record of an earlier attempt does not count: its disk was set aside or never stamped.
  const ofEarlier = seen.founderId !== undefined && record.memberId !== seen.founderId
  if (record.state === 'unused' || ofEarlier) {
    return { do: 'record-founding', reason: `this seat is a founder (attempt ${genesis.attempt})` }
  }
  if (disk.kind !== 'stamped') {
    return {
      do: 'new-attempt',
      reason: `seat ${seen.seat} had begun to found etcd ${seen.etcd}, but its disk is empty`,
    }
  }
  if (seen.running === 'no') {
    // Nothing was written yet, so damaged data is no loss. Each attempt waits longer, because it leaves its data on
    // the disk.
    if (seen.foundingStarts < maxFailedStarts * 2 ** (genesis.attempt - 1)) {
      return { do: 'found', reason: 'a founder starts its member' }
    }
    const reason = `the member of seat ${seen.seat} has exited ${seen.foundingStarts} times while founding etcd ${seen.etcd}`
    return { do: 'new-attempt', reason }
  }
  const healthy = cluster?.members.filter((member) => member.healthy) ?? []
  const missing = genesis.founders.filter((seat) => !healthy.some(({ name }) => name === seat))
  const count = `${healthy.length} of ${genesis.founders.length} founders of etcd ${seen.etcd} are healthy`
  // Its own ID among them proves that they belong to this attempt, because IDs depend on the token.
  const ofThisAttempt = healthy.some(({ id }) => id === disk.stamp.memberId)
  if (cluster?.quorum && missing.length === 0 && ofThisAttempt) return { do: 'record-formed', reason: count }
  return {
    do: 'wait',
    reason: missing.length > 0 ? `${count}; waiting for master ${missing.join(', ')}` : count,
  }
}

function onceFormed(seen: MemberObservation): MemberStep {
  const { disk, record, cluster } = seen
  if (disk.kind !== 'stamped' || disk.data === 'none') return withoutMyMember(seen)
  const { memberId } = disk.stamp
  if (memberId !== record.memberId && !(cluster?.quorum && isListed(seen, memberId))) {
    return withAnotherMember(seen, memberId)
  }
  if (disk.data === 'corrupt') {
    const detail = disk.detail ?? 'no detail'
    if (othersHaveQuorum(seen, memberId)) {
      return { do: 'set-aside', reason: `the member's data is corrupt: ${detail}` }
    }
    return { do: 'wait', reason: `the member's data is corrupt (${detail}) and the others have no quorum` }
  }
  return withMyMember(seen, memberId)
}

/** The disk contains this seat's member, which runs with or without a quorum or the store. */
function withMyMember(seen: MemberObservation, id: string): MemberStep {
  const { cluster } = seen
  if (cluster?.quorum && !isListed(seen, id)) {
    return { do: 'set-aside', reason: `member ${id} was removed from etcd ${seen.etcd}` }
  }
  if (seen.running !== 'pod') return { do: 'start', reason: `the disk holds member ${id}` }
  if (!cluster) return { do: 'idle', reason: 'no member answers' }
  const remedy = whenStuck(seen, id)
  if (remedy) return remedy
  if (!seen.storeReachable) return { do: 'idle', reason: 'the state store does not answer: no changes' }
  if (!cluster.quorum) return { do: 'idle', reason: `etcd ${seen.etcd} has no quorum: no changes` }
  const me = cluster.members.find((member) => member.id === id)
  if (me?.isLearner && me.caughtUp) return { do: 'promote', id, reason: 'the learner has caught up' }
  const recorded = seen.record.state === 'voter' && seen.record.memberId === id
  if (me && !me.isLearner && !recorded) return { do: 'record-voter', id, reason: 'the member votes now' }
  const orphan = orphans(seen)[0]
  if (orphan) return { do: 'remove-members', ids: [orphan.id], reason: 'a learner that no seat knows' }
  return { do: 'idle', reason: 'the member runs' }
}

/**
 * The disk contains another member of this seat than the record names. Only the members' own list shows which is
 * right, because two old disks could form a quorum with outdated data.
 */
function withAnotherMember(seen: MemberObservation, memberId: string): MemberStep {
  const what = `the disk holds member ${memberId}, the seat is ${seen.record.memberId ?? 'without one'}`
  if (!seen.storeReachable) return { do: 'wait', reason: `${what}: joining needs the state store` }
  if (!seen.cluster?.quorum) return { do: 'wait', reason: `${what}, and etcd ${seen.etcd} has no quorum` }
  return { do: 'set-aside', reason: what }
}

/** The disk does not contain the member that the record names, so the seat joins again under a new ID. */
function withoutMyMember(seen: MemberObservation): MemberStep {
  const { disk, record, cluster } = seen
  if (!seen.storeReachable) return { do: 'wait', reason: 'joining needs the state store' }
  if (!cluster?.quorum) {
    const why = cluster
      ? `etcd ${seen.etcd} has no quorum`
      : `no other member of etcd ${seen.etcd} answers; should they all be lost`
    return {
      do: 'wait',
      reason: `the disk is empty and ${why}: etcd is never founded twice; only its own data or a backup brings it back`,
    }
  }
  const recorded = cluster.members.find((member) => member.id === record.memberId)
  // Added, recorded and stamped, but never started. A member gets its name when it first starts.
  const stamped = disk.kind === 'stamped' && disk.stamp.memberId === record.memberId
  if (record.state === 'learner' && stamped && recorded?.isLearner && recorded.name === '') {
    return { do: 'start', reason: `learner ${recorded.id} starts for the first time` }
  }
  // The disk was read before the members, and the learner began to write in between.
  if (record.state === 'learner' && stamped && recorded?.isLearner && seen.running === 'pod') {
    return { do: 'wait', reason: `learner ${recorded.id} has started` }
  }
  const mine = cluster.members.filter(
    ({ id, name }) => id === record.memberId || id === seen.founderId || name === seen.seat,
  )
  const alive = mine.find((member) => member.answers)
  if (alive) {
    return { do: 'wait', reason: `the disk is empty, but member ${alive.id} of seat ${seen.seat} answers` }
  }
  if (record.state !== 'lost') return { do: 'mark-lost', reason: 'the disk of this seat is empty' }
  const lost = cluster.members.filter(({ id, answers }) => !answers && seen.lostMemberIds.includes(id))
  const ids = [...new Set([...mine, ...lost, ...orphans(seen)].map(({ id }) => id))].sort()
  if (ids.length === 0)
    return (
      whyNotAdd(cluster, seen.learnerAhead) ?? {
        do: 'add-learner',
        reason: 'the seat joins again under a new id',
      }
    )
  // A leader that removes a member is blocked until its connections to that member have ended.
  return seen.deadConnectionsEnded
    ? { do: 'remove-members', ids, reason: 'their disks are lost' }
    : { do: 'wait', reason: 'the other members must first close their connections to the previous machine' }
}

const isListed = (seen: MemberObservation, id: string): boolean =>
  seen.cluster?.members.some((member) => member.id === id) ?? false

const orphans = (seen: MemberObservation): ViewedMember[] =>
  (seen.cluster?.members ?? []).filter(
    (member) => member.isLearner && !seen.recordedMemberIds.includes(member.id),
  )
