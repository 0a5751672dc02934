/** The part of docs/supported.md that says which tests have passed, and on which code. */
import { type Freeze, hasPassedSince } from '../soak/freeze.ts'
import type { Ledger } from '../soak/ledger.ts'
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

/** @param paths all soak files */
export function soakResults(paths: readonly string[], ledger: Ledger, freeze: Freeze | undefined): string {
  const hasPassed = (path: string): boolean =>
    freeze ? hasPassedSince(freeze, ledger, path) : ledger[path]?.result === 'passed'
  const rows = subjects.flatMap((subject) => {
    const own = paths.filter((path) => subjects.find(([, pattern]) => pattern.test(path)) === subject)
    const failed = own.filter((path) => ledger[path]?.result === 'failed').length
    const result = `${own.filter(hasPassed).length} of ${own.length}${failed > 0 ? `; **${failed} failed**` : ''}`
    return own.length > 0 ? [[subject[0], result]] : []
  })
  const passed = paths.filter(hasPassed)
  const [last] = passed.flatMap((path) => ledger[path] ?? []).sort((a, b) => b.at.localeCompare(a.at))
  const count =
    passed.length === paths.length ? `All ${paths.length}` : `Only ${passed.length} of ${paths.length}`
  const since = freeze
    ? `on the code of ${freeze.version}, at commit ${code(freeze.commit)} or with later fixes`
    : 'on any commit, and the code has not been frozen for a release'
  const summary = [
    `**${count} soak test files have a recorded pass** ${since}.`,
    last && `The latest pass was at commit ${code(last.commit)}.`,
    passed.length < paths.length &&
      'Where files are missing, the rest of this page describes what the tests cover, and not what this code has passed.',
  ]
  return `${summary.filter(Boolean).join(' ')}\n\n${table(['Subject', 'Files that passed'], rows)}`
}

const section =
  /(<!-- Written by `npm run reference`, from the soak's ledger\. -->\n)[\s\S]*?(\n<!-- End\. -->)/

export function withSoakResults(page: string, results: string): string {
  if (!section.test(page)) throw new Error('docs/supported.md has lost the comments around the soak results.')
  return page.replace(section, (_, start: string, end: string) => `${start}${results}\n${end}`)
}
