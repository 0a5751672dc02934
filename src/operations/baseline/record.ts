import { warn } from '../../base/events.ts'
import { type Baseline, resumedBaseline } from '../../core/baseline/baseline.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { collect } from '../../kube/api/collect.ts'
import { isReady, type Node } from '../../kube/api/objects.ts'
import type { ObservedWorkload } from '../../kube/workloads/read.ts'
import { readBaseline } from '../../kube/workloads/stored-baseline.ts'
import { surveyWorkloads } from '../../kube/workloads/survey.ts'
import { andList, truncated } from '../../spec/nearest.ts'
import { recordEvent } from '../events/record.ts'
import { acceptsOutageOf } from '../operation.ts'
import type { GuardContext } from './context.ts'
import { maxNamed } from './regression.ts'

export interface Recorded {
  baseline: Baseline
  /** As an earlier run left it. */
  unfinished: Baseline | undefined
  observed: ReadonlyMap<string, ObservedWorkload>
}

/** Takes a baseline of the workloads, or continues that of an unfinished change. It stores nothing. */
export async function recordBaseline(context: GuardContext, api: KubeApi): Promise<Recorded> {
  const { operation, broken } = context
  const { report, comparison: { acceptedOutages = [], resetsBaseline } = {} } = operation
  const note = (message: string): void => report({ type: 'note', message })
  const [unfinished, { observed, workloads }, nodes] = await Promise.all([
    resetsBaseline ? undefined : readBaseline(api),
    surveyWorkloads(api, context),
    collect(api, '/api/v1/nodes', (node: Node) => {
      const name = node.metadata?.name ?? ''
      return [[name, isReady(node) && !broken.includes(name)] as const]
    }),
  ])
  const baseline: Baseline = unfinished
    ? resumedBaseline(structuredClone(unfinished), { workloads })
    : {
        recordedAt: new Date().toISOString(),
        workloads,
        nodes: Object.fromEntries(nodes),
        passed: {},
        changed: [],
        suspects: [],
        pending: [],
      }
  if (unfinished)
    note(`An earlier change did not finish, so its baseline of ${unfinished.recordedAt} applies.`)

  const accepted = [...observed.keys()].filter((key) => acceptsOutageOf(operation, key))
  for (const key of accepted) delete baseline.workloads[key]
  if (accepted.length < acceptedOutages.length)
    warn(report, `--accept-outage matches only these workloads: ${accepted.join(', ') || 'none'}`)
  const overrides = [
    ...acceptedOutages.map((key) => `--accept-outage ${key}`),
    ...(resetsBaseline ? ['--reset-baseline'] : []),
  ]
  if (overrides.length > 0)
    await recordEvent(operation, context.cluster().name, {
      reason: 'OverrideComparison',
      message: overrides.join(' '),
    })

  const unwell = Object.entries(baseline.workloads).flatMap(([key, { ready, desired, wasCrashing }]) =>
    wasCrashing || ready < desired ? key : [],
  )
  if (unwell.length > 0) note(`Not fully healthy before the change: ${andList(truncated(unwell, maxNamed))}`)
  return { baseline, unfinished, observed }
}
