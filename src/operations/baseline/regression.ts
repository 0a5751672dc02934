import { HoldfastError } from '../../base/errors.ts'
import type { LastStep, NodeTest } from '../../core/baseline/baseline.ts'
import type { NodeFailure } from '../../core/baseline/compare.ts'
import { andList, firstOf, truncated } from '../../spec/nearest.ts'
import type { Explained } from './workloads.ts'

export const maxNamed = 5

export const listed = (names: readonly string[]): string => andList(truncated(names, maxNamed))

const symptoms: Record<NodeTest, string> = {
  pods: 'do not start',
  dns: 'do not resolve names',
  service: 'do not reach Services',
  network: 'do not reach other nodes',
}

export const describeFailure = ({ node, test, reason }: NodeFailure): string =>
  `Pods on ${node} ${symptoms[test]}: ${reason}`

export interface Regression {
  cluster: string
  step: LastStep | undefined
  /** No step is left. */
  isDone: boolean
  failures: readonly NodeFailure[]
  /** The node that was about to be drained, if the workloads' canaries have failed. */
  undrained?: string
  workloads: readonly Explained[]
  /** How many more have regressed. */
  others: number
  cordoned: readonly string[]
}

function wayBack(cluster: string, { action, takes }: LastStep): string {
  const revert = `revert the spec with \`holdfast edit cluster ${cluster}\``
  if (action === 'reboot-host')
    return `To go back, undo the patch with \`holdfast host reboot ${takes.join(' ')} --cluster ${cluster} --if-needed --patch COMMAND --yes\`.`
  if (action === 'upgrade-node')
    return `To undo the upgrade of its kubelet, run \`holdfast upgrade cluster ${cluster} --revert-kubelet ${takes[0]} --yes\`.`
  if (action === 'upgrade-control-plane')
    return `To undo a patch upgrade, run \`holdfast upgrade cluster ${cluster} --kubernetes-version PREVIOUS --yes\`. A minor upgrade cannot be undone.`
  if (action === 'replace-machine' || action === 'set-group')
    return `To go back, ${revert}, and run \`holdfast rolling-update cluster ${cluster} --yes\`.`
  if (/^(name-endpoint|use-endpoint|add-members|.*-masters?)$/.test(action))
    return `To go back, run \`holdfast host convert ${cluster} --undo --yes\`.`
  if (action === 'rotate') return 'Pods that have cached the old key or CA need a restart.'
  return `To go back, ${revert}, and run \`holdfast update cluster ${cluster} --yes\`.`
}

const stayCordoned = (nodes: readonly string[]): string =>
  `${andList([...nodes])} ${nodes.length === 1 ? 'stays' : 'stay'} cordoned.`

/** Adds to the error of a wait that these changed nodes have made fail. Pure. */
export const withWayBack = (
  error: HoldfastError,
  { cluster, step, cordoned }: Pick<Regression, 'cluster' | 'step' | 'cordoned'>,
): HoldfastError =>
  new HoldfastError('cluster-incomplete', error.message, {
    remedy: [stayCordoned(cordoned), error.remedy, step && wayBack(cluster, step)].filter(Boolean).join(' '),
    cause: error,
  })

type Regressed = Pick<Regression, 'workloads' | 'others'>

const workloadLines = ({ workloads, others }: Regressed): string[] => [
  ...workloads.map(({ text }) => text),
  ...(others > 0 ? [`and ${others} more`] : []),
]

/** Nothing is left to resume, and a second restore would discard every write since the first. Pure. */
export function restoreRegression(found: Regressed & { done: string; remedy: string }): HoldfastError {
  const lines = [
    `${found.done}, but something that worked in the restored data fails:`,
    ...workloadLines(found),
  ]
  return new HoldfastError('regression', lines.join('\n  '), {
    remedy: `Fix these workloads; etcd holds neither their images nor their volumes' data. ${found.remedy}`,
  })
}

/** Names the step, what it broke and why, and what to do. Pure. */
export function regressionError(found: Regression): HoldfastError {
  const { cluster, step, isDone, failures, workloads, cordoned, undrained } = found
  const after = step ? ` after the step "${step.title}"` : ''
  const lines = [
    `${isDone ? 'The change is complete, but' : 'The change has stopped, because'} something that worked before fails${after}:`,
    ...firstOf(failures.map(describeFailure), maxNamed),
    ...workloadLines(found),
  ]
  const [first] = workloads
  const override = first && failures.length === 0 ? `--accept-outage ${first.key}` : '--reset-baseline'
  const remedy = [
    undrained && `${undrained} was not drained, because the replica that moved first does not run elsewhere.`,
    cordoned.length > 0 && stayCordoned(cordoned),
    // Neither of these commands has anything left to resume.
    isDone && ['rotate', 'remove-host'].includes(step?.action ?? '')
      ? `Fix the cause before the next change, or add ${override} to that.`
      : `Fix the cause and rerun the command, or add ${override} to accept it.`,
    step && wayBack(cluster, step),
  ]
  return new HoldfastError('regression', lines.join('\n  '), { remedy: remedy.filter(Boolean).join(' ') })
}
