import { messageOf } from '../../../../base/errors.ts'
import { unattendedLeaderIn } from '../../../../core/healing/better-leader.ts'
import { decideHealing } from '../../../../core/healing/decide.ts'
import { type HealingNote, type Leadership, leadershipOf } from '../../../../core/healing/leadership.ts'
import { manualChangeIn, namesOf, rivalIn, sparesIn, whyPaused } from '../../../../core/healing/pool.ts'
import type { HealingStep } from '../../../../core/healing/situation.ts'
import { readySparesIn, warningsAbout } from '../../../../core/healing/warnings.ts'
import { advancePool, noticeMs, type PoolWatch } from '../../../../core/healing/watch.ts'
import type { EtcdStatus } from '../../../../kube/etcd/client.ts'
import type { Healing } from '../../../../spec/healing.ts'
import type { PoolAddress } from '../../host/settings.ts'
import { peerUrl } from '../../manifests/new-manifests.ts'
import type { HealingHost } from './healing-host.ts'
import type { ObservedPool, Probe } from './pool.ts'

export interface HealingOptions extends Healing {
  self: string
  pool: readonly PoolAddress[]
  /** How many masters are declared. */
  masters: number
}

/** The outcome of one tick of the leader's agent. */
export interface Leading {
  leadership: Leadership
  notes: HealingNote[]
  warnings: HealingNote[]
  /** Why the spares may still have a master's label. */
  labelProblem: string | undefined
  /** A step was attempted, so the next one may be due. */
  hasActed: boolean
}

const demoteEveryMs = 30_000

/** @returns the tick of the etcd leader's agent, which acts on an observation taken at `atMs` */
export function leader(
  options: HealingOptions,
  host: HealingHost,
): (pool: ObservedPool, own: EtcdStatus, atMs: number) => Promise<Leading> {
  const { self, afterMs, bootMs } = options
  let last: { watch: PoolWatch; term: string; atMs: number } | undefined
  let demotedMs = Number.NEGATIVE_INFINITY
  let labelProblem: string | undefined

  return async (pool, { version: etcdVersion, raftTerm }, atMs) => {
    // The timers survive a failed tick, but not a leader change.
    const term = `${pool.clusterId} ${raftTerm}`
    const before = last?.term === term ? last : undefined
    const [isDrilled, isBooting] = [await host.isDrilled(), host.uptimeMs() < bootMs]
    const elapsedMs = atMs - (before?.atMs ?? atMs)
    const watch = advancePool(before?.watch, pool, { self, elapsedMs, afterMs, isBooting })
    last = { watch, term, atMs }
    const situation = { ...pool, ...watch, self, afterMs, etcdVersion, isBooting, isDrilled }
    const { step: decided, record, notes } = decideHealing(situation)
    const isPermitted = await host.permits('fail-over', decided && describeStep(decided))
    // Leadership is not a lock. If two agents decide concurrently, only one can store its record.
    const isStored = (isPermitted || !decided) && (!record || (await pool.store(record)))
    // etcd accepts only one learner, so filling a recorded vacancy is safe without another record.
    const fillsVacancy = pool.isFull && pool.record.swap && isPermitted && decided?.do !== 'remove'
    // An agent that has stalled must not act on its stale observation.
    const step = (isStored || fillsVacancy) && host.nowMs() - atMs < noticeMs ? decided : undefined
    const problem = step && (await takeStep(step, pool, options, host).then(() => undefined, messageOf))
    const removed = step?.do === 'remove' && !problem ? [step.host] : []
    const mayDemote = !whyPaused(pool) && !rivalIn(pool) && !manualChangeIn(pool)
    if (!before || !mayDemote) labelProblem = undefined
    // A failed host cannot remove its own label.
    if (mayDemote && (removed.length > 0 || atMs - demotedMs > demoteEveryMs)) {
      demotedMs = atMs
      void host
        .demote([...namesOf(sparesIn(pool)), ...removed])
        .then(() => undefined, messageOf)
        .then((failure) => {
          labelProblem = failure
        })
    }
    return {
      leadership: { ...leadershipOf(situation), readySpares: readySparesIn(situation) },
      notes: problem ? [...notes, { host: step.host, text: `etcd error: ${problem}` }] : notes,
      warnings: warningsAbout(situation),
      labelProblem,
      hasActed: step !== undefined,
    }
  }
}

/** Long enough for an agent to restart. */
const unattendedMs = 60_000

/** @returns the tick of a follower's agent, which takes over a failover that the leader's has left, and says if it tried */
export function successor(
  self: string,
  host: HealingHost,
): (pool: ObservedPool, probes: readonly Probe[], own: EtcdStatus) => Promise<boolean> {
  let since: { term: string; atMs: number } | undefined
  return async (pool, probes, { leaderId, memberId, raftTerm }) => {
    const [absent, term] = [unattendedLeaderIn(pool, self, leaderId)?.name, `${pool.clusterId} ${raftTerm}`]
    since = absent ? (since?.term === term ? since : { term, atMs: host.nowMs() }) : undefined
    if (!since || host.nowMs() - since.atMs < unattendedMs) return false
    const why = `the agent on ${absent} is not reporting`
    if (!(await host.permits('fail-over', `transfer leadership to ${self}, because ${why}`))) return true
    since = undefined
    // Only the leader's own member accepts this request.
    await probes.find(({ name }) => name === absent)?.client.moveLeader(memberId)
    host.recordEvent('EtcdLeaderTransferred', `transferred leadership to ${self}, because ${why}`, self)
    return true
  }
}

const describeStep = (step: HealingStep): string =>
  step.do === 'remove'
    ? `remove ${step.host}, because ${step.why}`
    : `${step.do.replace('-', ' ')} ${step.host}`

/** etcd briefly rejects some steps, such as adding a learner right after a reconnect. The next tick decides again. */
async function takeStep(
  step: HealingStep,
  { client }: ObservedPool,
  { pool }: HealingOptions,
  { disconnect, recordEvent }: HealingHost,
): Promise<void> {
  const { host } = step
  const address = pool.find(({ name }) => name === host)?.address ?? ''
  if (step.do === 'remove') {
    await disconnect(address)
    await client.memberRemove(step.id)
    recordEvent('EtcdMemberRemoved', `removed etcd member ${host}: ${step.why}`, host)
  } else if (step.do === 'add-learner') {
    await client.memberAdd({ peerUrls: [peerUrl({ address })], isLearner: true })
    recordEvent('EtcdLearnerAdded', `added ${host} to etcd as a learner`, host)
  } else if (step.do === 'promote') {
    await client.memberPromote(step.id)
    recordEvent('EtcdLearnerPromoted', `promoted ${host} to etcd voter`, host)
  } else {
    await client.moveLeader(step.id)
    recordEvent('EtcdLeaderTransferred', `transferred leadership to ${host}, which reaches more hosts`, host)
  }
}
