import { HoldfastError, InvalidInputError } from '../../base/errors.ts'
import { kubeletHold } from '../../control-plane/kubeadm/host/paths.ts'
import { readKeptKubelet } from '../../control-plane/kubeadm/steps/kept-kubelet.ts'
import { simulateQuorum } from '../../core/plan/quorum-line.ts'
import { planKubeletRevert } from '../../core/plan/revert-kubelet.ts'
import { guardSteps } from '../baseline/for-plan.ts'
import { actOn } from '../cluster/act.ts'
import type { ChangeOptions, ShownChange } from '../cluster/change.ts'
import { throwOnProblems } from '../cluster/create.ts'
import { journalled } from '../journal.ts'
import { withOperationLock } from '../lock.ts'
import { type Cluster, type Operation, openCluster } from '../operation.ts'
import { runSteps } from '../run-steps.ts'

/**
 * Puts back the kubelet that a node ran before its last upgrade. It changes nothing else, so it also works halfway
 * through an upgrade. It can be killed and run again.
 * @throws InvalidInputError if there is no such node, or nothing to go back to
 */
export async function revertKubelet(
  operation: Operation,
  name: string,
  node: string,
  { apply, drain }: Pick<ChangeOptions, 'apply' | 'drain'>,
): Promise<ShownChange> {
  if (!apply) return plan(operation, await openCluster(operation, name), node)
  return withOperationLock(operation, name, async () => {
    const cluster = await openCluster(operation, name)
    const shown = await plan(operation, cluster, node)
    throwOnProblems(shown.problems, `The kubelet on ${node} cannot be reverted`)
    const { guard, ...settings } = guardSteps(operation, cluster, shown.steps, { drain })
    const at = { operation, cluster, ...settings }
    await journalled(operation.store, name, 'update', async (journal) => {
      await journal.planned(shown.steps)
      await runSteps(operation, shown.steps, (step, progress) => actOn(at, step, progress), {
        journal,
        guard,
      })
    })
    return shown
  })
}

async function plan(operation: Operation, cluster: Cluster, name: string): Promise<ShownChange> {
  const access = (await operation.hostsProvider()).access(cluster.declaration.cluster)
  const observed = await access.observe()
  const node = observed.nodes.find((one) => one.name === name)
  if (!node)
    throw new InvalidInputError(
      `${cluster.name} has no node ${JSON.stringify(name)}`,
      [],
      `List its nodes with \`holdfast get machines ${cluster.name}\`.`,
    )
  if (node.unreachable)
    throw new HoldfastError('host-unreachable', `${name} cannot be reached: ${node.unreachable}`, {
      remedy: node.sshRemedy ?? 'Start the host, then rerun the command.',
    })
  const kept = await readKeptKubelet(access.hostOf(name, node.internalIp))
  const isReverted = !kept && observed.facts.get(name)?.files.includes(kubeletHold)
  const { steps, problems } = isReverted
    ? { steps: [], problems: [] }
    : planKubeletRevert(observed, node, kept)
  const note = `\`update cluster\` leaves the reverted kubelet on ${name} alone. \`upgrade cluster\` upgrades it again.`
  return {
    cluster: cluster.name,
    steps,
    quorum: simulateQuorum(steps, await cluster.cloud.observe(cluster.name, { needsWorkers: false })),
    problems,
    notes: problems.length > 0 ? [] : [note],
  }
}
