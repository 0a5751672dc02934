import { HoldfastError, messageOf } from '../../../base/errors.ts'
import { untilClear } from '../../../base/until.ts'
import { needsVersion } from '../../../core/plan/upgrade-hosts.ts'
import { kubeApi } from '../../../kube/api/api.ts'
import type { Node } from '../../../kube/api/objects.ts'
import { nodePath, whyNotReady } from '../../../kube/kubeadm/nodes.ts'
import type { ConnectedNode, StepContext } from './step-context.ts'

const returnTimeoutMs = 5 * 60_000
const steadyMs = 20_000

/** @throws HoldfastError `node-not-back`. */
export async function untilBack(
  { api, goesBack }: StepContext,
  name: string,
  version: string,
): Promise<void> {
  const obstacle = async (): Promise<string | undefined> => {
    const node = await (await api()).get<Node>(nodePath(name))
    const runs = node.status?.nodeInfo?.kubeletVersion
    return needsVersion(runs ?? '', version, !!goesBack) ? `its kubelet reports ${runs}` : whyNotReady(node)
  }
  const reason = await untilClear(() => obstacle().catch(messageOf), {
    timeoutMs: returnTimeoutMs,
    everyMs: 1_000,
  })
  if (reason === undefined) return
  const back = goesBack ? '' : ` To go back, run \`holdfast upgrade cluster --revert-kubelet ${name} --yes\`.`
  throw new HoldfastError('node-not-back', `${name} is not ready with Kubernetes ${version}: ${reason}`, {
    remedy: `Check \`holdfast logs ${name} --component kubelet\`, then rerun the command.${back}`,
  })
}

/**
 * A new kubelet may replace the static pods seconds after it reports its node as Ready. The next node must wait for
 * that, or two etcd members could be down at the same time.
 * @throws HoldfastError `node-not-back`.
 */
export async function untilSteady(
  { apiserverOn, progress }: StepContext,
  { node, host }: ConnectedNode,
): Promise<void> {
  progress('waiting until its control plane stays ready')
  const api = kubeApi(await apiserverOn(host))
  let since = Date.now()
  const obstacle = async (): Promise<string | undefined> => {
    const problem = await api.rawGet('/readyz', { timeoutMs: 5_000 }).then(() => undefined, messageOf)
    if (problem) since = Date.now()
    return problem ?? (Date.now() - since < steadyMs ? 'it keeps restarting' : undefined)
  }
  const reason = await untilClear(obstacle, { timeoutMs: returnTimeoutMs, everyMs: 500 }).finally(() =>
    api.close(),
  )
  if (reason === undefined) return
  throw new HoldfastError('node-not-back', `The apiserver on ${node.name} did not stay ready: ${reason}`, {
    remedy: `Check \`holdfast logs ${node.name} --component kubelet\`, then rerun the command.`,
  })
}
