import { messageOf } from '../../base/errors.ts'
import { mapLimit } from '../../base/pool.ts'
import { type Baseline, isSuspect } from '../../core/baseline/baseline.ts'
import { writeBaseline } from '../../kube/workloads/stored-baseline.ts'
import type { GuardContext } from './context.ts'
import { cordonUnlessLast } from './cordon.ts'
import type { NodeTester } from './nodes.ts'
import { maxNamed, type Regression, regressionError } from './regression.ts'
import { describeLag, explain, type Lagging } from './workloads.ts'

export interface Found extends Pick<Regression, 'isDone' | 'failures' | 'undrained'> {
  lagging: readonly Lagging[]
}

/** Leaves the cluster so that a stopped change does no more harm, and can be resumed. */
export interface Stopper {
  store(): Promise<void>
  /** @returns the nodes that are cordoned now */
  hold(nodes: readonly string[]): Promise<string[]>
  /** Cordons the changed nodes that have failed their tests. */
  holdSuspects(): Promise<string[]>
  /** @throws HoldfastError `regression` */
  stop(found: Found): Promise<never>
}

export function openStopper(context: GuardContext, tester: NodeTester, baseline: Baseline): Stopper {
  const { withApi, warnOnce } = context

  const store = (): Promise<void> =>
    withApi((api) => writeBaseline(api, baseline)).catch((error: unknown) =>
      warnOnce(`The baseline was not stored, so a rerun would take a new one: ${messageOf(error)}`, 'store'),
    )

  async function hold(names: readonly string[]): Promise<string[]> {
    const held = names.length > 0 ? await withApi((api) => cordonUnlessLast(api, names)).catch(() => []) : []
    baseline.suspects = [...new Set([...baseline.suspects, ...held])]
    await store()
    return held
  }

  /** A fault of the whole cluster must not cordon every node, so only the last ones to change count. */
  const suspectsAmong = (nodes: readonly string[]): string[] =>
    nodes.filter((node) => isSuspect(baseline, node))

  async function stop({ lagging, ...found }: Found): Promise<never> {
    for (const { key } of lagging) Object.assign(baseline.workloads[key] ?? {}, { hasRegressed: true })
    const named = lagging.slice(0, maxNamed)
    const workloads = await withApi((api) => mapLimit(named, 1, (one) => explain(api, one))).catch(() =>
      named.map((one) => ({ key: one.key, text: describeLag(one), nodes: [] })),
    )
    const ofPods = workloads.flatMap(({ nodes }) => nodes)
    // A changed node may have passed a comparison while it was empty, and have got these pods only from a drain.
    const hasMovedPods = found.undrained !== undefined || !!baseline.lastStep?.takes.length
    const cordoned = await hold([
      ...suspectsAmong([...tester.faulty(), ...ofPods]),
      ...ofPods.filter((node) => hasMovedPods && baseline.changed.includes(node)),
    ])
    throw regressionError({
      ...found,
      cluster: context.cluster().name,
      step: baseline.lastStep,
      workloads,
      others: lagging.length - named.length,
      cordoned,
    })
  }

  return { store, hold, holdSuspects: () => hold(suspectsAmong(tester.faulty())), stop }
}
