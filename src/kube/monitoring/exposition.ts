import { type MetricName, metricHelp } from './names.ts'

export type Sample = readonly [name: MetricName, value: number, labels?: Readonly<Record<string, string>>]

const quoted = (text: string): string => `"${text.replaceAll(/["\\]/g, '\\$&').replaceAll('\n', '\\n')}"`

function lineOf([name, value, labels = {}]: Sample): string {
  const pairs = Object.entries(labels).map(([label, text]) => `${label}=${quoted(text)}`)
  return `${name}${pairs.length > 0 ? `{${pairs.join()}}` : ''} ${value}\n`
}

/** Prometheus' text format. Pure. */
export const exposition = (samples: readonly Sample[]): string =>
  [...Map.groupBy(samples, ([name]) => name)]
    .map(
      ([name, own]) =>
        `# HELP ${name} ${metricHelp[name]}\n# TYPE ${name} ${name.endsWith('_total') ? 'counter' : 'gauge'}\n${own.map(lineOf).join('')}`,
    )
    .join('')
