import { messageOf } from '../../base/errors.ts'
import type { Progress } from '../../base/events.ts'
import { type Baseline, type Effect, isNew, nodeTests, testsDueOn } from '../../core/baseline/baseline.ts'
import { type NodeFailure, type NodeResult, ownFailures, resultsDue } from '../../core/baseline/compare.ts'
import { failure, warning } from '../../kube/smoke-test/findings.ts'
import { type SmokeTestNode, sample } from '../../kube/smoke-test/nodes.ts'
import { longTimeouts, type SmokeTestOptions, shortTimeouts } from '../../kube/smoke-test/smoke-test.ts'
import { maxNodes, smokeTestNodes } from '../cluster/smoke-test.ts'
import { pause, throwIfStopped } from '../operation.ts'
import type { GuardContext } from './context.ts'
import { describeFailure } from './regression.ts'

/** Each attempt creates a namespace. */
const pauseMs = 5_000

type Known = Pick<Baseline, 'nodes' | 'passed' | 'changed'>

export interface TestRequest {
  names: readonly string[]
  /** Also tests the nodes that have joined since the baseline. */
  withNew?: boolean
  /** Tests a sample even if none has changed. */
  withSample?: boolean
}

interface Attempt {
  results: ReadonlyMap<string, NodeResult>
  failures: NodeFailure[]
}

/** Runs the node tests of one change, and remembers their results. */
export interface NodeTester {
  /** Tests a sample before the first step. */
  record(known: Known): Promise<Baseline['passed']>
  once(known: Known, request: TestRequest): Promise<Attempt>
  /** Tests until `obstacles` finds none, or the deadline has passed. It tests at least once. */
  until(
    known: Known,
    request: TestRequest,
    wait: { deadline: number; progress: Progress; obstacles?: (attempt: Attempt) => NodeFailure[] },
  ): Promise<NodeFailure[]>
  /** The nodes that have passed since they last changed. */
  readonly proven: ReadonlySet<string>
  /** Call it when these steps begin. */
  forget(effect: Pick<Effect, 'takes' | 'changes'>): void
  /** The nodes that have failed a test of their own in their last attempt. */
  faulty(): string[]
}

export function openNodeTester({ operation, cluster, broken, warnOnce }: GuardContext): NodeTester {
  const [loaded, proven, faulty] = [new Set<string>(), new Set<string>(), new Set<string>()]
  /** Their Nodes stay Ready for a while. */
  const removed = new Set<string>()
  let round = 0
  const usable = (all: readonly SmokeTestNode[], { nodes }: Known): SmokeTestNode[] =>
    all.filter(({ name, leftOut }) => !leftOut && !broken.includes(name) && nodes[name] !== false)
  const run = async (options: Pick<SmokeTestOptions, 'choose' | 'limits'>) => {
    const results = await smokeTestNodes(operation, cluster(), options, loaded)
    throwIfStopped(operation)
    return results
  }

  async function record(known: Known): Promise<Baseline['passed']> {
    const options = {
      choose: (all: readonly SmokeTestNode[]) => sample(usable(all, known), maxNodes, 0),
      limits: longTimeouts,
    }
    const results = await run(options).catch((error: unknown) => {
      throwIfStopped(operation)
      warnOnce(`The nodes cannot be tested: ${messageOf(error)}`, 'nodes')
      return new Map<string, NodeResult>()
    })
    const passed = [...results].map(([node, { tests }]) => [
      node,
      nodeTests.filter((test) => tests[test].result === 'passed'),
    ])
    const all = [...results.values()]
    for (const test of nodeTests) {
      const [first] = all
      const isNeedless = test === 'network' && all.length === 1
      if (!first || isNeedless || all.some(({ tests }) => tests[test].result === 'passed')) continue
      warnOnce(
        `The ${test} test does not pass before the change, so it is not compared: ${first.tests[test].reason}`,
      )
      // The other tests need a pod.
      if (test === 'pods') break
    }
    return Object.fromEntries(passed)
  }

  async function attempt(known: Known, request: TestRequest, startMs: number): Promise<Attempt> {
    const { names, withNew, withSample } = request
    let [wanted, notReady] = [names, [] as string[]]
    function choose(listed: readonly SmokeTestNode[]): SmokeTestNode[] {
      const all = listed.filter(({ name }) => !removed.has(name))
      const hasJoined = (name: string): boolean => isNew(known, name) && !proven.has(name)
      const due = all.filter(({ name }) => names.includes(name) || (withNew && hasJoined(name)))
      notReady = due.flatMap(({ name, leftOut }) =>
        leftOut === 'not Ready' && known.nodes[name] ? name : [],
      )
      const own = [
        ...due.filter(({ leftOut }) => leftOut === 'cordoned'),
        ...sample(
          due.filter(({ leftOut }) => !leftOut),
          maxNodes,
          0,
        ),
      ]
      wanted = due.flatMap(({ name, leftOut }) => (leftOut === 'not Ready' ? [] : name))
      const others = usable(all, known).filter((node) => !due.includes(node))
      const peers = own.length > 0 ? 1 : withSample ? maxNodes : 0
      return [...own, ...sample(mostTrusted(others, known, peers), peers, round)]
    }
    round += 1
    const limits = { ...(startMs > shortTimeouts.startMs ? longTimeouts : shortTimeouts), startMs }
    const results = await run({ choose, limits }).catch((error: unknown) => {
      throwIfStopped(operation)
      const nodes = names.length > 0 ? names : Object.keys(known.passed).slice(0, 1)
      return new Map(nodes.map((name) => [name, withoutPod(messageOf(error), false)]))
    })
    const all = new Map<string, NodeResult>(results)
    for (const name of notReady) all.set(name, withoutPod('the node is not Ready', true))
    const failures = resultsDue(known, all, 'failed')
    for (const name of [...wanted, ...notReady]) {
      faulty.delete(name)
      if (ownFailures(name, failures, all).length > 0) faulty.add(name)
      if (failures.length === 0 && testsDueOn(known, name).length > 0) proven.add(name)
    }
    if (failures.length === 0)
      for (const { node, test, reason } of resultsDue(known, all, 'warning'))
        if (wanted.includes(node) && (test !== 'network' || all.size > 1))
          warnOnce(`The ${test} test was inconclusive on ${node}: ${reason}`)
    return { results: all, failures }
  }

  return {
    record,
    proven,
    forget({ takes, changes }) {
      for (const name of [...takes, ...changes]) for (const set of [proven, faulty]) set.delete(name)
      for (const name of takes) if (!changes.includes(name)) removed.add(name)
    },
    faulty: () => [...faulty],
    once: (known, request) => attempt(known, request, longTimeouts.startMs),
    async until(known, request, { deadline, progress, obstacles = ({ failures }) => failures }) {
      // Nothing passed before, so nothing can regress.
      if (testsDueOn(known, '').length === 0) return []
      for (;;) {
        const leftMs = Math.max(shortTimeouts.startMs, deadline - performance.now())
        const found = obstacles(await attempt(known, request, Math.min(leftMs, longTimeouts.startMs)))
        const [first] = found
        if (!first || performance.now() + pauseMs >= deadline) return found
        progress(describeFailure(first))
        await pause(operation, pauseMs)
      }
    },
  }
}

/** The best peers have passed every test, and have not changed since. */
function mostTrusted(nodes: readonly SmokeTestNode[], known: Known, count: number): SmokeTestNode[] {
  const { passed, changed } = known
  const working = nodes.filter(({ name }) => passed[name]?.length === nodeTests.length)
  const unchanged = working.filter(({ name }) => !changed.includes(name))
  // Any other node may have been broken before.
  const tested = nodes.filter(
    ({ name }) => passed[name]?.length || changed.includes(name) || isNew(known, name),
  )
  return (
    [unchanged, working].find(({ length }) => length >= count) ?? (tested.length > 0 ? tested : [...nodes])
  )
}

function withoutPod(reason: string, hadPod: boolean): NodeResult {
  const rest = warning('skipped: no pod has started')
  return { hadPod, tests: { pods: failure(reason), dns: rest, service: rest, network: rest } }
}
