/** What a release needs from the ledger. Everything here is pure. */
import { firstOf } from '../../src/spec/nearest.ts'
import { freezePath } from './inputs.ts'
import { type Entry, type Ledger, type SoakFile, statusOf } from './ledger.ts'

/** The commit at which a release's complete pass began. Only fixes follow it. */
export interface Freeze {
  version: string
  commit: string
  /** The areas that cover the fixes since then. */
  fixedAreas?: string[]
  /** The `sourceHash` for which that list was written. */
  fixedSource?: string
}

/** Whether the file's last run passed, on committed code that contained this freeze. */
export function hasPassedSince(freeze: Freeze | undefined, ledger: Ledger, path: string): boolean {
  const entry = ledger[path]
  return (
    freeze !== undefined && entry?.result === 'passed' && !entry.uncommitted && entry.freeze === freeze.commit
  )
}

/** The published results call its source the released one. */
export const latestRun = (freeze: Freeze, ledger: Ledger): Entry | undefined =>
  Object.values(ledger)
    .filter((entry) => entry.freeze === freeze.commit && !entry.uncommitted)
    .sort((one, other) => other.at.localeCompare(one.at))[0]

interface Candidate {
  version: string
  freeze: Freeze | undefined
  files: readonly SoakFile[]
  ledger: Ledger
  uncommitted: readonly string[]
}

const listLimit = 10

const listed = (paths: readonly string[]): string =>
  firstOf(paths, listLimit)
    .map((line) => `\n  ${line}`)
    .join('')

/** Why this code cannot be released, and what to do about it. Empty if it can. */
export function releaseBlockers({ version, freeze, files, ledger, uncommitted }: Candidate): string[] {
  const changes = uncommitted.length > 0 ? [`Commit or discard these changes:${listed(uncommitted)}`] : []
  if (freeze?.version !== version)
    return [
      ...changes,
      'This version has not been frozen. Run `npm run soak -- --freeze`, then the whole soak.',
    ]
  const missing = files
    .filter((file) => !hasPassedSince(freeze, ledger, file.path) || statusOf(file, ledger) === 'failed')
    .map(({ path }) => path)
  if (missing.length > 0)
    return [
      ...changes,
      `These soak files have not passed since the freeze at ${freeze.commit}. Run \`npm run soak -- --for 3h\`:${listed(missing)}`,
    ]
  const areas = freeze.fixedAreas ?? []
  const unknown = areas.filter((name) => !files.some(({ area }) => area === name))
  if (unknown.length > 0)
    return [...changes, `${freezePath} names areas that do not exist:${listed(unknown)}`]
  const beforeFixes = files.filter(({ path, sourceHash }) => ledger[path]?.sourceHash !== sourceHash)
  const today = beforeFixes[0]?.sourceHash
  if (today && (areas.length === 0 || freeze.fixedSource !== today))
    return [
      ...changes,
      `The source has changed since the soak. List the areas that cover the change as fixedAreas in ${freezePath}, set fixedSource to ${today}, and run them.`,
    ]
  const latest = latestRun(freeze, ledger)
  const due = beforeFixes
    .filter(({ path, area }) => areas.includes(area) || ledger[path]?.failedOn || ledger[path] === latest)
    .map(({ path }) => path)
  if (due.length === 0) return changes
  return [
    ...changes,
    `These soak files have failed, cover a fix or ran last, so run them on today's source:${listed(due)}`,
  ]
}
