import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../../base/errors.ts'
import { isTooNew } from '../../../base/format.ts'
import { decideMember, type MemberStep } from '../../../core/quorum/member.ts'
import { EtcdError } from '../../../kube/etcd/errors.ts'
import { podName } from '../../../kube/etcd/static-pod.ts'
import { StoreConflictError, StoreUnavailableError } from '../../../state/store/store.ts'
import { recordMemberStep } from '../../events/record.ts'
import { isStopped } from '../../stopped.ts'
import { wakeablePause, wakeLoops } from '../../tick.ts'
import { lacksImage } from '../node/images.ts'
import { actOn } from './act.ts'
import { type ObservedMember, observeEtcd } from './observe.ts'
import { runningAs } from './process.ts'
import type { EtcdSeat } from './seat.ts'

const busyPauseMs = 150
const votingPauseMs = 600
const bootstrapPauseMs = 300
const imagePauseMs = 1_000
const idlePauseMs = 10_000
/** A member that has just started or joined serves within this time. */
const startupMs = 15_000

/** Runs one etcd member of this machine's seat: observe, decide, act, repeat. */
export interface EtcdMemberLoop {
  /** True once the member has voted in a formed cluster, until this agent stops it. */
  readonly votes: boolean
  /** Clients have written to it, so an apiserver has run before. */
  readonly written: boolean
  /** Observes again immediately, because a machine or a seat's record changed. */
  wake(): void
}

/** Starts when `ready` (certificates and names) resolves, and runs forever. */
export function runEtcdMember(at: EtcdSeat, ready: Promise<void>): EtcdMemberLoop {
  const part = `etcd ${at.etcd}`
  const observer = observeEtcd(at)
  const pause = wakeablePause()
  let votes = false
  let written = false
  let isWoken = false
  let wasIdle = false
  let lastStep: MemberStep['do'] | undefined

  /** Returns `idle` if the member is healthy, and `advanced` after a step that the next one can follow immediately. */
  async function turn(): Promise<'idle' | 'busy' | 'advanced'> {
    if (isStopped(podName(at.etcd))) {
      votes = false
      at.context.reportWaiting(part, undefined)
      return 'busy'
    }
    const observed = await observer.observe()
    if ('waiting' in observed) {
      at.context.reportWaiting(part, observed.waiting)
      return 'busy'
    }
    const decided = decideMember(observed.observation)
    // The records may come from the store's cache, so observe again before acting on them.
    if (wasIdle && decided.do !== 'idle' && at.context.provider.restMs) {
      wasIdle = false
      return 'busy'
    }
    const step = await limitRestarts(at, decided, observed)
    const isRepeated = step.do === lastStep
    lastStep = step.do
    if (step.do === 'add-learner' && (await lacksImage(at.image))) {
      // etcd allows only one learner, so one that cannot start would hold up the other seats.
      at.context.reportWaiting(part, `cannot add a member: image ${at.image} is missing`)
      await sleep(imagePauseMs)
      return 'busy'
    }
    at.context.reportWaiting(part, step.do === 'idle' ? undefined : `${step.do}: ${step.reason}`)
    const { running, cluster } = observed.observation
    wasIdle = step.do === 'idle'
    // An unhealthy member may be replaced by one with another address.
    if (!cluster?.members.every(({ healthy }) => healthy)) at.context.wake()
    written ||= cluster?.written === true
    // An apiserver without an etcd member gives up after 20 s, and rarely retries before that.
    if (running === 'pod' && isVoter(observed)) votes = true
    // The local apiserver stops too.
    if (step.do === 'set-aside' || step.do === 'restart') votes = false
    // Polling faster does not help a member that has been stuck for a long time.
    const settled = votes || (observed.observation.stalled?.ms ?? 0) > startupMs
    if (step.do === 'idle') return running === 'pod' && cluster !== undefined && settled ? 'idle' : 'busy'
    if (step.do === 'refuse' || step.do === 'stop') recordMemberStep(at.etcd, step)
    else if (step.do !== 'wait') await actOn(at, observer, step, observed)
    // Give the member a moment. If it exits immediately, it must not be started ten times a second.
    if (step.do === 'found') await sleep(bootstrapPauseMs)
    // A bootstrap member has already responded and will be back as a pod shortly. The apiserver waits for it.
    if (step.do === 'start' && running === 'founding' && observed.observation.record.state !== 'learner')
      votes = true
    return isRepeated || step.do === 'wait' ? 'busy' : 'advanced'
  }

  const loop = async (): Promise<never> => {
    await ready
    for (;;) {
      let isIdle = false
      try {
        const outcome = await turn()
        if (outcome === 'advanced') continue
        isIdle = outcome === 'idle'
      } catch (error) {
        at.context.reportWaiting(
          part,
          isExpected(error) ? messageOf(error) : `unexpected: ${messageOf(error)}`,
        )
        // After a conflict, the other seat's record is already there.
        if (!(error instanceof StoreConflictError)) await sleep(busyPauseMs * 2)
      }
      // This also spaces out bursts of wake-ups. Only a member that does not vote yet has an apiserver waiting for it.
      await sleep(votes && wasIdle ? votingPauseMs : busyPauseMs)
      if (isIdle) await rest()
      isWoken = false
    }
  }
  /** Someone may stop the member at any time, and it should be back soon afterwards. */
  async function rest(): Promise<void> {
    const end = performance.now() + idlePauseMs
    while (!isWoken && performance.now() < end && (await runningAs(at.etcd)) === 'pod') await pause()
  }
  void loop()
  return {
    get votes() {
      return votes
    },
    get written() {
      return written
    },
    wake() {
      isWoken = true
      wakeLoops()
    },
  }
}

/** A restart that the gate holds back leaves nothing to do. */
async function limitRestarts(at: EtcdSeat, step: MemberStep, observed: ObservedMember): Promise<MemberStep> {
  let mayRestart = false
  const cause = observed.observation.stalled?.silent ? 'it does not respond' : 'it has not caught up'
  const act = async (): Promise<void> => {
    mayRestart = true
  }
  await at.context.gate.attempt(
    'restart-member',
    step.do === 'restart' ? { reason: cause, act } : undefined,
    at.etcd,
  )
  return step.do === 'restart' && !mayRestart ? { do: 'idle', reason: step.reason } : step
}

/** Whether the local member is a healthy voter. */
function isVoter({ observation: { disk, cluster } }: ObservedMember): boolean {
  const me = disk.kind === 'stamped' && cluster?.members.find(({ id }) => id === disk.stamp.memberId)
  return me ? me.healthy && !me.isLearner : false
}

const isExpected = (error: unknown): boolean =>
  isTooNew(error) ||
  error instanceof StoreConflictError ||
  error instanceof StoreUnavailableError ||
  error instanceof EtcdError
