import { stat } from 'node:fs/promises'
import { type LearnerWatch, watchLearner } from '../../../core/quorum/adding.ts'
import { founderStates } from '../../../core/quorum/bootstrap.ts'
import type { Disk, MemberObservation, ViewedMember } from '../../../core/quorum/member.ts'
import type { LearnerAhead } from '../../../core/quorum/observation.ts'
import type { Genesis, SeatRecord } from '../../../core/quorum/records.ts'
import { genesisFormat } from '../../../state/store/etcd-records.ts'
import { keys } from '../../../state/store/keys.ts'
import { etcdFiles } from '../../etcd/client-pki.ts'
import { findCorruption } from '../../etcd/corruption.ts'
import { readSeats } from './claim.ts'
import { runningAs } from './process.ts'
import { bootstrapMemberIds, declaredSeats, type EtcdSeat } from './seat.ts'
import { progressOf, watchStall } from './stall.ts'
import { type EtcdWatch, watchEtcd } from './view.ts'
import { mountVolume, observeDisk, stampFile } from './volumes.ts'

/**
 * How long peers may keep connections to the seat's previous machine, counted from this agent's start. With
 * `tcp_retries2` at 2, a connection is dropped three seconds after the first unacknowledged data. Members that elect a
 * new leader first send data more than a second after the machine fails.
 */
const deadConnectionsMs = 4_000

const recentMs = 2_000

type Viewed = NonNullable<Awaited<ReturnType<EtcdWatch['view']>>>

/** The input of the decision, and the records that are needed to act on it. */
export interface ObservedMember {
  observation: MemberObservation
  genesis: { value: Genesis; revision: number } | undefined
  members: readonly { peerUrls: string[] }[]
  /** The other members' data, if they responded. */
  data: Pick<Viewed, 'applied' | 'sizeBytes'> | undefined
  seat: SeatRecord
}

export interface Observer {
  /** Observes the store, disk, process and members, or returns why it cannot yet. */
  observe(): Promise<ObservedMember | { waiting: string }>
  /** Clients of the members that were last observed; undefined before there is a genesis. */
  clients(): EtcdWatch | undefined
  /** The member's process was just stopped because it was stuck. */
  restarted(): void
  /** The bootstrap process was started. */
  founded(): void
}

export function observeEtcd(at: EtcdSeat): Observer {
  const { context, cluster, seat, etcd } = at
  const stall = watchStall(() => progressOf(etcd))
  let founding = { attempt: 0, starts: 0 }
  let learner: LearnerWatch = { removed: 0 }
  let watch: { key: string; etcd: EtcdWatch } | undefined
  let lastView: { phase: Genesis['phase']; viewed: Viewed | undefined; atMs: number } | undefined

  async function watchSeats(phase: Genesis['phase'], seats: readonly string[]): Promise<EtcdWatch> {
    // Clients read the certificate when they are created, so a renewed one needs new clients.
    const { mtimeMs } = await stat(etcdFiles.clientCert)
    const key = `${phase}: ${seats.join()} ${mtimeMs}`
    if (watch?.key !== key) {
      watch?.etcd.close()
      watch = { key, etcd: await watchEtcd(cluster, etcd, seat, [...seats], phase) }
    }
    return watch.etcd
  }

  /**
   * Bootstrap members accept connections but do not respond until they have quorum, so each request to
   * them times out. Until this member starts, a recent view is good enough.
   */
  async function viewOf(
    phase: Genesis['phase'],
    seats: readonly string[],
    expected: string | undefined,
    running: 'no' | 'founding' | 'pod',
  ): Promise<Viewed | undefined> {
    const isRecent = lastView?.phase === phase && performance.now() - lastView.atMs < recentMs
    if (lastView && isRecent && phase === 'forming' && running === 'no') return lastView.viewed
    const viewed = await (await watchSeats(phase, seats)).view(expected)
    lastView = { phase, viewed, atMs: performance.now() }
    return viewed
  }

  async function observe(): Promise<ObservedMember | { waiting: string }> {
    const all = await readSeats(context)
    const own = all.find(({ record }) => record.seat === seat)
    if (!own) return { waiting: `seat ${seat} has no record` }
    if (own.record.machine !== context.identity.machineId) {
      return { waiting: `seat ${seat} is now held by ${own.record.machine}` }
    }
    const recalled = await context.store.recall(keys.genesis(cluster, etcd))
    const genesis = recalled.stored && genesisFormat.parse(recalled.stored.value, recalled.key)
    const record = own.record.members[etcd]
    // No member runs here without a volume, so the last observed quorum consists of the others.
    const dispensable = record.state === 'unused' || genesis?.phase === 'forming'
    // Ignore responses from another generation: the state store has not recorded it yet, or lost the record.
    const clusterId = genesis?.phase === 'formed' ? bootstrapMemberIds(at, genesis).clusterId : undefined
    const known = lastView?.viewed?.clusterId === clusterId ? lastView?.viewed : undefined
    const mayReplace = dispensable || known?.view.quorum === true
    const mount = await mountVolume(context, seat, etcd, record, mayReplace)
    const disk: Disk =
      'waiting' in mount
        ? { kind: 'not-proven', reason: mount.waiting }
        : await observeDisk(etcd, mount.volumeId)
    const running = await runningAs(etcd)
    if (genesis && genesis.attempt !== founding.attempt) founding = { attempt: genesis.attempt, starts: 0 }
    const seats = all.map((one) => one.record)
    // If a master was removed, only its record is left.
    const isGone = (one: SeatRecord): boolean => one.leaving === true && one.members[etcd].state === 'unused'
    const names = seats.flatMap((one) => (isGone(one) ? [] : [one.seat])).sort()
    // A bootstrap member that is about to become a pod does not need the others' responses, which are slow while
    // they all do the same.
    const becomesPod = running === 'founding' && genesis?.phase === 'formed'
    const viewed =
      genesis && !becomesPod
        ? await viewOf(
            genesis.phase,
            names,
            disk.kind === 'stamped' ? disk.stamp.clusterId : clusterId,
            running,
          )
        : undefined
    const joins = record.state === 'lost' && viewed?.view.quorum === true
    learner = joins
      ? watchLearner(learner, viewed.view.members, performance.now())
      : { removed: learner.removed }
    const learnerAhead = await describeLearner(seats)
    const runs = viewed !== undefined && running === 'pod' && disk.kind === 'stamped'
    const stalled = await stall.observe({
      healthy: runs && isHealthy(viewed.view.members, disk.stamp.memberId),
      quorum: runs && viewed.view.quorum,
      others: viewed?.applied ?? 0,
    })
    return {
      genesis:
        genesis && recalled.stored ? { value: genesis, revision: recalled.stored.revision } : undefined,
      members: viewed?.members ?? [],
      data: viewed,
      seat: own.record,
      observation: {
        seat,
        etcd,
        claimEpoch: own.record.epoch,
        disk: await withCorruption(disk, running === 'pod', viewed?.view.members ?? []),
        genesis: genesis ?? (recalled.fresh ? 'none' : 'unknown'),
        storeReachable: recalled.fresh && all.every(({ fresh }) => fresh),
        record,
        ...(own.record.leaving ? { leaving: true } : {}),
        signsOfFormation: [
          ...seats
            .filter((one) => one.seat !== seat && one.members[etcd].memberId)
            .map((one) => `seat ${one.seat} has a member`),
          ...(recalled.rolledBack ? ['this machine has seen a newer genesis'] : []),
        ],
        declaredSeats: recalled.fresh && !genesis ? await declaredSeats(context) : [],
        running,
        foundingStarts: founding.starts,
        ...(viewed ? { cluster: viewed.view } : {}),
        ...(clusterId ? { clusterId } : {}),
        ...(stalled ? { stalled } : {}),
        ...(learnerAhead ? { learnerAhead } : {}),
        lostMemberIds: seats
          .map((one) => one.members[etcd])
          .flatMap((one) => (one.state === 'lost' && one.memberId ? [one.memberId] : [])),
        recordedMemberIds: seats.flatMap((one) => one.members[etcd].memberId ?? []),
        deadConnectionsEnded: performance.now() > deadConnectionsMs,
        ...(genesis ? { founderId: bootstrapMemberIds(at, genesis).mine } : {}),
        founderStates: founderStates(
          seats.map((one) => ({ seat: one.seat, member: one.members[etcd] })),
          (name) => genesis && bootstrapMemberIds({ ...at, seat: name }, genesis).mine,
        ),
      },
    }
  }

  async function describeLearner(seats: readonly SeatRecord[]): Promise<LearnerAhead | undefined> {
    const { removed, learner: ahead } = learner
    if (!ahead) return undefined
    const nowMs = performance.now()
    const { id, sinceMs, silentSinceMs = nowMs } = ahead
    const holder = seats.find((one) => one.members[etcd].memberId === id)?.machine
    // If the cloud is unreachable, no machine counts as gone.
    const alive = await context.provider.machines().catch(() => undefined)
    const machineGone = alive !== undefined && !alive.some((machine) => machine.id === holder)
    return { ms: nowMs - sinceMs, silentMs: nowMs - silentSinceMs, machineGone, removed }
  }

  async function withCorruption(disk: Disk, isPod: boolean, members: readonly ViewedMember[]): Promise<Disk> {
    if (disk.kind !== 'stamped' || !isPod || disk.data !== 'present') return disk
    if (isHealthy(members, disk.stamp.memberId)) return disk
    const detail = await findCorruption(etcd, stampFile(etcd))
    return detail ? { ...disk, data: 'corrupt', detail } : disk
  }

  return {
    observe,
    clients: () => watch?.etcd,
    restarted: stall.restarted,
    founded: () => void founding.starts++,
  }
}

const isHealthy = (members: readonly ViewedMember[], id: string): boolean =>
  members.find((member) => member.id === id)?.healthy ?? false
