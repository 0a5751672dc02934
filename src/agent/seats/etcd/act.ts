import { randomUUID } from 'node:crypto'
import { decideMember, type MemberStep } from '../../../core/quorum/member.ts'
import { etcdToken, formed, type Genesis, nextAttempt, type Stamp } from '../../../core/quorum/records.ts'
import { type MemberFlags, peerUrl } from '../../../kube/etcd/member-flags.ts'
import { genesisFormat } from '../../../state/store/etcd-records.ts'
import { keys } from '../../../state/store/keys.ts'
import { StoreConflictError } from '../../../state/store/store.ts'
import { folders } from '../../context.ts'
import { recordMemberStep } from '../../events/record.ts'
import { withSettings } from '../own-settings.ts'
import type { ObservedMember, Observer } from './observe.ts'
import { getsSmallSnapshot, receiveSnapshot, startBootstrap, startPod, stopEtcd } from './process.ts'
import { bootstrapMemberIds, changeMember, type EtcdSeat, seatOfPeerUrl } from './seat.ts'
import { dataDir, setAside, stampDisk } from './volumes.ts'

/**
 * Runs one step. If the agent is killed halfway, the next observation decides what is left to do.
 * @action join-etcd
 */
export async function actOn(
  at: EtcdSeat,
  observer: Observer,
  step: MemberStep,
  observed: ObservedMember,
): Promise<void> {
  if (['remove-members', 'add-learner', 'promote'].includes(step.do))
    return changeMembership(at, observer, step)
  await changeOwn(at, observer, step, observed)
  recordMemberStep(at.etcd, step)
}

async function changeOwn(
  at: EtcdSeat,
  observer: Observer,
  step: MemberStep,
  observed: ObservedMember,
): Promise<void> {
  const { context, cluster, etcd } = at
  const { disk } = observed.observation
  const { genesis } = observed
  const genesisKey = keys.genesis(cluster, etcd)
  switch (step.do) {
    case 'create-genesis': {
      const founders = [...step.founders]
      const made: Genesis = { uuid: randomUUID(), generation: 1, attempt: 1, phase: 'forming', founders }
      // Another bootstrap member may have been faster. The next observation finds its record.
      await context.store
        .put(genesisKey, genesisFormat.write(made), { ifAbsent: true })
        .catch((error: unknown) => {
          if (!(error instanceof StoreConflictError)) throw error
        })
      return
    }
    case 'stamp-disk': {
      if (!genesis || disk.kind === 'not-proven') return
      const ids = bootstrapMemberIds(at, genesis.value)
      await changeMember(at, {
        state: 'unused',
        memberId: ids.mine,
        volumeId: disk.volumeId,
        epoch: observed.seat.epoch,
      })
      await stampDisk(etcd, newStamp(at, observed, genesis.value, ids.mine, ids.clusterId))
      return
    }
    case 'record-founding':
      await changeMember(at, { state: 'founding' })
      return
    case 'found':
    case 'start': {
      if (!genesis || disk.kind !== 'stamped') return
      const stamp = 'changesRefused' in step ? disk.stamp : await fence(at, observed, disk.stamp)
      const hostDir = dataDir(etcd, stamp)
      if (step.do === 'found') {
        observer.founded()
        return startBootstrap(flags(at, observed, genesis.value, hostDir))
      }
      const isNewLearner = disk.data === 'none' && observed.observation.running === 'no'
      if (isNewLearner && observed.data && getsSmallSnapshot(observed.data, genesis.value))
        await receiveSnapshot(flags(at, observed, genesis.value, hostDir)).catch(() => {})
      return startPod(flags(at, observed, genesis.value, '/var/lib/etcd'), at.image, hostDir, (pod) =>
        withSettings(at.context, 'etcd', pod),
      )
    }
    case 'new-attempt':
    case 'record-formed': {
      if (!genesis) return
      const { value, revision } = genesis
      const next = step.do === 'new-attempt' ? nextAttempt(value) : formed(value)
      await context.store.put(genesisKey, genesisFormat.write(next), { ifRevision: revision })
      return
    }
    case 'set-aside':
      if (disk.kind !== 'stamped') return
      await stopEtcd(etcd)
      context.reportWaiting(
        `etcd ${etcd}`,
        `moved the old data to ${await setAside(etcd, disk.stamp)}; remove that directory when you no longer need it`,
      )
      // While the cluster is forming, the seat bootstraps again. Afterwards, it joins under a new ID.
      if (genesis?.value.phase === 'forming') await changeMember(at, { state: 'unused' })
      return
    case 'restart':
      observer.restarted()
      await stopEtcd(etcd)
      return
    case 'mark-lost':
      await changeMember(at, { state: 'lost' })
      return
    case 'record-voter':
      await changeMember(at, { state: 'voter', memberId: step.id })
  }
}

/** Writes the epoch to the disk and then to the seat's record. Only after both may the member start. */
async function fence(at: EtcdSeat, observed: ObservedMember, stamp: Stamp): Promise<Stamp> {
  const formed = stamp.formed === true || observed.genesis?.value.phase === 'formed'
  const fenced = {
    ...stamp,
    epoch: Math.max(stamp.epoch, observed.seat.epoch),
    ...(formed ? { formed } : {}),
  }
  // This also creates the data directory if the agent was killed before it did.
  await stampDisk(at.etcd, fenced)
  const record = observed.seat.members[at.etcd]
  // The others' apiservers wait for this: see `whyWritesAreBlocked`.
  const isMarked = formed && record.state === 'founding' && record.memberId === stamp.memberId
  if (observed.observation.storeReachable && (isMarked || record.epoch !== fenced.epoch)) {
    // Changing the record also verifies that this machine still holds the seat.
    const state = isMarked ? ({ state: 'voter' } as const) : {}
    await changeMember(at, { epoch: fenced.epoch, volumeId: stamp.volumeId, ...state })
  }
  return fenced
}

/** Observes and decides again under the lock, because the state may have changed. */
async function changeMembership(at: EtcdSeat, observer: Observer, intended: MemberStep): Promise<void> {
  const { context, cluster, etcd } = at
  const taken = await at.membership.acquire()
  if (!taken.acquired) {
    context.reportWaiting(`etcd ${etcd}`, `${intended.do}: the membership lock is held by ${taken.heldBy}`)
    return
  }
  try {
    const observed = await observer.observe()
    if ('waiting' in observed) return
    const step = decideMember(observed.observation)
    const any = observer.clients()?.any
    if (!any) return
    if (step.do === 'remove-members') {
      for (const id of step.ids) {
        if (!(await taken.lock.renew())) return
        await any.memberRemove(id)
      }
    } else if (step.do === 'promote' && (await taken.lock.renew())) {
      await any.memberPromote(step.id)
    } else if (step.do === 'add-learner' && observed.genesis && (await taken.lock.renew())) {
      const added = await any.memberAdd({ peerUrls: [peerUrl(cluster, etcd, at.seat)], isLearner: true })
      const { clusterId } = await any.memberList()
      const { disk } = observed.observation
      const volumeId = disk.kind === 'not-proven' ? '' : disk.volumeId
      await changeMember(at, { state: 'learner', memberId: added.id, volumeId, epoch: observed.seat.epoch })
      await stampDisk(etcd, newStamp(at, observed, observed.genesis.value, added.id, clusterId))
    } else return
    recordMemberStep(etcd, step)
  } finally {
    await taken.lock.release().catch(() => {})
  }
}

function newStamp(
  at: EtcdSeat,
  observed: ObservedMember,
  genesis: Genesis,
  memberId: string,
  clusterId: string,
): Stamp {
  const { disk } = observed.observation
  const { uuid, generation, attempt } = genesis
  const volumeId = disk.kind === 'not-proven' ? '' : disk.volumeId
  const { etcd, seat } = at
  const formed = genesis.phase === 'formed' ? ({ formed: true } as const) : {}
  return {
    uuid,
    etcd,
    seat,
    volumeId,
    epoch: observed.seat.epoch,
    generation,
    attempt,
    memberId,
    clusterId,
    ...formed,
  }
}

function flags(at: EtcdSeat, observed: ObservedMember, genesis: Genesis, dir: string): MemberFlags {
  const { context, cluster, etcd, seat } = at
  const urls =
    observed.members.length > 0 && genesis.phase === 'formed'
      ? observed.members.flatMap((member) => member.peerUrls[0] ?? [])
      : genesis.founders.map((bootstrapper) => peerUrl(cluster, etcd, bootstrapper))
  const own = peerUrl(cluster, etcd, seat)
  return {
    cluster,
    etcd,
    seat,
    address: context.identity.address,
    dataDir: dir,
    pkiDir: folders.etcdPki,
    quotaBytes: context.cluster.spec.etcd[etcd].quotaBytes,
    token: etcdToken(genesis),
    initialCluster: Object.fromEntries([...urls, own].map((url) => [seatOfPeerUrl(url), url])),
    initialState: 'existing',
  }
}
