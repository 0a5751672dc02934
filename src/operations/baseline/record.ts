import { warn } from '../../base/events.ts'
import { type Baseline, resumedBaseline } from '../../core/baseline/baseline.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { readBaseline } from '../../kube/workloads/stored-baseline.ts'
import { type Survey, surveyWorkloads } from '../../kube/workloads/survey.ts'
import { recordEvent } from '../events/record.ts'
import { acceptsOutageOf, type Operation, pause } from '../operation.ts'
import type { GuardContext } from './context.ts'
import { listed } from './regression.ts'

export interface Recorded extends Pick<Survey, 'observed' | 'unseen'> {
  baseline: Baseline
  /** As an earlier run left it. */
  unfinished: Baseline | undefined
}

/** Takes a baseline of the workloads, or continues that of an unfinished change. It stores nothing. */
export async function recordBaseline(
  context: GuardContext,
  api: KubeApi,
  mayWait = false,
): Promise<Recorded> {
  const { operation } = context
  async function settledSurvey(): Promise<Survey> {
    const first = await surveyWorkloads(api, context)
    if (!mayWait || first.settlesInMs <= 0) return first
    // A pod that has only just started may be about to crash, which would not be the change's fault.
    await pause(operation, first.settlesInMs)
    return surveyWorkloads(api, context)
  }
  const [unfinished, survey] = await Promise.all([
    operation.comparison?.resetsBaseline ? undefined : readBaseline(api),
    settledSurvey(),
  ])
  return baselineOf(operation, survey, unfinished)
}

/** Leaves out the workloads whose outage the user accepts. */
export function baselineOf(operation: Operation, survey: Survey, unfinished: Baseline | undefined): Recorded {
  const { observed, workloads, nodes, unseen } = survey
  const baseline: Baseline = unfinished
    ? resumedBaseline(structuredClone(unfinished), { workloads })
    : {
        recordedAt: new Date().toISOString(),
        workloads,
        nodes,
        passed: {},
        changed: [],
        suspects: [],
        pending: [],
      }
  for (const key of observed.keys()) if (acceptsOutageOf(operation, key)) delete baseline.workloads[key]
  return { baseline, unfinished, observed, unseen }
}

/** Tells the user what the comparison will leave out, and records the overrides. */
export async function announce(
  { operation, cluster }: GuardContext,
  recorded: Recorded,
  when = 'before the change',
): Promise<void> {
  const { report, comparison: { acceptedOutages = [], resetsBaseline } = {} } = operation
  const { baseline, unfinished, observed, unseen } = recorded
  const note = (message: string): void => report({ type: 'note', message })
  if (unfinished)
    note(`An earlier change did not finish, so its baseline of ${unfinished.recordedAt} applies.`)
  const unwell = Object.entries(baseline.workloads).flatMap(([key, { ready, desired, crashing }]) =>
    crashing || ready < desired ? key : [],
  )
  if (unwell.length > 0) note(`Not fully healthy ${when}: ${listed(unwell)}`)
  if (unseen.length > 0) warn(report, `Not compared, because of their kind: ${listed(unseen)}`)
  const accepted = [...observed.keys()].filter((key) => acceptsOutageOf(operation, key))
  // A CephCluster is for the wait for Ceph, and has no workload of its own.
  if (accepted.length < acceptedOutages.filter((key) => !/\/CephCluster\//i.test(key)).length)
    warn(report, `--accept-outage matches only these workloads: ${accepted.join(', ') || 'none'}`)
  const message = [
    ...acceptedOutages.map((key) => `--accept-outage ${key}`),
    ...(resetsBaseline ? ['--reset-baseline'] : []),
  ].join(' ')
  if (message) await recordEvent(operation, cluster().name, { reason: 'OverrideComparison', message })
}
