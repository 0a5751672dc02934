import { setMaxListeners } from 'node:events'
import type { KubeApi } from '../../../kube/api/api.ts'
import { isReady, type Node } from '../../../kube/api/objects.ts'
import type { HeldLock } from '../../../state/store/lock.ts'
import type { AgentContext } from '../../context.ts'
import { recordEvent } from '../../events/record.ts'
import type { Objects } from '../../object-watch.ts'
import { repeat } from '../../scheduler.ts'
import { alignedPauseMs, sleepUnlessAborted, tick } from '../../tick.ts'
import { agentLock } from './agent-lock.ts'
import { type Observation, type Round, startDuty } from './duty.ts'
import { joiningMachines } from './join-tokens.ts'
import { watchRequests } from './kubelet-requests.ts'
import { duties } from './list.ts'
import { phasesDuty } from './phases-duty.ts'

const termMs = 15_000
const busyPauseMs = 500
const idlePauseMs = 5_000
const waitingPauseMs = 2_000
/** A booting machine needs its join token about two seconds after it is listed. */
const pollIntervalMs = 1_000
/** In a new cluster, other duties have no permissions until the phases have run. They wait at most this long. */
const bootstrapWaitMs = 30_000

/**
 * Acquires the coordinator lock when it is free, and starts a round of duties every few seconds while
 * holding it. It never waits for a duty. Never returns.
 *
 * The lock is renewed at most once per round, not before each action. It is safe for two masters to overlap because one
 * of them was paused: deleted names are never reused, an apiserver renews its lease, and writes are
 * either identical or conditional.
 */
export async function runDuties(
  context: AgentContext,
  api: () => Promise<KubeApi>,
  nodes: () => Objects<Node> | undefined,
): Promise<never> {
  const { restMs = 0 } = context.provider
  const lock = agentLock(context, 'duties', termMs + 3 * restMs)
  let renewedMs = 0
  let held: HeldLock | undefined
  let term: { runRound(): void; end(): void } | undefined
  let rounds = 0
  /** This master does not take the lock before this time. */
  let yieldUntilMs = 0
  let wakeUp = new AbortController()
  void watchRequests(api, () => {
    if (held) wakeUp.abort()
  })
  let pauseMs = waitingPauseMs
  return repeat(context, 'duties', rest, async () => {
    pauseMs = waitingPauseMs
    wakeUp = new AbortController()
    held = await hold(held)
    if (held) {
      term ??= beginTerm()
      term.runRound()
      // A new cluster changes every second; an old one does not.
      pauseMs = rounds < 40 || !allReady() ? busyPauseMs : idlePauseMs
    } else {
      term?.end()
      term = undefined
    }
  })

  function beginTerm(): { runRound(): void; end(): void } {
    recordEvent('CoordinatorElected', 'this master now coordinates the cluster')
    const ended = new AbortController()
    setMaxListeners(0, ended.signal)
    const given = { context, api, signal: ended.signal, stepDown }
    const sinceMs = performance.now()
    let others: ((round: Round) => void)[] | undefined
    const startOthers = (): void => {
      if (others || ended.signal.aborted) return
      others = duties.map((duty) => startDuty(duty, given, newRound))
      wakeUp.abort()
    }
    const phases = startDuty(phasesDuty(startOthers), given, newRound)
    return {
      runRound() {
        if (performance.now() - sinceMs > bootstrapWaitMs) startOthers()
        const round = newRound()
        for (const run of [phases, ...(others ?? [])]) run(round)
        if (others) rounds += 1
      },
      end: () => ended.abort(),
    }
  }

  function stepDown(): void {
    // The other masters may have the lock's record cached for another `restMs`.
    yieldUntilMs = performance.now() + termMs + restMs
    wakeUp.abort()
  }

  function newRound(): Round {
    let observation: Promise<Observation> | undefined
    const observe = async (): Promise<Observation> => {
      const known = nodes()
      return { nodes: known && new Map(known), machines: await context.provider.machines() }
    }
    return () => {
      observation ??= observe()
      return observation
    }
  }

  /** Returns early when a kubelet requests a certificate or a machine is waiting to join. */
  async function rest(): Promise<void> {
    if (!held) return tick(pauseMs)
    const end = performance.now() + pauseMs
    const machines = () => context.listUnconfirmedMachines().catch(() => [])
    do {
      const pause = Math.max(0, Math.min(pollIntervalMs, end - performance.now()))
      await sleepUnlessAborted(alignedPauseMs(pause, performance.now()), wakeUp.signal)
      if (wakeUp.signal.aborted || performance.now() >= end) return
    } while (joiningMachines({ nodes: nodes(), machines: await machines() }).length === 0)
  }

  async function hold(present: HeldLock | undefined): Promise<HeldLock | undefined> {
    if (performance.now() < yieldUntilMs) {
      // If this fails, the lock expires.
      await present?.release().catch(() => {})
      return undefined
    }
    if (present && performance.now() - renewedMs < restMs) return present
    const askedMs = performance.now()
    if (await present?.renew()) {
      renewedMs = askedMs
      return present
    }
    const taken = await lock.acquire()
    return taken.acquired ? taken.lock : undefined
  }

  function allReady(): boolean {
    const known = [...(nodes()?.values() ?? [])]
    return known.length > 0 && known.every(isReady)
  }
}
