import { exitCodes } from '../base/error-codes.ts'
import { printable } from '../base/printable.ts'
import type { Inspection } from '../features/inspect/report.ts'
import { detailsOf, marks, summaryOf, verdictWords } from '../features/inspect/words.ts'
import type { Colours } from './colours.ts'
import { asText } from './print.ts'

export function inspectionText(inspection: Inspection, { bold, dim, red, green, yellow }: Colours): string {
  const tones = {
    yes: green,
    no: red,
    provider: dim,
    none: dim,
    failure: red,
    warning: yellow,
    unknown: yellow,
    note: dim,
  }
  const verdicts = Object.entries(inspection.survives).map(
    ([kind, verdict]) => `any ${kind} ${tones[verdict](verdictWords[verdict])}`,
  )
  return asText([
    `${bold(printable(inspection.cluster))} survives the loss of: ${verdicts.join(' · ')}`,
    dim(printable(summaryOf(inspection))),
    ...inspection.findings.flatMap((one) => [
      `${tones[one.severity](marks[one.severity])} ${printable(one.title)}`,
      ...detailsOf(one, inspection).map((line) => `    ${dim(printable(line))}`),
      `    Fix: ${printable(one.remedy)}`,
    ]),
  ])
}

/** @param isStrict warnings count as failures */
export function inspectionExitCode({ survives, findings }: Inspection, isStrict: boolean): number {
  if (findings.some(({ severity }) => severity === 'failure' || (isStrict && severity === 'warning')))
    return exitCodes.notReady
  const isPartial = findings.some(({ check }) => check === 'access')
  return isPartial || Object.values(survives).includes('unknown') ? exitCodes.unknown : exitCodes.ok
}
