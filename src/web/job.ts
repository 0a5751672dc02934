import { z } from 'zod'
import { HoldfastError, messageOf } from '../common/errors.ts'
import type { ProgressEvent } from '../common/events.ts'
import { drillNames } from '../drills/catalog.ts'
import { nowMs } from '../drills/clock.ts'
import type { DrillMoment } from '../drills/drill.ts'
import { factsOf, gradeOf, gradeWords } from '../drills/report/facts.ts'
import { stripOf } from '../drills/strip.ts'
import { changeComponents } from '../operations/components/component.ts'
import { findPlace } from '../operations/components/place.ts'
import { runDrill } from '../operations/drills/run.ts'
import { backupNow } from '../operations/etcd/backups.ts'
import { moveLeader } from '../operations/etcd/maintenance.ts'
import type { Operation } from '../operations/operation.ts'
import { componentNames } from '../quorum/components.ts'
import { ETCD_NAMES } from '../spec/types.ts'
import type { Action, Job } from '../status/status.ts'

/** Runs the operations behind the page's buttons. They are those of the commands, and never forced. */

const name = z.string().min(1).max(253)

export const actionSchema = z.discriminatedUnion('kind', [
  z.object({ kind: z.literal('drill'), drill: z.enum(drillNames) }),
  z.object({ kind: z.literal('back-up') }),
  z.object({ kind: z.literal('move-leader'), machine: name, seat: name }),
  z.object({ kind: z.enum(['stop', 'start']), machine: name, component: z.enum(componentNames) }),
]) satisfies z.ZodType<Action>

export type CheckedAction = z.infer<typeof actionSchema>

export interface RunningJob {
  job: Job
  /** Ends it after its current step. A drill undoes its fault. */
  cancel(): void
  /** Never rejects. */
  ended: Promise<void>
}

export function startJob(given: Operation, cluster: string, action: CheckedAction): RunningJob {
  const job: Job = { title: titleOf(action), state: 'running', startedMs: Date.now(), steps: [], lines: [] }
  const cancelled = new AbortController()
  const stop = AbortSignal.any([given.stop, cancelled.signal])
  const operation = given.another({ stop, report: (event) => note(job, event) })
  const ended = run(operation, cluster, action, job).then(
    (state) => void Object.assign(job, { state }),
    (error: unknown) => {
      job.state = 'failed'
      job.lines.push(
        messageOf(error),
        ...(error instanceof HoldfastError && error.remedy ? [error.remedy] : []),
      )
    },
  )
  return { job, cancel: () => cancelled.abort(), ended }
}

function titleOf(action: CheckedAction): string {
  if (action.kind === 'drill') return `Drill: ${action.drill}`
  if (action.kind === 'back-up') return 'Back up etcd'
  if (action.kind === 'move-leader') return `Make ${action.machine} the leader`
  return `${action.kind === 'stop' ? 'Stop' : 'Start'} ${action.component} on ${action.machine}`
}

async function run(
  operation: Operation,
  cluster: string,
  action: CheckedAction,
  job: Job,
): Promise<Job['state']> {
  if (action.kind === 'drill') return drill(operation, cluster, action.drill, job)
  if (action.kind === 'back-up')
    job.lines.push(...(await backupNow(operation, cluster)).map(({ id }) => `Took ${id}.`))
  else if (action.kind === 'move-leader') await moveLeader(operation, cluster, action.seat, ETCD_NAMES)
  else {
    const place = await findPlace(operation, cluster, [action.machine])
    await changeComponents(operation, place, action.kind, {
      names: [action.component],
      force: false,
      rolling: false,
    })
  }
  return 'done'
}

const strip = { cells: 90, cellMs: 500 }

async function drill(operation: Operation, cluster: string, name: string, job: Job): Promise<Job['state']> {
  function watch({ phase, workload: { sent, failed, longestGapMs, records } }: DrillMoment): void {
    // The clients have stopped by then, which would look like an outage.
    const cells =
      phase === 'done' ? job.drill?.cells : stripOf(records, [], nowMs(), strip.cells, strip.cellMs).cells
    job.drill = { phase, sent, failed, longestGapMs, cells: (cells ?? []).map((cell) => cell ?? null) }
  }
  const report = await runDrill(
    operation,
    cluster,
    { name, isPatient: true },
    { watch, report: operation.report },
  )
  const grade = gradeOf(report)
  job.lines.push(gradeWords[grade], ...report.judgement.reasons)
  job.facts = factsOf(report)
  if (report.files) job.facts.push(['report', report.files.html])
  return grade === 'passed' ? 'done' : grade
}

function note(job: Job, event: ProgressEvent): void {
  if (event.type === 'note' || event.type === 'warning') return void job.lines.push(event.message)
  if (event.type === 'step-started')
    return void job.steps.push({ id: event.id, title: event.title, state: 'running' })
  const step = job.steps.findLast(({ id }) => id === event.id)
  if (!step) return
  if (event.type === 'step-progress') step.detail = event.detail
  else Object.assign(step, { state: event.type === 'step-failed' ? 'failed' : 'done', detail: undefined })
}
