import { randomInt } from 'node:crypto'
import { architecture } from '../../assets/architecture.ts'
import { messageOf } from '../../base/errors.ts'
import { warn } from '../../base/events.ts'
import type { CheckResult } from '../../control-plane/checks/check.ts'
import { failed, notChecked, passed } from '../../control-plane/checks/check.ts'
import type { ApiContext } from '../../control-plane/checks/context.ts'
import { reporting, stoppedMachines } from '../../control-plane/checks/stopped.ts'
import { admissionTimeoutMs } from '../../kube/api/admission.ts'
import { undiscoveredIn } from '../../kube/smoke-test/causes.ts'
import type { Finding, SmokeTestStep } from '../../kube/smoke-test/findings.ts'
import { failure, smokeTestSteps, warning } from '../../kube/smoke-test/findings.ts'
import { type SmokeTestNode, sample, toSmokeTestNode } from '../../kube/smoke-test/nodes.ts'
import type { SmokeTestOptions, TestedNode } from '../../kube/smoke-test/smoke-test.ts'
import { longTimeouts, runSmokeTest, shortTimeouts, testNodes } from '../../kube/smoke-test/smoke-test.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import type { Cluster, Operation } from '../operation.ts'

const titles: Record<SmokeTestStep | 'api', string> = {
  pods: 'Pods are scheduled and start',
  dns: 'Pods resolve DNS names',
  service: 'Pods reach a Service',
  network: 'Pods reach pods on other nodes',
  api: 'Pods reach the API',
  secrets: 'Secrets can be written and listed',
  namespace: 'A namespace can be deleted',
}

export const maxNodes = 12
export const apiLimits = { timeoutMs: 5_000, writeTimeoutMs: admissionTimeoutMs }

const asCheck = (step: keyof typeof titles, { result, reason, isVacuous }: Finding): CheckResult => ({
  name: `trial-${step}`,
  title: titles[step],
  ...{ passed, warning: notChecked, failed }[isVacuous ? 'warning' : result](
    reason.replace(/^skipped: /, ''),
  ),
})

/** Runs the smoke test as `validate` checks. Returns none if the API is unreachable, which other checks report. */
export async function smokeTestChecks(
  operation: Operation,
  cluster: Cluster,
  context: ApiContext,
  { isPatient }: { isPatient: boolean },
): Promise<CheckResult[]> {
  const nodes = await context.nodes().catch(() => undefined)
  if (!nodes) return []
  try {
    const offset = randomInt(2 ** 20)
    const options: SmokeTestOptions = {
      networking: cluster.declaration.cluster.spec.networking,
      choose: (usable) => sample(usable, maxNodes, offset),
      leftOut: await knownToBeDown(context),
      limits: isPatient ? longTimeouts : shortTimeouts,
      testsApi: true,
      signal: operation.stop,
    }
    const run = (mayPull = false) =>
      withAdminApi(cluster, (api) => runSmokeTest(api, { ...options, mayPull }), apiLimits)
    const first = await run()
    const lacking = nodes.filter(({ metadata }) => first.withoutBusybox.includes(metadata?.name ?? ''))
    await loadBusybox(
      operation,
      cluster,
      lacking.map((node) => toSmokeTestNode(node)),
    )
    const { findings } = lacking.length > 0 && !operation.stop.aborted ? await run(true) : first
    // The built-in metrics-server starts late, or waits for a pod network. Its own check decides if that is a fault.
    const { reason } = findings.namespace
    if (
      context.declaration.cluster.spec.addons.metricsServer &&
      undiscoveredIn(reason).join() === 'metrics.k8s.io'
    )
      findings.namespace = warning(reason)
    return [
      ...smokeTestSteps.map((step) => asCheck(step, findings[step])),
      ...(findings.api ? [asCheck('api', findings.api)] : []),
    ]
  } catch (error) {
    return [asCheck('pods', failure(messageOf(error)))]
  }
}

/** Their Nodes stay Ready for a while, and other checks report them. */
async function knownToBeDown(context: ApiContext): Promise<Map<string, string>> {
  const { machines } = await context.inventory()
  const stopped = await stoppedMachines(context, reporting)
  return new Map(
    machines.flatMap(({ id, state }): [string, string][] => {
      if (stopped.has(id)) return [[id, 'stopped on purpose']]
      return state === 'running' ? [] : [[id, 'down']]
    }),
  )
}

/** Holdfast's sandbox image has BusyBox, but the official one on existing hosts does not. */
export async function loadBusybox(
  operation: Operation,
  cluster: Cluster,
  lacking: readonly SmokeTestNode[],
): Promise<void> {
  const { home, report, stop } = operation
  const nodes = lacking.filter(({ runsContainerd }) => runsContainerd)
  if (nodes.length === 0 || stop.aborted) return
  const [{ remoteSoftware }, { loadImage }] = await Promise.all([
    import('../../clouds/software.ts'),
    import('../machines/load-image.ts'),
  ])
  const software = remoteSoftware({ cache: home.cache, report, stop })
  for (const [reported, some] of Map.groupBy(nodes, (node) => node.architecture)) {
    try {
      const path = await software.busybox(architecture(reported))
      const only = some.map(({ name }) => name)
      await loadImage(operation, cluster, { source: path, path, isOwn: true, only })
    } catch (error) {
      warn(report, `Cannot load the smoke test image: ${messageOf(error)}`)
    }
  }
}

/** Runs `testNodes`, and loads BusyBox where it is missing. @param loaded the nodes on which that has been tried */
export async function smokeTestNodes(
  operation: Operation,
  cluster: Cluster,
  { choose, limits }: Pick<SmokeTestOptions, 'choose' | 'limits'>,
  loaded: Set<string>,
): Promise<Map<string, TestedNode>> {
  const { networking } = cluster.declaration.cluster.spec
  let chosen: SmokeTestNode[] = []
  const options = {
    networking,
    limits,
    signal: operation.stop,
    choose(all: readonly SmokeTestNode[]): SmokeTestNode[] {
      chosen = choose(all)
      return chosen
    },
  }
  const run = () => withAdminApi(cluster, (api) => testNodes(api, options), apiLimits)
  const first = await run()
  const lacking = chosen.filter(({ name }) => first.get(name)?.lacksBusybox && !loaded.has(name))
  if (lacking.length === 0) return first
  for (const { name } of lacking) loaded.add(name)
  await loadBusybox(operation, cluster, lacking)
  return run()
}
