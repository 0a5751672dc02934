/** `npm run soak -- AREA… [vitest's options]`. Without an area it runs all of them, one after the other. */
import { spawnSync } from 'node:child_process'
import { areas } from '../test/areas.ts'
import { useTestEnvironment } from './test-environment.ts'

const words = process.argv.slice(2)
const firstOption = words.findIndex((word) => word.startsWith('-'))
const named = firstOption < 0 ? words : words.slice(0, firstOption)
const options = words.slice(named.length)
const known = Object.keys(areas)

if (options.includes('--list') || options.includes('--help')) {
  console.log(known.join('\n'))
  process.exit(0)
}
const unknown = named.filter((name) => !known.includes(name))
if (unknown.length > 0) {
  console.error(`There is no area ${unknown.join(', ')}. Choose from: ${known.join(', ')}.`)
  process.exit(2)
}

useTestEnvironment()
for (const words of [['src/cli/main.ts', 'assets', 'fetch'], ['scripts/install-for-tests.ts']]) {
  if (spawnSync(process.execPath, words, { stdio: 'inherit' }).status !== 0) process.exit(1)
}

const results: string[] = []
for (const name of named.length > 0 ? named : known) {
  const started = performance.now()
  const vitest = ['node_modules/vitest/vitest.mjs', 'run', '--project', `soak-${name}`, ...options]
  const { status, signal } = spawnSync(process.execPath, vitest, { stdio: 'inherit' })
  const minutes = ((performance.now() - started) / 60_000).toFixed(1)
  results.push(`${name}: ${status === 0 ? 'passed' : 'failed'} after ${minutes} min`)
  if (status !== 0) process.exitCode = 1
  if (signal) break
}
console.log(results.join('\n'))
