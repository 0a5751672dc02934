import { stringify } from 'yaml'
import type { ClusterSpec, InstanceGroupSpec } from '../spec/types.ts'
import type { Cli, CommonOptions, OutputFormat } from './context.ts'

/** Quotes texts such as `no`, which many readers of YAML take for something else. */
const compat = 'yaml-1.1'

/** Prints a value for programs. */
export function printData(cli: Cli, value: unknown, format: Exclude<OutputFormat, 'table'>): void {
  cli.data(format === 'json' ? `${JSON.stringify(value, undefined, 2)}\n` : stringify(value, { compat }))
}

/** Prints a list in the format that was asked for; by default as a table. */
export function printItems<T>(
  cli: Cli,
  options: CommonOptions,
  items: readonly T[],
  headings: readonly string[],
  row: (item: T) => string[],
): void {
  if (options.output === 'json' || options.output === 'yaml') printData(cli, items, options.output)
  else if (items.length === 0) cli.io.err('There are none.\n')
  else cli.io.out(renderTable(headings, items.map(row)))
}

/**
 * Formats a table like kubectl: columns as wide as their widest cell, two spaces apart, with headings in capitals.
 */
export function renderTable(headings: readonly string[], rows: readonly (readonly string[])[]): string {
  const widths = headings.map((heading, column) =>
    Math.max(heading.length, ...rows.map((row) => (row[column] ?? '').length)),
  )
  const line = (cells: readonly string[]) =>
    cells
      .map((cell, column) => cell.padEnd(widths[column] ?? 0))
      .join('  ')
      .trimEnd()
  return `${[headings.map((heading) => heading.toUpperCase()), ...rows].map(line).join('\n')}\n`
}

/** Documents as one YAML text, ready for `create -f` and `replace -f`. */
export const specText = (documents: readonly (ClusterSpec | InstanceGroupSpec)[]): string =>
  documents.map((document) => stringify(document, { lineWidth: 0, compat })).join('---\n')
