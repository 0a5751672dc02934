import { cpus, release, totalmem } from 'node:os'
import { type Figure, holds, judgedValue, median, reachesGoal } from './measurement.ts'

export interface MeasuredSection {
  name: string
  title: string
  /** RFC 3339. */
  at: string
  commit: string
  /** Sections are measured one by one, and not always on the same host. */
  processor: string
  rounds: number
  figures: Figure[]
  /** Why it ended early, if it did. */
  error?: string
}

export interface BenchResults {
  machine: { cores: number; memoryGb: number; kernel: string }
  sections: MeasuredSection[]
}

export const thisMachine = (): BenchResults['machine'] => ({
  cores: cpus().length,
  memoryGb: Math.round(totalmem() / 2 ** 30),
  kernel: release(),
})

export const thisProcessor = (): string => cpus()[0]?.model.trim() ?? 'unknown'

export const allHold = (results: BenchResults): boolean =>
  results.sections.every((section) => !section.error && section.figures.every(holds))

/** Markdown with one table per measurement. bench/results.json has every single value. */
export function renderResults(results: BenchResults): string {
  const { machine } = results
  const failing = (heading: string, passes: (figure: Figure) => boolean): string[] => {
    const items = results.sections.flatMap(({ title, figures }) =>
      figures.filter((figure) => !passes(figure)).map(({ name }) => `- ${title}: ${name}`),
    )
    return items.length > 0 ? ['', `**${heading}:**`, '', ...items] : []
  }
  const lines = [
    '# Results',
    '',
    '<!-- Written by `npm run bench`. -->',
    '',
    `On ${machine.cores} cores, ${machine.memoryGb} GB, Linux ${machine.kernel}. [Benchmarks](benchmarks.md) describes the methods.`,
    'Most figures come from three masters that run as containers on this one host. Nothing was measured on AWS or on physical hosts.',
    '',
    '![Seconds that Holdfast and kubeadm take for five tasks. Shorter is better, and each row has its own scale.](results.svg)',
    '',
    "A script runs kubeadm's procedures, so its times do not include waking an operator. The failover to a spare excludes the wait that you configure.",
    ...failing('Missed bounds', holds),
    ...failing('Goals not reached, which do not fail the benchmark', reachesGoal),
  ]
  for (const { title, rounds, processor, figures, error } of results.sections) {
    lines.push('', `## ${title}`, '', `Rounds: ${rounds}. CPU: ${processor}.`, '')
    if (error) lines.push(`Ended early: ${error}`, '')
    if (figures.length === 0) continue
    lines.push('| Metric | Median (range) | Bound or goal |', '|---|---|---|')
    for (const figure of figures) lines.push(row(figure))
  }
  return `${lines.join('\n')}\n`
}

function row(figure: Figure): string {
  const { name, unit, values, judged, atMost, goal } = figure
  const [best, worst] = [Math.min(...values), Math.max(...values)]
  const range = best < worst ? ` (${format(best)}–${format(worst)})` : ''
  const limits = [
    atMost === undefined ? [] : `${judged} ≤ ${atMost}${holds(figure) ? '' : ', **missed**'}`,
    goal === undefined ? [] : `goal ≤ ${goal}, ${reachesGoal(figure) ? 'reached' : '*not reached*'}`,
  ]
  return `| ${name} | ${format(median(values))}${unit && ` ${unit}`}${range} | ${limits.flat().join('; ')} |`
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
