import { HoldfastError, messageOf } from '../../base/errors.ts'
import { asStep, asWait, type Progress } from '../../base/events.ts'
import {
  afterBeginning,
  afterPassing,
  afterSparing,
  type Baseline,
  type Effect,
} from '../../core/baseline/baseline.ts'
import { type NodeFailure, type NodeResult, ownFailures } from '../../core/baseline/compare.ts'
import { isWayBack } from '../../core/baseline/effects.ts'
import { KubeApiError } from '../../kube/api/api.ts'
import { uncordon } from '../../kube/drain/cordon.ts'
import { shortTimeouts } from '../../kube/smoke-test/smoke-test.ts'
import { deleteBaseline } from '../../kube/workloads/stored-baseline.ts'
import { pause } from '../operation.ts'
import { openCanaries } from './canaries.ts'
import type { GuardContext } from './context.ts'
import type { NodeTester, TestRequest } from './nodes.ts'
import type { Recorded } from './record.ts'
import { listed, withWayBack } from './regression.ts'
import { openStopper } from './stop.ts'
import { describeLag, type Lagging, openComparer } from './workloads.ts'

const pollMs = 500
const noWait = { deadline: 0, progress: (): void => {} }

/** Compares a cluster with one baseline, for as long as a command runs. See `Guard` for the other methods. */
export interface Comparison extends Pick<Recorded, 'baseline' | 'unfinished'> {
  /** Notes that these steps begin, and stores the baseline. */
  begin(effect: Effect, pending: readonly string[]): Promise<void>
  /** @throws HoldfastError `regression`, `cluster-incomplete` */
  compare(next: Effect | 'end'): Promise<void>
  beforeDrain(node: string, progress: Progress): Promise<void>
  admits(node: string): Promise<boolean>
  test(nodes: readonly string[]): Promise<ReadonlyMap<string, NodeResult>>
  abandon(error: HoldfastError): Promise<HoldfastError>
  finish(): Promise<void>
}

interface RunningSteps {
  effect: Effect
  /** As it was before they began. */
  former: Baseline
  /** Parallel drains move their canaries in turn, or each would evict one of the same workload. */
  canaries: Promise<void>
  /** The nodes that are cordoned, and whose drains have not begun. */
  waiting: Set<string>
}

export function openComparison(context: GuardContext, tester: NodeTester, recorded: Recorded): Comparison {
  const { operation, withApi, warnOnce, timeoutMs } = context
  const { baseline, unfinished } = recorded
  // What an earlier run broke may look unchanged to this one.
  const comparer = openComparer(unfinished ? new Map() : recorded.observed)
  const { store, hold, holdSuspects, stop } = openStopper(context, tester, baseline)
  const moveCanaries = openCanaries(context, baseline)
  const untested = new Set(baseline.suspects)
  /** The steps that a regression may stop, unlike those of a repair or a way back. */
  const stoppable = new WeakSet<Effect>()
  let running: RunningSteps | undefined
  /** Whether a node test has passed since the network may last have changed. */
  let isTested = !unfinished
  let hasPassed = false
  let updatedPods = 0
  /** What `admits` has already waited for in vain. */
  let lasting: NodeFailure[] = []

  const hasNodeTests = (): boolean => Object.values(baseline.passed).some(({ length }) => length > 0)

  const pollOnce = (): Promise<Lagging[]> =>
    withApi((api) => comparer.poll(api, baseline, new Set(), false)).catch(() => [])

  const dueTests = (): TestRequest => ({
    names: [...untested].filter((name) => !tester.proven.has(name)),
    withNew: true,
    withSample: !isTested,
  })

  /** Tests the nodes that have changed or joined, and uncordons those that pass. */
  async function testNodes(isLast: boolean, progress: Progress): Promise<void> {
    const wait = { deadline: performance.now() + timeoutMs, progress }
    const failures = lasting.length > 0 ? lasting : await tester.until(baseline, dueTests(), wait)
    if (failures.length > 0) {
      const short = (await pollOnce()).filter(({ verdict }) => verdict.state === 'short')
      return stop({ isDone: isLast, failures, lagging: short })
    }
    isTested = true
    untested.clear()
    for (const name of baseline.suspects) await withApi((api) => uncordon(api, name))
  }

  /** Waits until the workloads have recovered. A rollout of Holdfast's own gets more time as long as it advances. */
  async function awaitWorkloads(isLast: boolean, progress: Progress): Promise<void> {
    const recovered = new Set<string>()
    let deadline = performance.now() + timeoutMs
    for (;;) {
      const beganMs = performance.now()
      const found = await withApi((api) =>
        comparer.poll(api, baseline, recovered, isLast && context.awaitsRollouts),
      ).catch(messageOf)
      if (comparer.updatedPods() > updatedPods) {
        updatedPods = comparer.updatedPods()
        isTested = false
        deadline = performance.now() + timeoutMs
      }
      const [first] = typeof found === 'string' ? [found] : found.map(describeLag)
      // If no pod started before the change either, as with a full etcd, the next step may be what brings the API back.
      if (first === undefined || (typeof found === 'string' && !isLast && !hasNodeTests())) return
      if (beganMs >= deadline) {
        if (typeof found !== 'string') return stop({ isDone: isLast, failures: [], lagging: found })
        throw new HoldfastError(
          'cluster-incomplete',
          `Cannot tell whether the applications still work: ${found}`,
          {
            remedy: 'Once the API responds, rerun the command.',
          },
        )
      }
      progress(first)
      // A large cluster's apiserver gets a longer break.
      await pause(operation, Math.max(pollMs, performance.now() - beganMs))
    }
  }

  /** Whether an earlier run has broken something that these steps may put right. It does not wait for a recovery. */
  async function mayRevert(next: Effect): Promise<boolean> {
    // A way back that has failed on one node is no better for the next.
    if (!unfinished || hasPassed || !isWayBack(next, unfinished) || lasting.length > 0) return false
    if ((await pollOnce()).length > 0 || tester.faulty().length > 0) return true
    return (await tester.until(baseline, dueTests(), noWait)).length > 0
  }

  async function compare(next: Effect | 'end'): Promise<void> {
    const isLast = next === 'end'
    if (!isLast && (await mayRevert(next))) return
    if (!isLast) stoppable.add(next)
    if (!running && !unfinished) return
    const testsNodes = isLast || next.takes.length > 0 || lasting.length > 0
    // Most steps break nothing, and need no line of output. If the API is down, the next step may bring it back.
    if (!testsNodes && (await pollOnce()).length === 0) return
    await asStep(operation.report, 'compare', 'Check that applications still work', async (progress) => {
      // The workloads' status may be stale until a test pod has shown that the controllers run.
      if (testsNodes) await testNodes(isLast, progress)
      await awaitWorkloads(isLast, progress)
      // A new kube-proxy or pod network has only now reached every node.
      if (isLast && !isTested && context.awaitsRollouts) await testNodes(isLast, progress)
    })
    if (!testsNodes) return
    hasPassed = true
    Object.assign(baseline, afterPassing(baseline, [...tester.proven]))
  }

  async function awaitCanaries(steps: RunningSteps, node: string, progress: Progress): Promise<void> {
    const { effect, former, waiting } = steps
    const lagging = await moveCanaries(node, effect, progress)
    if (lagging.length === 0) return void waiting.delete(node)
    // The application is known to work on these nodes, so its canary may have to return to one.
    for (const name of waiting) await withApi((api) => uncordon(api, name)).catch(() => {})
    Object.assign(baseline, afterSparing(baseline, former, effect, [...waiting]))
    await stop({ isDone: false, failures: [], lagging, undrained: node })
  }

  return {
    baseline,
    unfinished,
    compare,
    async beforeDrain(node, progress) {
      const steps = running
      if (!steps || !stoppable.has(steps.effect)) return
      steps.waiting.add(node)
      const turn = steps.canaries.then(() => awaitCanaries(steps, node, progress))
      // A drain tries again after an error of the API.
      steps.canaries = turn.catch((error: unknown) => (error instanceof KubeApiError ? undefined : turn))
      await steps.canaries.then(() => turn)
    },

    async begin(effect, pending) {
      running = { effect, former: { ...baseline }, canaries: Promise.resolve(), waiting: new Set() }
      lasting = []
      isTested &&= effect.onlyAddsMachines
      tester.forget(effect)
      for (const node of effect.takes) untested.delete(node)
      for (const node of effect.changes) untested.add(node)
      Object.assign(baseline, afterBeginning(baseline, effect), { pending })
      await store()
    },

    async admits(node) {
      // A step that only uncordons may come before a repair, so it does not wait.
      const isOwnStep = running?.effect.takes.includes(node) === true
      const deadline = performance.now() + (isOwnStep ? timeoutMs : 0)
      const test = (progress: Progress): Promise<NodeFailure[]> =>
        tester.until(
          baseline,
          { names: [node] },
          { deadline, progress, obstacles: ({ failures, results }) => ownFailures(node, failures, results) },
        )
      const failures = await asWait(
        operation.report,
        `test ${node}`,
        `Test pods on ${node}`,
        test,
        ({ length }) => length === 0,
      )
      isTested ||= tester.proven.has(node)
      untested.add(node)
      if (failures.length === 0) return true
      if (isOwnStep) lasting.push(...failures)
      await hold([node])
      return false
    },

    async test(names) {
      const { results } = await tester.once(baseline, { names })
      isTested ||= names.some((name) => tester.proven.has(name))
      return results
    },

    async abandon(error) {
      // A wait for the cluster may have timed out before it came to test a new machine that has had time to start.
      if (tester.faulty().length === 0 && timeoutMs > shortTimeouts.startMs)
        await tester.until(baseline, { names: [], withNew: true }, noWait)
      const cordoned = await holdSuspects()
      if (cordoned.length === 0) return error
      return withWayBack(error, { cluster: context.cluster().name, step: baseline.lastStep, cordoned })
    },

    async finish() {
      await compare('end')
      if (running && Object.keys(baseline.passed).length === 0)
        operation.report({
          type: 'note',
          message: 'Connections were not compared, because no node was tested before.',
        })
      for (const [how, found] of Map.groupBy(comparer.foreign, ([, how]) => how)) {
        const keys = found.map(([key]) => key)
        const why =
          how === 'without a node' ? 'no node matches it any more' : `something else ${how} it meanwhile`
        warnOnce(`Not compared, because ${why}: ${listed(keys)}`)
      }
      await withApi(deleteBaseline).catch((error: unknown) =>
        warnOnce(`The baseline was not deleted, so the next change is compared with it: ${messageOf(error)}`),
      )
    },
  }
}
