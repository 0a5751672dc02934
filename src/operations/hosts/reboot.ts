import { error, HoldfastError, interrupted, messageOf, type Problem, warning } from '../../base/errors.ts'
import { hostsAtOnce, mapLimit } from '../../base/pool.ts'
import { untilClear } from '../../base/until.ts'
import { splitBrainProblems } from '../../control-plane/kubeadm/checks/split-brain.ts'
import { disruptionWarnings } from '../../control-plane/kubeadm/preflight/applications.ts'
import {
  isRebootRequired,
  observeForReboot,
  type RebootObservation,
} from '../../control-plane/kubeadm/reboot/observe.ts'
import { rebootHost } from '../../control-plane/kubeadm/reboot/reboot-host.ts'
import { readTurns, type Turns } from '../../control-plane/kubeadm/reboot/record.ts'
import { continueHint } from '../../control-plane/kubeadm/reboot/until-back.ts'
import type { StepContext } from '../../control-plane/kubeadm/steps/step-context.ts'
import { inOrder } from '../../core/diagnosis/finding.ts'
import { refuseLosses } from '../../core/plan/consent.ts'
import type { HostNode } from '../../core/plan/host-node.ts'
import { batchesOf, type MaxUnavailable } from '../../core/plan/max-unavailable.ts'
import { simulateQuorum } from '../../core/plan/quorum-line.ts'
import { planReboots, type RebootPlan, whyHalt } from '../../core/plan/reboot.ts'
import type { DrainSettings, PlanStep } from '../../core/steps.ts'
import { hostsOf } from '../../spec/host-roles.ts'
import { andList } from '../../spec/nearest.ts'
import { type Guarded, guardSteps } from '../baseline/for-plan.ts'
import type { ShownChange } from '../cluster/change.ts'
import { throwOnProblems } from '../cluster/create.ts'
import { readBootFindings } from '../diagnosis/diagnose.ts'
import { journalled } from '../journal.ts'
import { refuseLostLock, withOperationLock } from '../lock.ts'
import { machineNotFound } from '../machines/machines.ts'
import { currentSpec, type Operation, openCluster } from '../operation.ts'
import { type Act, runSteps } from '../run-steps.ts'

export interface RebootOptions {
  /** Undefined means every node. */
  hosts: readonly string[] | undefined
  /** A shell command that runs on each host after its drain. */
  patch: string | undefined
  /** Reboots only hosts whose packages need it after the patch. */
  ifNeeded: boolean
  /** Reboots a host although that is expected to break it. */
  force: boolean
  maxUnavailable: MaxUnavailable | undefined
  /** For each host. Default: 15 minutes. */
  backWithinMs: number | undefined
  drain: DrainSettings
  /** If false, the reboots are only planned. */
  apply: boolean
}

/** A server with a lot of memory needs minutes before it even begins to boot. */
const defaultBackWithinMs = 15 * 60_000
/** How long another host may be down before the command stops. Workers need time after their load balancer reboots. */
const downForMs = 2 * 60_000

interface Run extends RebootPlan {
  context: StepContext
  observed: RebootObservation
  turns: Turns
}

/**
 * Drains, patches and reboots existing hosts. If it halts or is killed, the same request resumes.
 * @throws InvalidInputError with all problems. Nothing is changed in that case.
 * @throws HoldfastError `not-on-hosts`, `machine-not-found`, `patch-failed`, `node-not-back`, `cluster-incomplete`
 */
export async function rebootHosts(
  operation: Operation,
  cluster: string,
  options: RebootOptions,
): Promise<ShownChange> {
  const declaration = await currentSpec(operation, cluster)
  const declared = hostsOf(declaration.cluster).map(({ name }) => name)
  const unknown = options.hosts?.find((name) => !declared.includes(name))
  if (unknown !== undefined) throw machineNotFound(unknown, declared)
  if (!options.apply) return shown(cluster, await planRun(operation, cluster, options))
  return withOperationLock(operation, cluster, async (lock) => {
    const run = await planRun(operation, cluster, options)
    throwOnProblems(run.problems, `The hosts of ${cluster} cannot be rebooted now`)
    refuseLosses(operation, run.problems)
    for (const { message } of run.problems) operation.report({ type: 'warning', message })
    const guarded = guardSteps(operation, await openCluster(operation, cluster), run.steps, {
      drain: options.drain,
      broken: run.excused,
    })
    const checkLock = (): Promise<void> => refuseLostLock(lock, cluster)
    await (run.steps.length > 0
      ? runReboots(operation, run, { ...options, ...guarded }, checkLock)
      : guarded.guard?.finish())
    await run.turns.forget()
    return { ...shown(cluster, run), mayBeIncomplete: stillExcused(run).length > 0 }
  })
}

const shown = (cluster: string, { steps, problems }: Run): ShownChange => ({
  cluster,
  steps,
  problems,
  // These steps have their own counts of voters.
  quorum: simulateQuorum(steps, { groups: [], machines: [], volumes: [] }),
})

async function planRun(operation: Operation, cluster: string, options: RebootOptions): Promise<Run> {
  const { hosts, patch, ifNeeded, maxUnavailable } = options
  const declaration = await currentSpec(operation, cluster)
  const context = (await operation.hostsProvider()).stepContext(declaration.cluster)
  const turns = await readTurns(operation.store, cluster, { hosts: hosts?.toSorted(), patch, ifNeeded })
  const observed = await observeForReboot(context)
  const finished = turns.at('finished')
  const left = (hosts ?? observed.nodes.map(({ name }) => name)).filter((name) => !finished.includes(name))
  // A patch may change the answer, but a host that cannot give one must fail before it is drained.
  const current = ifNeeded ? await needingNoReboot(context, observed, left) : []
  const idle = patch === undefined ? current : []
  const plan = planReboots(observed, {
    due: left.filter((name) => !idle.includes(name) || turns.of(name)),
    rebooting: turns.at('rebooting'),
    hasPatch: patch !== undefined,
    ifNeeded,
    maxUnavailable,
  })
  const due = observed.nodes.filter(
    ({ name, unreachable }) =>
      !unreachable && nodesOf(plan.steps).includes(name) && !turns.at('rebooting').includes(name),
  )
  const problems = [
    ...(finished.length > 0 ? [resumeWarning(finished)] : []),
    ...(await splitBrainProblems(context, observed)),
    ...plan.problems,
    ...(await disruptionWarnings(context, {
      drained: batchesOf(plan.steps, (step) => nodesOf([step])),
      until: 'is back',
      isDrained: observed.nodes.length > 1,
    })),
    // A patch may be the fix, so the check after it decides.
    ...(await bootProblems(context, due, options.force || patch !== undefined)),
  ]
  return { ...plan, problems, context, observed, turns }
}

/** What the reboot of each host would break. */
async function bootProblems(
  { cluster, hostOf }: StepContext,
  nodes: readonly HostNode[],
  isAllowed: boolean,
): Promise<Problem[]> {
  const found = await readBootFindings(
    cluster.metadata.name,
    nodes.map(({ name, internalIp }) => hostOf(name, internalIp)),
  )
  return nodes.flatMap(({ name }, at) => {
    const own = found[at] ?? []
    const problem = isAllowed ? warning : error
    if (typeof own === 'string')
      return problem(
        `nodes.${name}`,
        `Cannot tell whether ${name} would survive a reboot: ${own}`,
        'Try again, or add --force.',
      )
    return own.map(({ problem: what, evidence, fix }) =>
      problem(
        `nodes.${name}`,
        `After a reboot, ${what}`,
        [
          ...evidence,
          fix.advice,
          ...(fix.commands.length > 0 ? [`On ${name}, run \`${inOrder(fix.commands)}\`.`] : []),
          ...(isAllowed ? [] : ['To reboot it anyway, add --force.']),
        ].join(' '),
      ),
    )
  })
}

/** Excludes unreachable hosts. */
async function needingNoReboot(
  { hostOf }: StepContext,
  { nodes }: RebootObservation,
  names: readonly string[],
): Promise<string[]> {
  const asked = nodes.filter(({ name, unreachable }) => names.includes(name) && !unreachable)
  const required = await mapLimit(asked, hostsAtOnce, ({ name, internalIp }) =>
    isRebootRequired(hostOf(name, internalIp)),
  )
  return asked.filter((_, at) => !required[at]).map(({ name }) => name)
}

const resumeWarning = (finished: readonly string[]): Problem =>
  warning(
    'hosts',
    `Resuming an unfinished reboot; skipping ${andList(finished)}`,
    'Once it finishes, the same command starts over from the first host.',
  )

const stillExcused = ({ excused, turns }: Run): string[] =>
  excused.filter((name) => turns.of(name)?.stage !== 'finished')

const nodesOf = (steps: readonly PlanStep[]): string[] =>
  steps.flatMap((step) => (step.action === 'reboot-host' ? step.nodes : []))

async function runReboots(
  operation: Operation,
  run: Run,
  { patch, ifNeeded, force, drain, guard, backWithinMs = defaultBackWithinMs }: RebootOptions & Guarded,
  checkLock: () => Promise<void>,
): Promise<void> {
  const { context, observed, steps, turns } = run
  const cluster = context.cluster.metadata.name
  const untilSafe = openGate(operation, run)
  const graceMs = Math.min(downForMs, backWithinMs)
  let batch: string[] = []
  const act: Act = async (step, progress) => {
    const node = observed.nodes.find(({ name }) => nodesOf([step]).includes(name))
    if (!node) throw new Error(`${step.where} is not a node`)
    const own = { patch, ifNeeded, backWithinMs, turns, progress, drain }
    await rebootHost(
      {
        ...context,
        ...own,
        untilSafe: (timeoutMs = graceMs) => untilSafe(batch, timeoutMs, progress),
        refuseUnbootable: async () =>
          throwOnProblems(
            await bootProblems(context, [node], force),
            `${node.name} was patched and is still cordoned, but was not rebooted`,
          ),
        warn: (message) => operation.report({ type: 'warning', message }),
      },
      observed,
      node,
    )
  }
  await journalled(operation.store, cluster, 'update', async (journal) => {
    await journal.planned(steps)
    await runSteps(operation, steps, act, {
      journal,
      guard,
      after: () => untilSafe([], graceMs, () => {}),
      async before(next) {
        await checkLock()
        batch = nodesOf(next)
      },
    })
  })
}

/** Waits until nothing is down but these hosts and the excused ones. */
function openGate({ stop }: Operation, run: Run) {
  // Workers that reboot together share one observation, because it queries every host.
  let observing: Promise<RebootObservation> | undefined
  const observe = (): Promise<RebootObservation> => {
    observing ??= observeForReboot(run.context).finally(() => {
      observing = undefined
    })
    return observing
  }
  return async (
    names: readonly string[],
    timeoutMs: number,
    progress: (detail: string) => void,
  ): Promise<RebootObservation> => {
    let observed = run.observed
    const obstacle = async (): Promise<string | undefined> => {
      observed = await observe()
      return whyHalt(observed, names, stillExcused(run))
    }
    const reason = await untilClear(
      () => (stop.aborted ? Promise.reject(interrupted(continueHint)) : obstacle().catch(messageOf)),
      { timeoutMs, everyMs: 2_000, progress },
    )
    if (stop.aborted) throw interrupted(continueHint)
    if (reason === undefined) return observed
    throw new HoldfastError('cluster-incomplete', `The rolling reboot stopped: ${reason}`, {
      remedy: 'Once that is fixed, rerun the command to resume.',
    })
  }
}
