import { type Comparison, renderChart } from './chart.ts'
import { judgedValue } from './measurement.ts'
import { type BenchResults, renderResults } from './table.ts'

/** The files in docs/ that show the results, by path. */
export function resultDocuments(results: BenchResults): Record<string, string> {
  /** NaN if it was not measured. */
  const figureOf = (section: string, start: string): number => {
    const { figures = [] } = results.sections.find(({ name }) => name === section) ?? {}
    const figure = figures.find(({ name }) => name.startsWith(start))
    return figure ? judgedValue(figure) : Number.NaN
  }
  const compare = (label: string, section: string, ours = 'Holdfast', theirs = 'kubeadm'): Comparison => ({
    label,
    holdfast: figureOf(section, ours),
    kubeadm: figureOf(section, theirs),
  })
  return {
    'contributing/results.svg': renderChart([
      compare('Create a cluster', 'bring-up', '`holdfast up`', 'plain kubeadm'),
      compare('Replace a master', 'replacement'),
      compare('Fail over to a spare', 'hosts-healing'),
      compare('Upgrade', 'upgrade'),
      compare('Go from one master to three', 'conversion'),
    ]),
    'contributing/results.md': renderResults(results),
  }
}
