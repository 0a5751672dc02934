import { whyNotAdd } from './adding.ts'
import type { Disk, MemberObservation, MemberStep, ViewedMember } from './observation.ts'
import type { Genesis, Stamp } from './records.ts'
import { othersHaveQuorum, whenStuck } from './stuck.ts'

export type { ClusterView, Disk, MemberObservation, MemberStep, ViewedMember } from './observation.ts'

/**
 * Decides what an etcd member does next. The first matching rule wins; docs/contributing/etcd.md explains why.
 *
 * The rules compare three sources: the state store (the genesis and seat records), the stamp on the member's disk, and
 * etcd's member list. The store may have been rolled back, and the disk may be empty or an old copy, so neither is
 * trusted alone. Two invariants protect acknowledged writes:
 *
 * - etcd is never bootstrapped twice. Any evidence of an earlier cluster prevents starting a new, empty one.
 * - A voter that lost its data never restarts under its old ID, because Raft relies on voters remembering their log and
 *   their votes. It is removed and rejoins as a learner, which requires the others to have quorum.
 */
export function decideMember(observed: MemberObservation): MemberStep {
  const step = decide(ofThisCluster(observed))
  if (observed.leaving && !['idle', 'wait', 'refuse', 'stop', 'start'].includes(step.do)) {
    return { do: 'wait', reason: `an operator is removing this master: skipping ${step.do}` }
  }
  const noRoom = observed.disk.kind === 'stamped' && observed.disk.noRoom
  if (step.do !== 'set-aside' || !noRoom) return step
  return { do: 'wait', reason: `${step.reason}; the data cannot be moved aside while ${noRoom}` }
}

function decide(observed: MemberObservation): MemberStep {
  const { disk, genesis } = observed
  if (disk.kind === 'not-proven') return { do: 'wait', reason: disk.reason }
  if (genesis === 'unknown') {
    return { do: 'wait', reason: 'the state store is unreachable and this machine has no cached copy' }
  }
  if (genesis === 'none') return withoutGenesis(observed)
  if (disk.kind === 'stamped') {
    const wrong = refusal(observed, disk, genesis)
    if (wrong) return { do: 'refuse', reason: wrong }
    if (storeWasRolledBack(observed, disk.stamp, genesis)) return runAnyway(observed, disk)
    if (isOlder(disk.stamp, genesis)) {
      return {
        do: 'set-aside',
        reason:
          `the disk is from generation ${disk.stamp.generation} attempt ${disk.stamp.attempt}, ` +
          `but the cluster is at ${genesis.generation}/${genesis.attempt}`,
      }
    }
  }
  return genesis.phase === 'forming' ? whileForming(observed, genesis) : onceFormed(observed)
}

/**
 * Members of an earlier attempt or generation may still respond under the seats' names. Their member list only applies
 * to their own cluster, and would make a recovered member look removed.
 */
function ofThisCluster(observed: MemberObservation): MemberObservation {
  const { cluster, ...rest } = observed
  const own = observed.disk.kind === 'stamped' ? observed.disk.stamp.clusterId : observed.clusterId
  const answered = cluster?.clusterId
  return !own || !answered || answered === own ? observed : rest
}

function withoutGenesis(observed: MemberObservation): MemberStep {
  const signs = [...observed.signsOfFormation]
  if (observed.disk.kind === 'stamped') signs.push(`disk ${observed.disk.volumeId} holds a member`)
  if (observed.record.state !== 'unused')
    signs.push(`seat ${observed.seat} is recorded as ${observed.record.state}`)
  if (signs.length > 0) {
    return {
      do: 'stop',
      reason:
        `the state store has no genesis record for etcd ${observed.etcd}, but it was formed before (${signs.join('; ')}): ` +
        'restore the state store; etcd is never bootstrapped twice',
    }
  }
  // The bootstrap members are recorded only once, so wait until all master groups are declared.
  if (!observed.declaredSeats.includes(observed.seat)) {
    return { do: 'wait', reason: `no declared instance group has seat ${observed.seat} yet` }
  }
  return {
    do: 'create-genesis',
    founders: [...observed.declaredSeats].sort(),
    reason: 'this cluster has never been bootstrapped',
  }
}

type StampedDisk = Extract<Disk, { kind: 'stamped' }>

/** Why this disk must not be used at all; undefined if it may be used. */
function refusal(observed: MemberObservation, disk: StampedDisk, genesis: Genesis): string | undefined {
  const { stamp } = disk
  if (stamp.uuid !== genesis.uuid) return `volume ${disk.volumeId} belongs to another cluster (${stamp.uuid})`
  if (stamp.seat !== observed.seat || stamp.etcd !== observed.etcd) {
    return `volume ${disk.volumeId} belongs to seat ${stamp.seat}, etcd ${stamp.etcd}`
  }
  if (stamp.volumeId !== disk.volumeId) return `volume ${disk.volumeId} is a copy of volume ${stamp.volumeId}`
  // If an agent is killed between writing the record and the stamp, the stamp of a member that never started remains.
  const leftOver = disk.data === 'none' && stamp.memberId !== observed.record.memberId
  const current = observed.record.volumeId === disk.volumeId && !isOlder(stamp, genesis) && !leftOver
  if (current && stamp.epoch < observed.record.epoch) {
    return `volume ${disk.volumeId} is at epoch ${stamp.epoch}, its record at ${observed.record.epoch}: it is an old copy`
  }
  return undefined
}

const isOlder = (stamp: Stamp, genesis: Genesis): boolean =>
  stamp.generation < genesis.generation ||
  (stamp.generation === genesis.generation && stamp.attempt < genesis.attempt)

/** Epochs, generations and attempts only increase, so a stamp that is ahead of the store means the store is stale. */
function storeWasRolledBack(observed: MemberObservation, stamp: Stamp, genesis: Genesis): boolean {
  if (stamp.epoch > observed.claimEpoch || stamp.generation > genesis.generation) return true
  if (stamp.generation < genesis.generation) return false
  // A formed generation has no further attempts, because they would discard acknowledged writes.
  return (
    stamp.attempt > genesis.attempt ||
    (stamp.formed === true && (genesis.phase === 'forming' || stamp.attempt < genesis.attempt))
  )
}

function runAnyway(observed: MemberObservation, disk: StampedDisk): MemberStep {
  const older = 'the state store is older than this disk'
  // With an empty data directory, a voter would vote without remembering what it acknowledged.
  if (disk.data === 'none')
    return { do: 'wait', reason: `${older}, which holds no data: restore the state store` }
  const reason = `${older}: running, but refusing every change`
  if (observed.running === 'pod') return { do: 'idle', reason }
  return { do: 'start', reason, changesRefused: true }
}

/** How often a bootstrap member may fail to start in the first attempt: about ten seconds. */
const maxFailedStarts = 20

function whileForming(observed: MemberObservation, genesis: Genesis): MemberStep {
  const { disk, record, cluster, founderStates } = observed
  if (!genesis.founders.includes(observed.seat)) {
    return {
      do: 'wait',
      reason: `etcd ${observed.etcd} is still being bootstrapped by ${genesis.founders.join(', ')}`,
    }
  }
  if (!observed.storeReachable) return { do: 'wait', reason: 'bootstrapping needs the state store' }
  // The stamp, written before a bootstrap member's first start, determines whether it may start with `new`. The member
  // list cannot, because the others know every bootstrap member's name from their own command lines.
  if (cluster?.written && !(disk.kind === 'stamped' && disk.data !== 'none')) {
    return {
      do: 'stop',
      reason:
        `etcd ${observed.etcd} is recorded as forming, but its members hold acknowledged writes: ` +
        'restore the state store; etcd is never bootstrapped twice',
    }
  }
  if (record.state !== 'unused' && record.state !== 'founding') {
    return {
      do: 'stop',
      reason:
        `etcd ${observed.etcd} is recorded as forming, but seat ${observed.seat} as ${record.state}: ` +
        'restore the state store; etcd is never bootstrapped twice',
    }
  }
  // A record from an earlier attempt does not count: its data was moved aside, or its disk was never stamped.
  if (!founderStates[observed.seat]) {
    return { do: 'stamp-disk', reason: `this seat is a bootstrap member (attempt ${genesis.attempt})` }
  }
  if (disk.kind !== 'stamped') {
    return {
      do: 'new-attempt',
      reason: `seat ${observed.seat} had started to bootstrap etcd ${observed.etcd}, but its disk is empty`,
    }
  }
  // After a store rollback, a voter that lost its disk looks like a new bootstrap member, and gets its old ID. So members
  // start in two phases: all record their IDs, and then all record `founding`. A store that lacks one ID therefore has
  // no `founding` record, and a seat whose disk is marked as formed never writes one.
  const late = genesis.founders.filter((seat) =>
    record.state === 'unused' ? !founderStates[seat] : founderStates[seat] !== 'founding',
  )
  if (late.length > 0) {
    return { do: 'wait', reason: `bootstrapping needs all masters; waiting for master ${late.join(', ')}` }
  }
  if (record.state === 'unused') {
    return { do: 'record-founding', reason: 'every bootstrap member has recorded its ID' }
  }
  if (observed.running === 'no') {
    // Nothing has been written yet, so starting over is safe. Attempts back off, because each leaves data on the disk.
    if (observed.foundingStarts < maxFailedStarts * 2 ** (genesis.attempt - 1)) {
      return { do: 'found', reason: 'starting a bootstrap member' }
    }
    const reason = `the member in seat ${observed.seat} has exited ${observed.foundingStarts} times while bootstrapping etcd ${observed.etcd}`
    return { do: 'new-attempt', reason }
  }
  const healthy = cluster?.members.filter((member) => member.healthy) ?? []
  const missing = genesis.founders.filter((seat) => !healthy.some(({ name }) => name === seat))
  const count = `${healthy.length} of ${genesis.founders.length} etcd ${observed.etcd} bootstrap members are healthy`
  // Member IDs depend on the cluster token, so finding our own ID shows that these members belong to this attempt.
  const ofThisAttempt = healthy.some(({ id }) => id === disk.stamp.memberId)
  if (cluster?.quorum && missing.length === 0 && ofThisAttempt) return { do: 'record-formed', reason: count }
  return {
    do: 'wait',
    reason: missing.length > 0 ? `${count}; waiting for master ${missing.join(', ')}` : count,
  }
}

function onceFormed(observed: MemberObservation): MemberStep {
  const { disk, record, cluster } = observed
  if (disk.kind !== 'stamped' || disk.data === 'none') return withoutMyMember(observed)
  const { memberId } = disk.stamp
  if (memberId !== record.memberId && !(cluster?.quorum && isListed(observed, memberId))) {
    return withAnotherMember(observed, memberId)
  }
  if (disk.data === 'corrupt') {
    const detail = disk.detail ?? 'no detail'
    if (othersHaveQuorum(observed, memberId)) {
      return { do: 'set-aside', reason: `the member's data is corrupt: ${detail}` }
    }
    return { do: 'wait', reason: `the member's data is corrupt (${detail}) and the others have no quorum` }
  }
  return withMyMember(observed, memberId)
}

/** The disk contains this seat's member, which runs even without quorum or the store. */
function withMyMember(observed: MemberObservation, id: string): MemberStep {
  const { cluster } = observed
  if (cluster?.quorum && !isListed(observed, id)) {
    return { do: 'set-aside', reason: `member ${id} was removed from etcd ${observed.etcd}` }
  }
  if (observed.running !== 'pod') return { do: 'start', reason: `the disk holds member ${id}` }
  if (!cluster) return { do: 'idle', reason: 'no member is reachable' }
  const remedy = whenStuck(observed, id)
  if (remedy) return remedy
  if (!observed.storeReachable) return { do: 'idle', reason: 'the state store is unreachable: no changes' }
  if (!cluster.quorum) return { do: 'idle', reason: `etcd ${observed.etcd} has no quorum: no changes` }
  const me = cluster.members.find((member) => member.id === id)
  if (me?.isLearner && me.caughtUp) return { do: 'promote', id, reason: 'the learner has caught up' }
  const recorded = observed.record.state === 'voter' && observed.record.memberId === id
  if (me && !me.isLearner && !recorded) return { do: 'record-voter', id, reason: 'the member is now a voter' }
  const orphan = orphans(observed)[0]
  if (orphan) return { do: 'remove-members', ids: [orphan.id], reason: 'the learner belongs to no seat' }
  return { do: 'idle', reason: 'the member is running' }
}

/**
 * The member on the disk differs from the one in the seat record. Only a member list with quorum can show which is
 * right. Until then the member must not start, because two old disks could form a quorum with outdated data.
 */
function withAnotherMember(observed: MemberObservation, memberId: string): MemberStep {
  const what = `the disk holds member ${memberId}, but the seat records ${observed.record.memberId ?? 'no member'}`
  if (!observed.storeReachable) return { do: 'wait', reason: `${what}: joining needs the state store` }
  if (!observed.cluster?.quorum)
    return { do: 'wait', reason: `${what}, and etcd ${observed.etcd} has no quorum` }
  return { do: 'set-aside', reason: what }
}

/** The disk does not contain the recorded member, so the seat rejoins under a new ID. */
function withoutMyMember(observed: MemberObservation): MemberStep {
  const { disk, record, cluster } = observed
  if (!observed.storeReachable) return { do: 'wait', reason: 'joining needs the state store' }
  if (!cluster?.quorum) {
    const why = cluster
      ? `etcd ${observed.etcd} has no quorum`
      : `no other etcd ${observed.etcd} member is reachable; if they are all lost`
    return {
      do: 'wait',
      reason: `the disk is empty and ${why}: etcd is never bootstrapped twice; it can only be recovered from its own data or a backup`,
    }
  }
  const recorded = cluster.members.find((member) => member.id === record.memberId)
  // Added, recorded and stamped, but never started. A member gets its name when it first starts.
  const stamped = disk.kind === 'stamped' && disk.stamp.memberId === record.memberId
  if (record.state === 'learner' && stamped && recorded?.isLearner && recorded.name === '') {
    return { do: 'start', reason: `learner ${recorded.id} starts for the first time` }
  }
  // The disk was read before the member list, and the learner began to write in between.
  if (record.state === 'learner' && stamped && recorded?.isLearner && observed.running === 'pod') {
    return { do: 'wait', reason: `learner ${recorded.id} has started` }
  }
  const mine = cluster.members.filter(
    ({ id, name }) => id === record.memberId || id === observed.founderId || name === observed.seat,
  )
  const alive = mine.find((member) => member.answers)
  if (alive) {
    return {
      do: 'wait',
      reason: `the disk is empty, but member ${alive.id} of seat ${observed.seat} is still responding`,
    }
  }
  if (record.state !== 'lost') return { do: 'mark-lost', reason: "this seat's disk is empty" }
  const lost = cluster.members.filter(({ id, answers }) => !answers && observed.lostMemberIds.includes(id))
  const ids = [...new Set([...mine, ...lost, ...orphans(observed)].map(({ id }) => id))].sort()
  if (ids.length === 0)
    return (
      whyNotAdd(cluster, observed.learnerAhead) ?? {
        do: 'add-learner',
        reason: 'the seat rejoins under a new ID',
      }
    )
  // Removing a member blocks the leader until its connections to that member have closed.
  return observed.deadConnectionsEnded
    ? { do: 'remove-members', ids, reason: 'their disks are lost' }
    : { do: 'wait', reason: 'the other members must first close their connections to the previous machine' }
}

const isListed = (observed: MemberObservation, id: string): boolean =>
  observed.cluster?.members.some((member) => member.id === id) ?? false

const orphans = (observed: MemberObservation): ViewedMember[] =>
  (observed.cluster?.members ?? []).filter(
    (member) => member.isLearner && !observed.recordedMemberIds.includes(member.id),
  )
