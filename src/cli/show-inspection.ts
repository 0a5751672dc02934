import { exitCodes } from '../base/error-codes.ts'
import { printable } from '../base/printable.ts'
import type { Application, Applications } from '../features/inspect/applications/outcome.ts'
import { noWorkerLeft } from '../features/inspect/applications/recovery.ts'
import { shownApplications } from '../features/inspect/applications/shown.ts'
import { someOf } from '../features/inspect/finding.ts'
import type { Inspection } from '../features/inspect/report.ts'
import { detailsOf, marks, shownFindings, summaryOf, verdictWords } from '../features/inspect/words.ts'
import { andList, counted } from '../spec/nearest.ts'
import type { Colours } from './colours.ts'
import { asText } from './print.ts'

export function inspectionText(inspection: Inspection, colours: Colours): string {
  const { bold, dim, red, green, yellow } = colours
  const { applications } = inspection
  const cluster = printable(inspection.cluster)
  const tones = {
    yes: green,
    no: red,
    provider: dim,
    none: dim,
    failure: red,
    degraded: yellow,
    warning: yellow,
    unknown: yellow,
    note: dim,
  }
  const verdicts = Object.entries(inspection.survives).map(
    ([kind, verdict]) => `any ${kind} ${tones[verdict](verdictWords[verdict])}`,
  )
  const linesOf = (one: Inspection['findings'][number]) => [
    `${tones[one.severity](marks[one.severity])} ${printable(one.title)}`,
    ...detailsOf(one, inspection).map((line) => `    ${dim(printable(line))}`),
    `    Fix: ${printable(one.remedy)}`,
  ]
  const { failures = [], others = [] } = Object.groupBy(shownFindings(inspection), ({ severity }) =>
    severity === 'failure' ? 'failures' : 'others',
  )
  return asText([
    `${bold(cluster)}: the control plane survives the loss of: ${verdicts.join(' · ')}`,
    ...(applications ? [' '.repeat(cluster.length + 2) + applicationsVerdict(applications, colours)] : []),
    dim(printable(summaryOf(inspection))),
    ...failures.flatMap(linesOf),
    ...(applications ? applicationLines(applications, colours) : []),
    ...others.flatMap(linesOf),
  ])
}

/** @param isStrict warnings and degraded add-ons count as failures */
export function inspectionExitCode(
  { survives, findings, applications }: Inspection,
  isStrict: boolean,
  countsApplications = false,
): number {
  const { atRisk = [], unseen = [] } = (countsApplications && applications) || {}
  if (atRisk.some(({ accepted }) => !accepted)) return exitCodes.notReady
  if (
    findings.some(
      ({ severity }) => severity === 'failure' || (isStrict && ['degraded', 'warning'].includes(severity)),
    )
  )
    return exitCodes.notReady
  const isPartial = unseen.length > 0 || findings.some(({ check }) => check === 'access')
  return isPartial || Object.values(survives).includes('unknown') ? exitCodes.unknown : exitCodes.ok
}

const maxShown = 20

/** Continues the line with the verdicts. */
function applicationsVerdict(
  { total, atRisk, unseen }: Applications,
  { red, green, yellow }: Colours,
): string {
  if (total === 0)
    return unseen.some((what) => ['Nodes', 'pods'].includes(what))
      ? yellow('applications were not checked')
      : 'no applications found'
  const all = counted(total, 'application')
  if (atRisk.length === 0)
    return green(`${total} of ${all} ${total === 1 ? 'keeps' : 'keep'} enough replicas`)
  const accepted = atRisk.filter((one) => one.accepted).length
  const text = `${atRisk.length} of ${all} ${atRisk.length === 1 ? 'does' : 'do'} not${accepted > 0 ? ` (${accepted} accepted)` : ''}`
  return accepted < atRisk.length ? red(text) : text
}

function sectionOf({ accepted, down, outages }: Application) {
  if (accepted) return 'accepted'
  return !down && outages.every(({ outlook }) => outlook === noWorkerLeft.outlook)
    ? 'withAllWorkers'
    : 'listed'
}

export function applicationLines(
  { atRisk, unseen, skipped }: Applications,
  { dim, red, yellow }: Colours,
): string[] {
  const { accepted, withAllWorkers, listed = [] } = Object.groupBy(shownApplications(atRisk), sectionOf)
  const names = (some: readonly Application[]) => printable(someOf(some.map(({ name }) => name)))
  const lines = listed
    .slice(0, maxShown)
    .flatMap(({ title, evidence, remedy, commands }) => [
      `${red(marks.failure)} ${printable(title)}`,
      ...evidence.map((line) => `    ${dim(printable(line))}`),
      `    Fix: ${printable(remedy)}`,
      ...commands.map((command) => `      ${printable(command)}`),
    ])
  if (listed.length > maxShown)
    lines.push(
      `${red(marks.failure)} ${counted(listed.length - maxShown, 'more application')}; use --namespace, --html or -o json to see them`,
    )
  if (withAllWorkers)
    lines.push(`${dim(marks.note)} One loss takes all workers, and with them ${names(withAllWorkers)}`)
  if (accepted) lines.push(`${dim(marks.note)} Accepted risks: ${names(accepted)}`)
  if (skipped)
    lines.push(
      `${dim(marks.note)} Skipped the platform's workloads in ${printable(someOf(skipped))}; use --namespace to check them`,
    )
  if (unseen.length > 0)
    lines.push(
      `${yellow(marks.unknown)} The applications report is partial: cannot see all ${andList(unseen)}`,
      '    Fix: Run `holdfast inspect --print-role | kubectl apply -f -`. With --from, add them to the dump.',
    )
  return lines
}
