import { exitCodes } from '../base/error-codes.ts'
import { printable } from '../base/printable.ts'
import type { Inspection } from '../features/inspect/report.ts'
import { detailsOf, marks, shownFindings, summaryOf, verdictWords } from '../features/inspect/words.ts'
import type { Colours } from './colours.ts'
import { asText } from './print.ts'
import { applicationLines, applicationsVerdict } from './show-applications.ts'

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
