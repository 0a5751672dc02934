import { cpus, release, totalmem } from 'node:os'
import { type Figure, holds, judgedValue, median } from './measurement.ts'

export interface MeasuredSection {
  name: string
  title: string
  /** RFC 3339. */
  at: string
  commit: string
  rounds: number
  figures: Figure[]
  /** Why it ended early, if it did. */
  error?: string
}

export interface BenchResults {
  machine: { cores: number; processor: string; memoryGb: number; kernel: string }
  sections: MeasuredSection[]
}

export const thisMachine = (): BenchResults['machine'] => ({
  cores: cpus().length,
  processor: cpus()[0]?.model.trim() ?? 'unknown',
  memoryGb: Math.round(totalmem() / 2 ** 30),
  kernel: release(),
})

export const allHold = (results: BenchResults): boolean =>
  results.sections.every((section) => !section.error && section.figures.every(holds))

const marker = '<!-- The rest of this page is written by `npm run bench`. -->'

/** Returns docs/measurements.md with these results in place of its present ones. */
export const withResults = (page: string, results: BenchResults): string =>
  `${page.split(marker)[0]}${marker}\n\n${renderResults(results)}`

/** Markdown with one table per measurement and every single value. */
export function renderResults(results: BenchResults): string {
  const { machine } = results
  const missed = results.sections.flatMap(({ title, figures }) =>
    figures.filter((figure) => !holds(figure)).map(({ name }) => `- ${title}: ${name}`),
  )
  const lines = [
    '## Results',
    '',
    `On ${machine.cores} cores (${machine.processor}), ${machine.memoryGb} GB, Linux ${machine.kernel}.`,
    ...(missed.length > 0 ? ['', '**Missed bounds:**', '', ...missed] : []),
  ]
  for (const { title, at, commit, figures, error } of results.sections) {
    lines.push('', `### ${title}`, '', `${at}, commit ${commit}.`, '')
    if (error) lines.push(`Ended early: ${error}`, '')
    if (figures.length === 0) continue
    lines.push('| what | median | worst | bound | holds | each |', '|---|---|---|---|---|---|')
    for (const figure of figures) lines.push(row(figure))
  }
  return `${lines.join('\n')}\n`
}

function row(figure: Figure): string {
  const show = (value: number): string => `${format(value)}${figure.unit ? ` ${figure.unit}` : ''}`
  const bound = figure.atMost === undefined ? '' : `${figure.judged} ≤ ${show(figure.atMost)}`
  const verdict = figure.atMost === undefined ? '' : holds(figure) ? 'yes' : '**no**'
  const worst = figure.values.length > 0 ? Math.max(...figure.values) : Number.NaN
  const each = figure.values.map(format).join(', ')
  return `| ${figure.name} | ${show(median(figure.values))} | ${show(worst)} | ${bound} | ${verdict} | ${each} |`
}

const format = (value: number): string => (Number.isNaN(value) ? '–' : String(Number(value.toFixed(2))))

/** The lines that do not hold, for the terminal. */
export const broken = (results: BenchResults): string[] =>
  results.sections.flatMap(({ name, figures, error }) => [
    ...(error ? [`${name}: ${error}`] : []),
    ...figures
      .filter((figure) => !holds(figure))
      .map((f) => `${name}: ${f.name}: ${f.judged} ${format(judgedValue(f))} ${f.unit}, bound ${f.atMost}`),
  ])
