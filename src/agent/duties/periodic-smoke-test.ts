import { messageOf } from '../../base/errors.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import type { Sample } from '../../kube/monitoring/exposition.ts'
import { type Finding, failure } from '../../kube/smoke-test/findings.ts'
import { deleteSharedNamespace, sweep } from '../../kube/smoke-test/namespaces.ts'
import type { SmokeTestResult } from '../../kube/smoke-test/smoke-test.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import { print } from '../program.ts'
import type { SmokeTestRequest } from '../tasks/smoke-test.ts'
import { runInTransientUnit } from './keep-backups.ts'

export const smokeTestTickMs = 60_000
const ticksPerSmokeTest = 5
const clusterWideSteps = ['secrets', 'namespace']
const runsPerHour = 60 / ticksPerSmokeTest
/** Confirms a failure of the cluster-wide steps before it fires the alert. */
const immediateRetries = 3

/** The cluster-wide steps run daily, and hourly while they keep failing. */
const runsBetweenFullTests = (failures: number): number =>
  failures === 0 ? 24 * runsPerHour : failures <= immediateRetries ? 1 : runsPerHour

export interface SmokeTestRunner {
  /**
   * The coordinating master calls it once a minute. It never throws and reports nothing as waiting, because `validate`
   * runs its own smoke test.
   */
  tick(): Promise<void>
  /** Call when another master becomes the coordinator. */
  forget(): void
}

interface SmokeTestDependencies {
  api(): Promise<KubeApi>
  declared(): Promise<ClusterSpec>
  /** Runs the `trial` task in a separate process, to keep the agent's memory use low. */
  run?(request: SmokeTestRequest): Promise<unknown>
}

let samples: Sample[] = []

/** The result of this master's last smoke test, while it coordinates. */
export const smokeTestSamples = (): Sample[] => samples

/**
 * Runs the smoke test periodically, rotating through the nodes, and cleans up after interrupted runs.
 * @action prune-backups
 */
export function smokeTestRunner({
  api,
  declared,
  run = (request) => runInTransientUnit('trial', request),
}: SmokeTestDependencies): SmokeTestRunner {
  let ticks = 0
  let from = ''
  /** The last test with all steps. It survives `forget`, so that leader elections cause no additional ones. */
  let full = { steps: [] as [string, Finding][], failures: 0, dueInRuns: 0 }

  async function tryNext(): Promise<void> {
    const { spec } = await declared()
    if (spec.periodicTrial === false) {
      samples = []
      return deleteSharedNamespace(await api())
    }
    full.dueInRuns -= 1
    const podsOnly = full.dueInRuns > 0
    const { findings, nodes } = await run({ networking: spec.networking, from, podsOnly }).then(
      (answer) => answer as SmokeTestResult,
      // Report a failure, so that the previous result is not served in its place.
      (error: unknown) => ({ findings: { pods: failure(messageOf(error)) }, nodes: [] }),
    )
    const [node = from, next = node] = nodes
    const steps = Object.entries(findings)
    for (const [step, { result, reason }] of steps)
      if (result !== 'passed') print(`smoke test: ${step}: ${result}: ${reason}`)
    if (!podsOnly) {
      const own = steps.filter(([step]) => clusterWideSteps.includes(step))
      const hasFailed = own.length === 0 || own.some(([, { result }]) => result === 'failed')
      const failures = hasFailed ? full.failures + 1 : 0
      full = { steps: own, failures, dueInRuns: runsBetweenFullTests(failures) }
    }
    samples = [
      ...[...new Map([...full.steps, ...steps])].map(
        ([step, { result }]): Sample => ['holdfast_trial_result', 1, { step, result, node }],
      ),
      ['holdfast_trial_timestamp_seconds', Math.floor(Date.now() / 1000)],
    ]
    // Keep testing a failing node, so that the alert lasts as long as the fault.
    from = steps.some(([step, { result }]) => result === 'failed' && !clusterWideSteps.includes(step))
      ? node
      : next
  }

  return {
    async tick() {
      ticks += 1
      try {
        if (ticks % ticksPerSmokeTest === 0) await tryNext()
        await sweep(await api())
      } catch (error) {
        print(`smoke test: ${messageOf(error)}`)
      }
    },
    forget() {
      ticks = 0
      // The fault may be fixed by the time this master coordinates again.
      if (full.failures > 0) full.dueInRuns = 0
      samples = []
    },
  }
}
