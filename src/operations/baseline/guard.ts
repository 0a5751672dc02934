import { HoldfastError, hasCode, messageOf } from '../../base/errors.ts'
import { asStep, type Progress } from '../../base/events.ts'
import { retry } from '../../base/until.ts'
import type { Effect } from '../../core/baseline/baseline.ts'
import type { NodeResult } from '../../core/baseline/compare.ts'
import { isRepair } from '../../core/baseline/effects.ts'
import { readBaseline } from '../../kube/workloads/stored-baseline.ts'
import { openCephGate } from '../ceph/gate.ts'
import { type Operation, throwIfStopped } from '../operation.ts'
import { type Comparison, openComparison } from './comparison.ts'
import { type Change, contextOf } from './context.ts'
import { openNodeTester } from './nodes.ts'
import { announce, recordBaseline } from './record.ts'

/** Stops a change that breaks something that worked before it. docs/reference/comparison.md has the rules. */
export interface Guard {
  /**
   * Call it before each batch of disruptive steps. It records a baseline before the first, and compares before the others.
   * If they take nodes down, it waits for Ceph.
   * @throws HoldfastError `regression`, `cluster-incomplete`, `storage-degraded`
   */
  before(effect: Effect): Promise<void>
  /**
   * Call it once a node is cordoned, before its pods are evicted. It moves one replica of each workload that has no other
   * elsewhere. If that does not come up, it uncordons the node.
   * @throws HoldfastError `regression`, `storage-degraded`
   */
  beforeDrain(node: string, progress: Progress): Promise<void>
  /** Tests a node before it is uncordoned. If it fails, it stays cordoned, and the next comparison says why. */
  admits(node: string): Promise<boolean>
  /** Tests these nodes and a peer once, for a caller that judges them itself. Nodes that are not Ready may be missing. */
  test(nodes: readonly string[]): Promise<ReadonlyMap<string, NodeResult>>
  /**
   * Call it when the cluster has not become ready. It cordons the changed nodes that fail their tests.
   * @returns the error, with those nodes and the way back
   */
  abandon(error: HoldfastError): Promise<HoldfastError>
  /**
   * Compares for the last time, and deletes the baseline. That also ends the unfinished change of an earlier run.
   * @throws HoldfastError `regression`, `cluster-incomplete`
   */
  finish(): Promise<void>
}

/** How long the first step waits for an API that does not respond. The change may be what repairs it. */
const recordWithinMs = 10_000

const isUnreadable = (error: unknown): error is HoldfastError =>
  hasCode(error, 'format-too-new', 'record-broken')

const isFinal = (error: unknown): boolean => isUnreadable(error) || !(error instanceof HoldfastError)

export function openGuard(operation: Operation, change: Change): Guard {
  const context = contextOf(operation, change)
  const { broken, withApi, warnOnce } = context
  const tester = openNodeTester(context)
  const pending = new Set(change.steps)
  let comparison: Comparison | undefined
  let hasBegun = false
  let isAnnounced = false
  const repairs = (effect: Effect): boolean => change.isRepair || isRepair(effect, broken)

  const ceph = openCephGate(operation, change.cluster)
  /** The nodes that the current steps may take down. */
  let cleared: readonly string[] = []

  async function awaitCeph(
    nodes: readonly string[],
    isRepairing: boolean,
    removed: readonly string[] = [],
  ): Promise<void> {
    if (nodes.length === 0) return
    const isExpected = comparison !== undefined || change.cluster().declaration.cluster.spec.addons.rook
    await ceph.pass({
      nodes,
      removed,
      timeoutMs: change.drainTimeoutMs,
      mayLackApi: isRepairing || !isExpected,
    })
  }

  /** @param timeoutMs 0 waits neither for the API nor for young pods */
  async function open(timeoutMs: number): Promise<Comparison | undefined> {
    if (comparison) return comparison
    try {
      const record = () => withApi((api) => recordBaseline(context, api, timeoutMs > 0))
      const recorded = await retry(record, { timeoutMs, everyMs: 1_000 }, isFinal)
      if (!isAnnounced) await announce(context, recorded)
      isAnnounced = true
      comparison = openComparison(context, tester, recorded)
    } catch (error) {
      if (isUnreadable(error))
        throw new HoldfastError('record-broken', error.message, {
          remedy: 'To replace it, add --reset-baseline.',
        })
      warnOnce(`Applications are not compared while the API cannot be read: ${messageOf(error)}`, 'record')
    }
    return comparison
  }

  /** Takes no baseline, unless an earlier run has left one. */
  const resume = async (): Promise<Comparison | undefined> =>
    comparison ?? ((await withApi(readBaseline).catch(isUnreadable)) ? open(0) : undefined)

  async function record(effect: Effect): Promise<void> {
    const opened = await open(hasBegun || repairs(effect) ? 0 : recordWithinMs)
    // Replacing an unhealthy machine does not wait for test pods.
    if (!opened || isRepair(effect, broken) || Object.keys(opened.baseline.passed).length > 0) return
    const passed = await tester.record(opened.baseline)
    // A node may have died just before. By now its lease shows that, and its pods must not count.
    if (!hasBegun && !opened.unfinished && Object.values(passed).some(({ length }) => length === 0))
      comparison = undefined
    Object.assign(((await open(0)) ?? opened).baseline, { passed })
    comparison ??= opened
  }

  return {
    async before(effect) {
      await (hasBegun
        ? record(effect)
        : asStep(operation.report, 'baseline', 'Record what works', () => record(effect)))
      hasBegun = true
      throwIfStopped(operation)
      if (!repairs(effect)) await comparison?.compare(effect)
      // Pods keep running while a host gets new settings.
      cleared = effect.action === 'configure-host' ? [] : effect.takes
      const removed = cleared.filter((node) => !effect.changes.includes(node))
      await awaitCeph(cleared, repairs(effect), removed)
      for (const step of effect.steps) pending.delete(step)
      await comparison?.begin(effect, [...pending])
    },
    async beforeDrain(node, progress) {
      if (!cleared.includes(node)) await awaitCeph([node], false)
      await comparison?.beforeDrain(node, progress)
    },
    // A revert does not stop at a node that fails, so it would end up with all of them cordoned.
    admits: async (node) => change.isRepair || ((await (await resume())?.admits(node)) ?? true),
    test: async (names) =>
      (await resume())?.test(names) ??
      (await tester.once({ nodes: {}, passed: {}, changed: [] }, { names })).results,
    abandon: async (error) => (await comparison?.abandon(error)) ?? error,
    finish: async () => (await resume())?.finish(),
  }
}
