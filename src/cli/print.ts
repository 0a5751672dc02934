import { stringify } from 'yaml'
import { exitCodes } from '../base/error-codes.ts'
import type { CheckResult } from '../control-plane/checks/check.ts'
import { caveatsOf, statusOf } from '../control-plane/checks/verdict.ts'
import type { Export } from '../spec/stamps.ts'
import type { ClusterSpec, InstanceGroupSpec } from '../spec/types.ts'
import type { Cli, CommonOptions } from './context.ts'
import { addressedData } from './suggestions.ts'

/** Quotes strings such as `no`, which many YAML parsers read as booleans. */
const compat = 'yaml-1.1'

/** Whether the output is human-readable. */
export const isTable = ({ output = 'table' }: CommonOptions): boolean => output === 'table'

/** Prints `data` for programs if `--output` asks for it, and otherwise `text`. */
export function printResult(cli: Cli, { output = 'table' }: CommonOptions, data: unknown, text = ''): void {
  if (output === 'json') cli.data(`${JSON.stringify(addressedData(data, cli.addressed), undefined, 2)}\n`)
  else if (output === 'yaml') cli.data(stringify(addressedData(data, cli.addressed), { compat }))
  else if (text !== '') cli.io.out(text)
}

export const asText = (lines: readonly string[]): string => lines.map((line) => `${line}\n`).join('')

/** Prints a list in the requested format. `list` has one key, the plural noun for its items: `{ clusters }`. */
export function printItems<T>(
  cli: Cli,
  options: CommonOptions,
  list: Record<string, readonly T[]>,
  headings: readonly string[],
  row: (item: T) => string[],
): void {
  const items = Object.values(list).flat()
  if (isTable(options) && items.length === 0) cli.io.err(`No ${Object.keys(list)[0]} found.\n`)
  else printResult(cli, options, items, renderTable(headings, items.map(row)))
}

const statusWords = { passed: 'yes', warning: 'WARN', 'not-checked': '?', failed: 'NO' }

/** Prints the checks of a cluster or a fleet and then `verdict`, and sets the exit code. */
export function printChecks<Result extends { ok: boolean; checks: readonly CheckResult[] }>(
  cli: Cli,
  options: CommonOptions,
  result: Result,
  verdict: string,
): void {
  const { green, red, yellow } = cli.colours
  const status = (check: CheckResult): string => statusWords[statusOf(check)]
  // Checks that fail for the same reason share a row.
  const rows = [...Map.groupBy(result.checks, (check) => (check.ok ? check : check.reason)).values()].flatMap(
    ([check, ...same]) =>
      check
        ? [
            [
              `${check.title}${same.length > 0 ? `, and ${same.length} more` : ''}`,
              status(check),
              check.reason,
            ],
          ]
        : [],
  )
  // Add colours after padding, because escape sequences have no width.
  const table = renderTable(['check', 'ok', 'reason'], rows)
    .replace(/ {2}yes {2}/g, green('  yes  '))
    .replace(/ {2}NO {3}/g, red('  NO   '))
    .replace(/ {2}WARN {2}/g, yellow('  WARN  '))
  const checks = result.checks.map(({ cause: _, ...documented }) => documented)
  printResult(cli, options, { ...result, checks }, `${table}${verdict}${caveatsOf(checks)}\n`)
  cli.exitCode = result.ok ? exitCodes.ok : exitCodes.notReady
}

/** Formats a table like kubectl: columns as wide as their widest cell, two spaces apart, with uppercase headings. */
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

/**
 * Documents as one YAML text, ready for `create -f` and `replace -f`.
 * @param footer a comment for the end of each document
 */
export const specText = (
  documents: readonly (ClusterSpec | InstanceGroupSpec)[],
  footer: (document: ClusterSpec | InstanceGroupSpec) => string = () => '',
): string =>
  documents.map((document) => stringify(document, { lineWidth: 0, compat }) + footer(document)).join('---\n')

/** Like `specText`, for stored documents. Each says which revision it is, so that `replace -f` can detect a conflict. */
export async function storedSpecText(
  cli: Cli,
  options: CommonOptions,
  documents: readonly (ClusterSpec | InstanceGroupSpec)[],
): Promise<string> {
  const [{ stampComment }, stampOf] = await Promise.all([
    import('../spec/stamps.ts'),
    stampsFor(cli, options, documents),
  ])
  return specText(documents, (document) => stampComment(stampOf(document)))
}

/** The same for output that has no comments. @param clusters those that the output contains */
export async function stamper(
  cli: Cli,
  options: CommonOptions,
  clusters: readonly ClusterSpec[] = [],
): Promise<<Document extends ClusterSpec | InstanceGroupSpec>(document: Document) => Document> {
  if (isTable(options)) return (document) => document
  const [{ withStamp }, stampOf] = await Promise.all([
    import('../spec/stamps.ts'),
    stampsFor(cli, options, clusters),
  ])
  return (document) => withStamp(document, stampOf(document))
}

async function stampsFor(
  cli: Cli,
  options: CommonOptions,
  documents: readonly (ClusterSpec | InstanceGroupSpec)[],
): Promise<(document: ClusterSpec | InstanceGroupSpec) => string> {
  const [{ stampOf, withHostRevision }, store] = await Promise.all([
    import('../spec/stamps.ts'),
    cli.store(options),
  ])
  const revisions = new Map<object, Export['from']>()
  for (const document of documents) {
    if (document.kind !== 'Cluster' || !document.spec.hosts) continue
    const { exportedRevision } = await import('../control-plane/kubeadm/revisions/cache.ts')
    revisions.set(document, await exportedRevision(store, document))
  }
  return (document) => withHostRevision(stampOf(document, store.location), revisions.get(document))
}
