/**
 * Summarizes the reports of `scripts/test.ts`: the slowest files, failures and their reasons, and `N passed, N failed`
 * as the last line. Logs are often cut to their last lines, so failures come last and are short.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join, relative } from 'node:path'

interface VitestReport {
  numPassedTests: number
  numFailedTests: number
  numPendingTests: number
  testResults: TestFile[]
}

interface TestFile {
  name: string
  status: string
  /** Why the file could not be loaded, or a hook failed. */
  message: string
  /** When its tests ran, in milliseconds since 1970. */
  startTime: number
  endTime: number
  assertionResults: { status: string; fullName: string; failureMessages: string[] }[]
}

/** The start of an error says what is wrong; the rest is shown above. */
const reasonLength = 500
const slowestShown = 10

const failures: string[] = []

function addFailure(name: string, what: string, reason: string): void {
  const [message = '', ...stack] = reason.split(/\n\s+at /)
  const place = /test\/\S+\.ts:\d+/.exec(stack.join('\n'))?.[0] ?? relative('.', name)
  failures.push(`failed: ${place}: ${what}\n  ${message.replace(/\s+/g, ' ').slice(0, reasonLength)}`)
}

const folder = process.argv[2] ?? '.'
let passed = 0
let failed = 0
let skipped = 0
const files: TestFile[] = []

for (const file of readdirSync(folder).filter((name) => name.endsWith('.status'))) {
  const name = file.slice(0, -'.status'.length)
  const status = readFileSync(join(folder, file), 'utf8').trim()
  if (status.startsWith('skipped')) {
    failures.push(`${name} ${status}`)
    // A green run there has to mean that everything ran.
    if (process.env['CI']) failed += 1
    continue
  }
  const ok = status === 'passed'
  const path = join(folder, `${name}.json`)
  const failedBefore = failed
  if (existsSync(path)) {
    const report = JSON.parse(readFileSync(path, 'utf8')) as VitestReport
    passed += report.numPassedTests
    failed += report.numFailedTests
    skipped += report.numPendingTests
    files.push(...report.testResults)
    for (const file of report.testResults.filter(({ status }) => status === 'failed')) {
      const tests = file.assertionResults.filter(({ status }) => status === 'failed')
      for (const test of tests) addFailure(file.name, test.fullName, test.failureMessages.join('\n'))
      if (tests.length === 0) addFailure(file.name, 'the file itself', file.message)
      // A file that could not even be loaded has no tests to count, but is a failure.
      if (file.assertionResults.length === 0) failed += 1
    }
  } else if (ok) {
    passed += 1
  }
  // The whole run can fail without a failed test: an unhandled rejection, a hook, no report at all.
  if (!ok && failed === failedBefore) {
    failed += 1
    failures.push(`failed: ${name}`)
  }
}

const took = ({ startTime, endTime }: TestFile): number => endTime - startTime
console.log('\nThe slowest files:')
for (const file of files.sort((one, other) => took(other) - took(one)).slice(0, slowestShown))
  console.log(`${Math.round(took(file) / 1000)} s`.padStart(7), relative('.', file.name))
for (const failure of failures) console.log(failure)
if (skipped > 0) console.log(`${skipped} not run`)
console.log(`${passed} passed, ${failed} failed`)
process.exitCode = failed > 0 ? 1 : 0
