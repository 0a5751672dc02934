import { chmodSync, mkdtempSync, rmSync } from 'node:fs'
import { constants, tmpdir } from 'node:os'
import { dirname, join, relative, resolve } from 'node:path'
import { messageOf } from '../src/base/errors.ts'
import { version } from '../src/base/version.ts'
import { areas } from '../test/areas.ts'
import {
  addWorktree,
  freezeHead,
  headOf,
  readLedger,
  removeWorktrees,
  soakFiles,
  uncommittedPaths,
} from './soak/checkout.ts'
import { freezePath } from './soak/inputs.ts'
import { byStatus, dueFiles, hours, passSeconds, type SoakFile } from './soak/ledger.ts'
import { parseRequest, type Request, select, UsageError, usage } from './soak/request.ts'
import { useTestEnvironment } from './test-environment.ts'

const checkout = dirname(import.meta.dirname)

try {
  const request = parseRequest(process.argv.slice(2), process.env)
  if (request.action === 'help') console.log(usage)
  else if (request.action === 'list') console.log(Object.keys(areas).join('\n'))
  else if (request.action === 'freeze') await freeze()
  else if (request.action === 'status') await printStatus(request)
  else process.exitCode = await soak(request)
} catch (error) {
  console.error(messageOf(error))
  process.exitCode = error instanceof UsageError ? 2 : 1
}

async function selectedIn(root: string, { names }: Request): Promise<SoakFile[]> {
  // npm starts scripts in the project's folder, wherever it was called.
  const cwd = process.env['INIT_CWD'] ?? '.'
  return select(await soakFiles(root), names, (name) => relative(checkout, resolve(cwd, name)))
}

async function printStatus(request: Request): Promise<void> {
  const ledger = readLedger(checkout)
  const files = await selectedIn(checkout, request)
  const found = byStatus(files, ledger)
  const { asRun, serial } = passSeconds(files, ledger)
  if (request.isJson) return console.log(JSON.stringify(found, null, 2))
  console.log(`Passed on this code: ${found.passed.length}
Passed earlier:      ${found['passed-earlier'].length}
Failed:              ${found.failed.length}
Never ran:           ${found['never-ran'].length}

Their last passes took ${hours(asRun)} hours, with some side by side. Their durations add up to ${hours(serial)} hours.`)
}

async function freeze(): Promise<void> {
  const { commit } = await freezeHead(checkout, version)
  console.log(
    `Froze ${version} at ${commit}. Run \`npm run reference\`, commit ${freezePath}, and run the soak.`,
  )
}

/** @returns the exit code */
async function soak(request: Request): Promise<number> {
  const { budgetSeconds = Number.POSITIVE_INFINITY, isSerial = false, vitestOptions } = request
  const usesWorktree = request.budgetSeconds !== undefined
  useTestEnvironment()
  // The tests' folder depends on TMPDIR, which has only now been set.
  const { runQueue } = await import('./soak/run-queue.ts')
  const signal = interruption()
  // scripts/clean-leftovers.ts knows this name. After a kill, it removes the folder and the processes that use it.
  const scratch = mkdtempSync(join(tmpdir(), `holdfast-test-${process.pid}-soak-`))
  try {
    // Some tests run the project as another user.
    chmodSync(scratch, 0o755)
    const root = usesWorktree ? join(scratch, 'holdfast') : checkout
    if (usesWorktree) addWorktree(checkout, root)
    const selected = await selectedIn(root, request)
    const files = usesWorktree ? dueFiles(selected, readLedger(checkout)) : selected
    const changes = `, ${usesWorktree ? 'without' : 'with'} your uncommitted changes`
    console.log(`Testing ${headOf(root)}${uncommittedPaths(checkout).length > 0 ? changes : ''}.`)
    if (files.length === 0) console.log('Every file has passed on this code.')
    const isOk = await runQueue(files, {
      checkout,
      root,
      scratch,
      budgetSeconds,
      isSerial,
      vitestOptions,
      signal,
    })
    if (signal.aborted) return 128 + constants.signals[signal.reason as NodeJS.Signals]
    return isOk ? 0 : 1
  } finally {
    removeWorktrees(checkout)
    rmSync(scratch, { recursive: true, force: true })
  }
}

/** Its reason is the name of the first signal. */
function interruption(): AbortSignal {
  const controller = new AbortController()
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, () => controller.abort(name))
  // The cleanup has to finish even if the terminal or the pipe is gone.
  for (const stream of [process.stdout, process.stderr]) stream.on('error', () => controller.abort('SIGPIPE'))
  return controller.signal
}
