import { exitCodes } from '../base/error-codes.ts'
import { printable } from '../base/printable.ts'
import type { Application, Applications } from '../features/inspect/applications/outcome.ts'
import { noWorkerLeft } from '../features/inspect/applications/recovery.ts'
import { shownApplications } from '../features/inspect/applications/shown.ts'
import { fateOf, summaryLines } from '../features/inspect/applications/summary.ts'
import { someOf } from '../features/inspect/finding.ts'
import type { Inspection } from '../features/inspect/report.ts'
import { detailsOf, marks, shownFindings, summaryOf, verdictWords } from '../features/inspect/words.ts'
import { andList, counted, truncated } from '../spec/nearest.ts'
import type { Colours } from './colours.ts'
import { asText } from './print.ts'

export function inspectionText(inspection: Inspection, colours: Colours, showsAll = false): string {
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
  const failing = Object.entries(inspection.survives).flatMap(([kind, verdict]) =>
    verdict === 'no' ? kind : [],
  )
  const ofDns = failing.filter((kind) => failsOnlyDns(inspection, kind))
  const dnsNote = ` (${['DNS', applications?.dns].filter(Boolean).join(', ')})`
  const verdicts = Object.entries(inspection.survives).map(
    ([kind, verdict]) =>
      `any ${kind} ${tones[verdict](verdictWords[verdict])}${ofDns.includes(kind) ? dnsNote : ''}`,
  )
  const subject = ofDns.length > 0 ? 'cluster' : 'control plane'
  const indent = ' '.repeat(cluster.length + 2)
  const isDump = inspection.findings.some(({ check }) => check === 'dump')
  const linesOf = (one: Inspection['findings'][number]) => [
    `${tones[one.severity](marks[one.severity])} ${printable(one.title)}`,
    ...detailsOf(one, inspection).map((line) => `    ${dim(printable(line))}`),
    `    Fix: ${printable(one.remedy)}`,
  ]
  const { failures = [], others = [] } = Object.groupBy(shownFindings(inspection), ({ severity }) =>
    severity === 'failure' ? 'failures' : 'others',
  )
  return asText([
    `${bold(cluster)}: the ${subject} survives the loss of: ${verdicts.join(' · ')}`,
    ...(applications ? [indent + applicationsVerdict(applications, colours)] : []),
    ...(applications && isLong(applications)
      ? summaryLines(applications.atRisk).map((line) => indent + printable(line))
      : []),
    dim(printable(summaryOf(inspection))),
    ...failures.flatMap(linesOf),
    ...(applications ? applicationLines(applications, colours, { showsAll, isDump }) : []),
    ...others.flatMap(linesOf),
  ])
}

/** @param kind `worker`, `master` or `zone` */
function failsOnlyDns({ findings, nodes }: Inspection, kind: string): boolean {
  const ofKind = new Set(nodes.flatMap(({ name, role }) => (role === kind ? name : [])))
  const causes = findings.filter(
    (one) =>
      one.severity === 'failure' &&
      (kind === 'zone' ? one.zones.length > 0 : one.nodes.some((name) => ofKind.has(name))),
  )
  return causes.length > 0 && causes.every(({ check }) => check === 'dns')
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

/** More entries than this are summarized, so that the report fits on a screen. */
const maxDetailed = 3
const maxTitles = 8

const isLong = ({ atRisk }: Applications): boolean =>
  atRisk.filter(({ accepted }) => !accepted).length > maxDetailed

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
  { atRisk, unseen, skipped, notes = [] }: Applications,
  { dim, red, yellow }: Colours,
  { showsAll = false, isDump = false } = {},
): string[] {
  const { accepted, withAllWorkers, listed = [] } = Object.groupBy(shownApplications(atRisk), sectionOf)
  const names = (some: readonly Application[]) => printable(someOf(some.map(({ name }) => name)))
  const failure = (text: string): string => `${red(marks.failure)} ${printable(text)}`
  const detailed = ({ title, evidence, remedy, commands }: Application): string[] => [
    failure(title),
    ...evidence.map((line) => `    ${dim(printable(line))}`),
    `    Fix: ${printable(remedy)}`,
    ...commands.map((command) => `      ${printable(command)}`),
  ]
  const { returning = [], stuck = [] } = Object.groupBy(listed, (one) =>
    fateOf(one) === 'yes' ? 'returning' : 'stuck',
  )
  const summarized = [
    ...stuck.slice(0, maxTitles).map(({ title }) => failure(title)),
    ...(stuck.length > maxTitles
      ? [failure(`${stuck.length - maxTitles} more may not return by themselves`)]
      : []),
    ...(returning.length > 0 ? [failure(`These stop, and return by themselves: ${names(returning)}`)] : []),
    '    Fix: Add --all to see the evidence and the fix for each.',
  ]
  const lines = showsAll || listed.length <= maxDetailed ? listed.flatMap(detailed) : summarized
  lines.push(
    ...(showsAll ? notes : truncated(notes, maxDetailed)).map(
      (note) => `${dim(marks.note)} ${printable(note)}`,
    ),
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
      `    Fix: ${isDump ? 'Add them to the dump.' : 'Run `holdfast inspect --print-role | kubectl apply -f -`.'}`,
    )
  return lines
}
