import { HoldfastError, hasCode, interrupted, messageOf } from '../../base/errors.ts'
import { asStep, type Progress, warn } from '../../base/events.ts'
import { retry } from '../../base/until.ts'
import type { Baseline } from '../../core/baseline/baseline.ts'
import { withoutStranded } from '../../core/baseline/stranded.ts'
import { generationOf } from '../../core/quorum/records.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { asOf, oldestRevision } from '../../kube/api/history.ts'
import {
  countWorkloads,
  type Kubelets,
  kubeletSync,
  kubeletWatch,
  readHeartbeats,
  withConfirmedPods,
} from '../../kube/workloads/confirmed.ts'
import { surveyWorkloads } from '../../kube/workloads/survey.ts'
import { inUnits } from '../../state/store/heartbeats.ts'
import { type Cluster, type Operation, pause } from '../operation.ts'
import { contextOf, type GuardContext } from './context.ts'
import { announce, baselineOf, type Recorded } from './record.ts'
import { listed, maxNamed, restoreRegression } from './regression.ts'
import { describeLag, explain, type Lagging, openComparer } from './workloads.ts'

const pollMs = 500
/** Masters may still be joining, and an apiserver refuses lists until it has filled its caches. */
const recordWithinMs = 60_000

/** Compares the applications with those in the restored data. It stores nothing, and ignores a stored baseline. */
export interface RestoreComparison {
  /** Notes which kubelets are back, so that they get their time to sync during the last steps. Never throws. */
  prepare(): Promise<void>
  /**
   * Call it when nothing is left to do.
   * @param details what the command would have told the user on success
   * @throws HoldfastError `regression`, `cluster-incomplete`, `interrupted`
   */
  finish(kind: 'restore' | 'recovery', details?: string): Promise<void>
}

interface RecordedData extends Recorded {
  revision: number
  /** False if etcd has been compacted since the restore, so that `revision` is a later one. */
  isExact: boolean
}

/** Only names what it does not check. */
export const notCompared = ({ report }: Operation, reason: string): RestoreComparison => ({
  prepare: async () => {},
  async finish() {
    warn(report, `Applications were not compared, because ${reason}.`)
  },
})

/** Call it as soon as the API serves the restored data. Never throws. */
export async function recordRestored(operation: Operation, cluster: Cluster): Promise<RestoreComparison> {
  const context = contextOf(operation, { cluster: () => cluster, steps: [] })
  if (context.timeoutMs === 0) return notCompared(operation, '--validation-timeout is 0')
  const recorded = await retry(
    () => context.withApi((api) => readRestored(context, api)),
    { timeoutMs: Math.min(recordWithinMs, context.timeoutMs), everyMs: 1_000 },
    () => operation.stop.aborted,
  ).catch(messageOf)
  if (typeof recorded === 'string')
    return notCompared(operation, `the restored workloads could not be read: ${recorded}`)
  const watch = kubeletWatch(recorded.revision)
  return {
    prepare: async () => void (await context.withApi(watch).catch(() => {})),
    async finish(kind, details) {
      const done = `The ${kind} of ${cluster.name} is complete`
      const remedy = [`Do not repeat the ${kind}.`, ...(details ? [details] : [])].join(' ')
      await announceData(context, recorded)
      await asStep(operation.report, 'compare', 'Check that applications work again', (progress) =>
        awaitWorkloads(context, recorded.baseline, { watch, progress, done, remedy }),
      ).catch((error: unknown) => {
        if (!operation.stop.aborted) throw error
        throw interrupted(`${done}, but its applications were not compared. ${remedy}`)
      })
    },
  }
}

/**
 * Controllers and kubelets may have rewritten any status by now. But a rebuild marks the last revision of its data as
 * compacted, so that is the oldest one until an apiserver compacts again, ten minutes after its start.
 */
async function readRestored(context: GuardContext, api: KubeApi): Promise<RecordedData> {
  const revision = await oldestRevision(api)
  const past = asOf(api, revision)
  const [survey, heartbeats] = await Promise.all([surveyWorkloads(past, context), readHeartbeats(past)])
  const isExact = [...heartbeats.values()].every((one) => generationOf(one) < generationOf(revision))
  return { ...baselineOf(context.operation, survey, undefined), revision, isExact }
}

async function announceData(context: GuardContext, recorded: RecordedData): Promise<void> {
  if (!recorded.isExact)
    context.warnOnce(
      'etcd no longer has the restored status of the workloads, so they are compared with a later one. What had failed by then is not compared.',
    )
  await announce(context, recorded, recorded.isExact ? 'in the restored data' : 'by then')
}

interface Wait {
  watch(api: KubeApi): Promise<Kubelets>
  progress: Progress
  /** Says that the restore is complete. */
  done: string
  remedy: string
}

async function awaitWorkloads(context: GuardContext, baseline: Baseline, wait: Wait): Promise<void> {
  const { operation, withApi, warnOnce, timeoutMs } = context
  const { done, remedy, progress } = wait
  let deadline = Number.POSITIVE_INFINITY
  const recovered = new Set<string>()
  const stranded = new Map<string, string[]>()
  let counted: Awaited<ReturnType<typeof countWorkloads>> = new Map()
  const comparer = openComparer(new Map(), async () => counted)
  let hasWaited = false

  /** @returns what it waits for, or undefined if everything works */
  async function poll(live: KubeApi, isLast: boolean): Promise<string | undefined> {
    const kubelets = await wait.watch(live)
    if (kubelets.syncing.length > 0 && !isLast) return `${listed(kubelets.syncing)} may not have synced yet`
    const api = withConfirmedPods(live, kubelets)
    counted = await countWorkloads(api)
    const workloads: Baseline['workloads'] = {}
    for (const [key, before] of Object.entries(baseline.workloads)) {
      const { nodes = [], vacated = [] } = counted.get(key) ?? {}
      // The pods of a node that was down in the backup are missing from the baseline already.
      const isLost = (node: string) => kubelets.unreachable.has(node) && baseline.nodes[node]
      // The remaining nodes may have no room for a replacement, or run a replica that repels it.
      const unscheduled = nodes.filter((node) => !node).length
      const lost = [...nodes.filter(isLost), ...vacated.filter(isLost).slice(0, unscheduled)]
      workloads[key] = withoutStranded(before, lost.length)
      if (!recovered.has(key)) stranded.set(key, lost)
    }
    const lagging = await comparer.poll(api, { workloads }, recovered, false)
    for (const { key } of lagging) adviseOnStranded(context, key, stranded.get(key) ?? [])
    const [first] = lagging
    if (first && isLast) throw await regression(api, lagging, wait)
    if (first && !hasWaited) {
      const message = `${done}, and its API is back. Waiting up to ${inUnits(timeoutMs)} for its applications. Ctrl-C only ends this wait.`
      operation.report({ type: 'note', message })
      hasWaited = true
    }
    return first && describeLag(first)
  }

  for (;;) {
    const beganMs = performance.now()
    const isLast = beganMs >= deadline
    const obstacle = await withApi((api) => poll(api, isLast)).catch((error: unknown) => {
      if (!isLast) return messageOf(error)
      if (hasCode(error, 'regression')) throw error
      const message = `${done}, but its applications could not be read: ${messageOf(error)}`
      const check = `Check \`holdfast validate cluster ${context.cluster().name}\`.`
      throw new HoldfastError('cluster-incomplete', message, { remedy: `${check} ${remedy}` })
    })
    if (obstacle === undefined) break
    // The kubelets' time to sync begins with the first poll, however slow that was.
    deadline = Math.min(deadline, performance.now() + kubeletSync.withinMs + timeoutMs)
    progress(obstacle)
    // A large cluster's apiserver gets a longer break.
    await pause(operation, Math.max(pollMs, performance.now() - beganMs))
  }
  const short = [...stranded].flatMap(([key, nodes]) => (nodes.length > 0 ? key : []))
  const nodes = [...new Set([...stranded.values()].flat())]
  if (short.length > 0)
    warnOnce(`Replicas on unreachable nodes (${listed(nodes)}) were not waited for: ${listed(short)}`)
  const foreign = [...comparer.foreign].map(([key, how]) => `${key} (${how})`)
  if (foreign.length > 0) warnOnce(`Not compared, because they have changed since: ${listed(foreign)}`)
}

/** Calico's operator is one such workload: its only pod tolerates every taint. */
function adviseOnStranded({ cluster, warnOnce }: GuardContext, key: string, nodes: readonly string[]): void {
  if (nodes.length === 0) return
  const remedy = cluster().declaration.cluster.spec.hosts
    ? ' If a host is permanently lost, `holdfast host gone HOST --yes` frees its pods.'
    : ''
  warnOnce(
    `${key} waits for replicas on unreachable nodes (${listed([...new Set(nodes)])}). Kubernetes replaces those after five minutes, unless they belong to a StatefulSet or tolerate such a node.${remedy}`,
    'stranded',
  )
}

async function regression(api: KubeApi, lagging: Lagging[], { done, remedy }: Wait): Promise<HoldfastError> {
  const workloads = await Promise.all(lagging.slice(0, maxNamed).map((one) => explain(api, one)))
  return restoreRegression({ done, remedy, workloads, others: lagging.length - workloads.length })
}
