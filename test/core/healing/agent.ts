import { decideHealing, type HealingStep } from '../../../src/core/healing/decide.ts'
import { decideOwn, type OwnStep } from '../../../src/core/healing/own.ts'
import {
  advancePool,
  type HostReport,
  type Pool,
  type PoolHost,
  whyPaused,
} from '../../../src/core/healing/pool.ts'
import { addLearner, type Etcd, promote, remove, votersOf } from './etcd-model.ts'
import { type Agent, type Host, runEtcds, runningOn, serves, type World } from './world.ts'

/** The loop of src/control-plane/kubeadm/agent/healing.ts around the real decisions. A step that does harm throws. */

export const tickMs = 5_000
const recentMs = 20_000

export function tick(world: World): void {
  runEtcds(world)
  for (const host of world.hosts) {
    const { agent } = host
    if (!agent || host.power !== 'on') continue
    const { asleep } = agent
    if (!asleep) observeAndAct(world, host, agent)
    else if (asleep.untilMs <= world.nowMs) {
      agent.asleep = undefined
      asleep.action()
    }
  }
}

function observeAndAct(world: World, self: Host, agent: Agent): void {
  agent.notes = []
  const answering = world.hosts.filter(
    (host) =>
      runningOn(host) && (host === self || (host.side === self.side && !self.unreached.includes(host.name))),
  )
  const serving = answering.filter(serves)
  const generation = Math.max(self.generation, ...answering.map(({ data }) => data?.etcd.generation ?? 0))
  const etcd = world.etcds.find((one) => serving.some(({ data }) => data?.etcd === one))
  if (!etcd) return
  const report = reportOf(self, serving)
  const isCurrent = serves(self) && self.data?.etcd.generation === generation
  if (isCurrent || (report.isStandingBy && self.isMounted)) self.generation = generation
  etcd.reports.set(self.name, { report, atMs: world.nowMs })
  const pool: Pool = {
    hosts: world.hosts.map((host) => describe(host, etcd, answering.includes(host), world.nowMs)),
    doubt: etcd.generation < generation ? 'a recovery has replaced this cluster of etcd' : undefined,
    record: etcd.record,
  }
  const { name, manifests, hasSpareManifests } = self
  const own = { name, hasManifests: manifests !== 'none', hasSpareManifests, serves: isCurrent }
  const step = decideOwn({ ...report, ...own }, pool)
  if (step) act(world, agent, () => takeOwnStep(world, self, step, etcd))
  else if (isCurrent && etcd.leader?.host === name) lead(world, self, agent, etcd, pool)
}

function reportOf(host: Host, serving: readonly Host[]): HostReport {
  const isStandingBy = host.manifests === 'none' && host.hasSpareManifests
  const hasLostData = host.manifests !== 'none' && host.isMounted && !host.data
  return {
    isStandingBy,
    unfit: host.isMounted ? (isStandingBy ? host.lacks : undefined) : 'its disk is not mounted',
    lostData: hasLostData ? 'the log is missing' : undefined,
    fingerprint: host.fingerprint,
    kubernetesVersion: host.version,
    reaches: serving.map(({ name }) => name),
    pause: host.pause,
  }
}

function describe(host: Host, etcd: Etcd, answers: boolean, nowMs: number): PoolHost {
  const member = etcd.members.find((one) => one.host === host.name)
  const { report, atMs = Number.NEGATIVE_INFINITY } = etcd.reports.get(host.name) ?? {}
  return {
    name: host.name,
    member: member && {
      id: member.id,
      state: !member.isLearner ? 'voter' : member.isStarted ? 'learner' : 'unstarted',
      serves: answers && host.data?.id === member.id && (member.isLearner || serves(host)),
    },
    report,
    isReporting: nowMs - atMs < recentMs,
  }
}

function act(world: World, agent: Agent, action: (isLate: boolean) => void): void {
  const { nextSleep } = agent
  agent.nextSleep = undefined
  if (nextSleep) agent.asleep = { untilMs: world.nowMs + nextSleep.ms, action: () => action(true) }
  else action(false)
}

function takeOwnStep(world: World, host: Host, step: OwnStep, etcd: Etcd): void {
  const { name, data } = host
  if (step === 'start-control-plane') {
    Object.assign(host, { manifests: 'all', hasSpareManifests: false })
    world.events.push(`${name} starts its control plane`)
    return
  }
  // Only a voter of a cluster that a recovery has replaced may give up.
  const votes =
    data && data.etcd.generation >= etcd.generation && votersOf(data.etcd).some(({ id }) => id === data.id)
  if (votes) throw new Error(`${name} sets aside the data of a member that votes`)
  if (step === 'stand-by') {
    Object.assign(host, { manifests: 'none', hasSpareManifests: true, isHanging: false, data: undefined })
    world.events.push(`${name} stands by`)
    return
  }
  if (etcd.generation < host.generation) throw new Error(`${name} joins a cluster that it knows to be old`)
  // Without data, etcd takes the ID of whichever member has its address.
  const id = (!host.cannotJoin && etcd.members.find((member) => member.host === name)?.id) || 'none'
  Object.assign(host, { manifests: 'etcd', isHanging: id === 'none', data: { etcd, id, writes: 0 } })
  world.events.push(`${name} starts etcd`)
}

function lead(world: World, self: Host, agent: Agent, etcd: Etcd, pool: Pool): void {
  const { nowMs, masters, afterMs } = world
  const term = `${etcd.generation} ${etcd.term}`
  const before = agent.leading?.term === term ? agent.leading : undefined
  const isBooting = nowMs - self.bootedMs < world.bootMs
  const isHeld = isBooting || !!whyPaused(pool)
  const clocks = advancePool(before?.clocks ?? new Map(), pool, {
    elapsedMs: nowMs - (before?.atMs ?? nowMs),
    afterMs,
    isHeld,
  })
  agent.leading = { clocks, atMs: nowMs, term }
  const { step, record, notes } = decideHealing({
    ...pool,
    self: self.name,
    masters,
    afterMs,
    isBooting,
    isDrilled: self.isDrilled,
    clocks,
  })
  agent.notes = notes
  const seenRevision = etcd.recordRevision
  const store = (): boolean => {
    if (!record) return true
    if (!serves(self) || etcd.recordRevision !== seenRevision) return false
    Object.assign(etcd, { record, recordRevision: seenRevision + 1 })
    return true
  }
  if (!step) return void store()
  if (pool.doubt || self.pause) throw new Error(`${self.name} acts although it knows that it must not`)
  const isStored = agent.nextSleep?.isAfterRecord && store()
  act(world, agent, (isLate) => {
    if ((isStored || store()) && serves(self)) changeMembers(world, self, etcd, step, isLate)
  })
}

/** @param isLate the agent has slept since it decided, so only etcd's own checks protect the cluster */
function changeMembers(world: World, self: Host, etcd: Etcd, step: HealingStep, isLate: boolean): void {
  const say = (isDone: boolean, what: string): number =>
    world.events.push(`${self.name} ${what}${isDone ? '' : ', but etcd refuses'}`)
  const host = world.hosts.find(({ name }) => name === step.host)
  const wasServing = host && serves(host) && host.data?.etcd === etcd
  if (step.do === 'add-learner') say(addLearner(etcd, step.host, world.needsAllVoters), `adds ${step.host}`)
  else if (step.do === 'promote') say(promote(etcd, step.id), `promotes ${step.host}`)
  else say(remove(etcd, step.id), `removes ${step.host}`)
  runEtcds(world)
  if (step.do === 'remove' && !etcd.leader) throw new Error(`removing ${step.host} costs the quorum`)
  if (isLate) return
  if (step.do === 'remove' && wasServing)
    throw new Error(`${self.name} removes ${step.host}, which has been serving`)
  if (votersOf(etcd).length < 2) throw new Error('healing leaves a single voter')
  if (step.do === 'promote' && votersOf(etcd).length > world.masters)
    throw new Error('healing makes more masters than are declared')
}
