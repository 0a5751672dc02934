import { randomInt } from 'node:crypto'
import { messageOf } from '../../base/errors.ts'
import { warn } from '../../base/events.ts'
import type { CheckResult } from '../../control-plane/checks/check.ts'
import { failed, passed, warned } from '../../control-plane/checks/check.ts'
import type { ApiContext } from '../../control-plane/checks/context.ts'
import { reporting, stoppedMachines } from '../../control-plane/checks/stopped.ts'
import { admissionTimeoutMs } from '../../kube/api/admission.ts'
import type { Node } from '../../kube/api/objects.ts'
import { undiscoveredIn } from '../../kube/trial/causes.ts'
import type { Finding, TrialStep } from '../../kube/trial/findings.ts'
import { failure, trialSteps, warning } from '../../kube/trial/findings.ts'
import { sample } from '../../kube/trial/nodes.ts'
import type { TrialOptions } from '../../kube/trial/trial.ts'
import { briefLimits, patientLimits, runTrial, tryNodes } from '../../kube/trial/trial.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import type { Cluster, Operation } from '../operation.ts'

const titles: Record<TrialStep, string> = {
  pods: 'Pods are scheduled and start',
  dns: 'Pods resolve names',
  service: 'Pods reach a Service',
  network: 'Pods reach pods on other nodes',
  secrets: 'Secrets can be written and listed',
  namespace: 'A namespace can be deleted',
}

const mostNodes = 12
const apiLimits = { timeoutMs: 5_000, writeTimeoutMs: admissionTimeoutMs }

const asCheck = (step: TrialStep, { result, reason }: Finding): CheckResult => ({
  name: `trial-${step}`,
  title: titles[step],
  ...{ passed, warning: warned, failed }[result](reason),
})

/** Runs the trial as checks of `validate`. There are none if the API does not answer, which other checks report. */
export async function trialChecks(
  operation: Operation,
  cluster: Cluster,
  context: ApiContext,
  { isPatient }: { isPatient: boolean },
): Promise<CheckResult[]> {
  if (!(await context.nodes().catch(() => undefined))) return []
  try {
    const offset = randomInt(2 ** 20)
    const options: TrialOptions = {
      clusterDomain: cluster.declaration.cluster.spec.networking.clusterDomain,
      choose: (nodes) => sample(nodes, mostNodes, offset),
      leftOut: await knownToBeDown(context),
      limits: isPatient ? patientLimits : briefLimits,
      signal: operation.stop,
    }
    const run = () => withAdminApi(cluster, (api) => runTrial(api, options), apiLimits)
    const first = await run()
    const isEquipped = await loadBusybox(operation, cluster, first.withoutBusybox)
    const { findings } = isEquipped ? await run() : first
    // Holdfast's own metrics-server starts late, or waits for a pod network. Its check knows whether that is a fault.
    const { reason } = findings.namespace
    if (
      context.declaration.cluster.spec.addons.metricsServer &&
      undiscoveredIn(reason).join() === 'metrics.k8s.io'
    )
      findings.namespace = warning(reason)
    return trialSteps.map((step) => asCheck(step, findings[step]))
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

/**
 * Holdfast's sandbox image has BusyBox, but the official one on existing hosts does not.
 * @returns whether these nodes have an image with it now
 */
async function loadBusybox(
  operation: Operation,
  cluster: Cluster,
  nodes: readonly string[],
): Promise<boolean> {
  const { home, report, stop } = operation
  if (nodes.length === 0 || stop.aborted) return false
  try {
    const [{ busyboxArchive, busyboxRecipe }, { assetContext }, { obtain }, { loadImage }] =
      await Promise.all([
        import('../../assets/busybox.ts'),
        import('../../assets/resolve.ts'),
        import('../../assets/recipe.ts'),
        import('../machines/load-image.ts'),
      ])
    const context = await assetContext({ cache: home.cache, report, stop })
    const listed = await withAdminApi(cluster, (api) => api.get<Node>(`/api/v1/nodes/${nodes[0]}`), apiLimits)
    const recipe = busyboxRecipe(listed.status?.nodeInfo?.architecture === 'arm64' ? 'arm64' : 'amd64')
    const path = busyboxArchive((await obtain(recipe, context)).dir)
    await loadImage(operation, cluster, { source: path, path, isOwn: true, only: nodes })
    return true
  } catch (error) {
    warn(report, `The trial's image cannot be loaded: ${messageOf(error)}`)
    return false
  }
}

/** By node, whether a pod starts there. See `tryNodes`. */
export const tryMachines = (
  operation: Operation,
  cluster: Cluster,
  machines: readonly string[],
): Promise<Map<string, Finding>> =>
  withAdminApi(
    cluster,
    (api) => tryNodes(api, machines, { limits: patientLimits, signal: operation.stop }),
    apiLimits,
  )
