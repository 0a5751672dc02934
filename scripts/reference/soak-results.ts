/** The part of docs/supported.md that says which tests have passed, and on which code. */
import { type Freeze, hasPassedSince, latestRun } from '../soak/freeze.ts'
import { hours, type Ledger, passSeconds } from '../soak/ledger.ts'
import { code, table } from './markdown.ts'

/** A file counts for the first subject that matches its path. */
const subjects: readonly [subject: string, path: RegExp][] = [
  ['Kubernetes conformance', /\/conformance\//],
  ['Virtual machines with cgroup v2', /[/-]vm\//],
  ['Clusters and backups from earlier releases', /\/compatibility\//],
  ['Installation, assets and other Linux environments', /\/(package|assets|computers|arm64)\//],
  ['Commands in the guides', /\/(manual|aws-docs)\//],
  ['Pod networks and charts', /\/(calico|cilium[^/]*|charts|rook)\//],
  ['Fleets', /\/fleet/],
  ['AWS, on the emulator', /\/aws/],
  ['`inspect`', /\/inspect\//],
  ['Backups and recovery', /\/(applications|backups|destinations|recovery|snapshots)\/|recover/],
  ['Existing hosts', /hosts|\/power\//],
  ['Local clusters', /./],
]

/**
 * The latest run stands for the released source, because `npm run release` refuses any other.
 * @param paths all soak files
 */
export function soakResults(paths: readonly string[], ledger: Ledger, freeze: Freeze | undefined): string {
  const last = freeze && latestRun(freeze, ledger)
  if (!freeze || !last) return '**No soak test file has run on the code of this version.**'
  const passed = paths.filter((path) => hasPassedSince(freeze, ledger, path))
  const onLatest = passed.filter((path) => ledger[path]?.sourceHash === last.sourceHash)
  const failedFirst = passed.filter((path) => ledger[path]?.failedOn)
  const rows = subjects.flatMap((subject) => {
    const own = paths.filter((path) => subjects.find(([, pattern]) => pattern.test(path)) === subject)
    const among = (some: readonly string[]): number => own.filter((path) => some.includes(path)).length
    const failed = own.filter(
      (path) => ledger[path]?.result === 'failed' && ledger[path].freeze === freeze.commit,
    ).length
    const counts = [own.length, among(onLatest), among(passed) - among(onLatest)].map(String)
    return own.length > 0 ? [[subject[0], ...counts, failed > 0 ? `**${failed}**` : '0']] : []
  })
  const { asRun, serial } = passSeconds(
    passed.map((path) => ({ path })),
    ledger,
  )
  const missing = paths.length - passed.length
  const summary = [
    `**Of ${paths.length} soak test files, ${onLatest.length} passed on the source of ${freeze.version} at commit ${code(last.commit)}, and ${passed.length - onLatest.length} only before its last fixes.**`,
    `The source was frozen at commit ${code(freeze.commit)}.`,
    missing > 0 &&
      `**${missing} have not passed since.** For those, this page describes what the tests cover, and not what this code has passed.`,
    `The passes took ${hours(asRun)} hours, with some files side by side, and add up to ${hours(serial)} hours. That leaves out failed and repeated runs.`,
  ]
  return [
    summary.filter(Boolean).join(' '),
    table(['Subject', 'Files', 'Passed on that source', 'Passed only before', 'Failed'], rows),
    failedFirst.length > 0 &&
      `These files failed first, and passed after the product or the tests changed: ${failedFirst.map((path) => code(nameOf(path))).join(', ')}.`,
  ]
    .filter(Boolean)
    .join('\n\n')
}

const nameOf = (path: string): string => path.replace(/^test\/soak\/|\.test\.ts$/g, '')

const section =
  /(<!-- Written by `npm run reference`, from the soak's ledger\. -->\n)[\s\S]*?(\n<!-- End\. -->)/

export function withSoakResults(page: string, results: string): string {
  if (!section.test(page)) throw new Error('docs/supported.md has lost the comments around the soak results.')
  return page.replace(section, (_, start: string, end: string) => `${start}${results}\n${end}`)
}
