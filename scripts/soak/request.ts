import { messageOf } from '../../src/base/errors.ts'
import { durationMs } from '../../src/cli/options.ts'
import { limitedBy, type SoakFile } from './ledger.ts'

export const usage = `Usage: npm run soak -- [AREA or FILE…] [options] [vitest's options]

Runs the areas and files in this checkout, by default all of them.

  --for DURATION      run failed and stale files for this long, in a worktree at HEAD
  --serial            never run two files at once, for a slow host
  --status [-o json]  count or list the files by their last result
  --list              list the areas
  --freeze            begin the complete pass that a release needs, at HEAD`

export class UsageError extends Error {}

export interface Request {
  action: 'run' | 'status' | 'list' | 'freeze' | 'help'
  /** Areas, and paths of test files. */
  names: string[]
  budgetSeconds?: number
  isJson: boolean
  isSerial?: true
  vitestOptions: string[]
}

/** @throws UsageError */
export function parseRequest(words: readonly string[], env: NodeJS.ProcessEnv): Request {
  const request: Request = { action: 'run', names: [], isJson: false, vitestOptions: [] }
  const rest = words.flatMap((word) => /^(--for|--output)=(.*)/.exec(word)?.slice(1) ?? [word])
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    if (word === '--help' || word === '-h') return { ...request, action: 'help' }
    if (word === '--list') return { ...request, action: 'list' }
    if (word === '--freeze') return { ...request, action: 'freeze' }
    if (word === '--status') request.action = 'status'
    else if (word === '--serial') request.isSerial = true
    else if (word === '--for') request.budgetSeconds = secondsOf(rest.shift() ?? '')
    else if (word === '-o' || word === '--output') {
      if (rest.shift() !== 'json') throw new UsageError('The only output format is json.')
      request.isJson = true
    }
    // Only vitest knows which of its options take a value.
    else if (word.startsWith('-') || request.vitestOptions.length > 0) request.vitestOptions.push(word)
    else request.names.push(word)
  }
  const hasBudget = request.budgetSeconds !== undefined
  if (request.action === 'status' && (hasBudget || request.vitestOptions.length > 0))
    throw new UsageError('--status takes only areas, files and -o json.')
  if (request.isJson && request.action !== 'status') throw new UsageError('-o json needs --status.')
  const limit = hasBudget && limitedBy(request.vitestOptions, env)
  if (limit) throw new UsageError(`--for records its results, so it cannot be used with ${limit}.`)
  return request
}

function secondsOf(duration: string): number {
  try {
    return durationMs(duration) / 1000
  } catch (error) {
    throw new UsageError(`--for: ${messageOf(error)}`)
  }
}

/**
 * The named areas and files, or all if there are no names. An area's files stay together and in their order.
 * @param pathOf turns a name into a path in the project
 * @throws UsageError
 */
export function select(
  files: readonly SoakFile[],
  names: readonly string[],
  pathOf: (name: string) => string,
): SoakFile[] {
  if (names.length === 0) return [...files]
  const named = names.flatMap((name) => {
    const found = files.filter(({ area, path }) => [area, path].includes(name) || path === pathOf(name))
    if (found.length > 0) return found
    const areas = [...new Set(files.map(({ area }) => area))].join(', ')
    throw new UsageError(`There is no area or soak file ${name}. Choose from: ${areas}.`)
  })
  const rank = ({ area }: SoakFile): number => named.findIndex((file) => file.area === area)
  return [...new Set(named)].sort((a, b) => rank(a) - rank(b) || a.position - b.position)
}
