import type { Problem } from '../../base/errors.ts'
import { type ConvertStep, stoppedProblems, unhealthyMemberProblems } from './convert.ts'
import { type HostNode, hasTraces, isMaster } from './host-node.ts'

const works = ({ unreachable, memberError }: HostNode): boolean => !unreachable && !memberError

/**
 * The steps that revert a cluster's first conversion, wherever it stopped. They do not complete it first, because what
 * stopped it would stop them too. Pure.
 * @param masters the masters before the conversion
 */
export function planUndo(nodes: readonly HostNode[], masters: readonly string[]): ConvertStep[] {
  let voters = nodes.filter(({ member }) => member === 'voter').length
  const step = (
    action: ConvertStep['action'],
    some: readonly HostNode[],
    where: string,
    reason: string,
  ): ConvertStep => ({
    action,
    nodes: some.map(({ name }) => name),
    where,
    reason,
    votersAfter: voters,
  })
  const reached = nodes.filter(({ unreachable }) => !unreachable)
  const names = reached.map(({ name }) => name).join(', ')
  const leaving = nodes
    .filter((node) => !masters.includes(node.name) && hasTraces(node) && (node.member || !node.unreachable))
    // Failed members first, so that each removal keeps quorum.
    .toSorted((one, other) => Number(works(one)) - Number(works(other)))
  // Restore the manifest only if the restart causes no downtime. Otherwise etcd keeps its flag, which is harmless.
  const members = nodes.filter(({ member }) => member === 'voter')
  const mayRestart = members.length >= 3 && members.every((node) => works(node) && isMaster(node))
  const edited = members.filter((node) => mayRestart && node.hasOriginalEtcd && masters.includes(node.name))
  return [
    ...edited.map((node) =>
      step(
        'restore-etcd',
        [node],
        `etcd manifest on ${node.name}`,
        'restores the original; etcd and the apiserver restart',
      ),
    ),
    step(
      'restore-endpoint',
      reached,
      `control plane endpoint on ${names}`,
      nodes.some(({ targets }) => targets.length > 0)
        ? 'restores the original, and removes the load balancers'
        : 'restores the original kubeadm configuration',
    ),
    ...leaving.map((node) => {
      if (node.member === 'voter') voters -= 1
      return step(
        'undo-master',
        [node],
        `master ${node.name}`,
        node.unreachable ? 'it is unreachable' : 'becomes a worker again',
      )
    }),
    step(
      'restore-hosts',
      reached,
      `files on ${names}`,
      "the apiserver's old certificate; the agent is removed",
    ),
  ]
}

/** What prevents these steps. Pure. */
export function undoProblems(nodes: readonly HostNode[], masters: readonly string[]): Problem[] {
  const lost = masters.filter(
    (name) => !nodes.some((node) => node.name === name && isMaster(node) && !node.unreachable),
  )
  return [
    ...lost.map(
      (name): Problem => ({
        severity: 'error',
        path: name,
        message: `${name} is no longer a healthy master`,
        remedy: 'Repair it, or choose other masters with --masters.',
      }),
    ),
    ...nodes.flatMap(({ name, unreachable }): Problem[] =>
      unreachable && !masters.includes(name)
        ? [
            {
              severity: 'warning',
              path: name,
              message: `${name} is skipped: ${unreachable}`,
              remedy: 'Rerun the command once it is back online.',
            },
          ]
        : [],
    ),
    ...stoppedProblems(nodes),
    ...unhealthyMemberProblems(nodes.filter(({ name }) => masters.includes(name))),
  ]
}
