import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { localHost } from '../../src/base/exec/local.ts'

/** Its installation lasts until both processes have started, and a little longer. */
const script = `
import { appendFileSync, readFileSync } from 'node:fs'
import { installed } from ${JSON.stringify(join(import.meta.dirname, 'installed.ts'))}
const log = process.argv[1]
const pause = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
appendFileSync(log, 'started\\n')
installed('tool', () => {
  appendFileSync(log, 'installing\\n')
  for (let i = 0; i < 600 && readFileSync(log, 'utf8').match(/started/g).length < 2; i++) pause(100)
  pause(500)
})
`

test('two first runs install a tool once', async () => {
  const folder = mkdtempSync(join(tmpdir(), `holdfast-test-${process.pid}-`))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const log = join(folder, 'log')
  const env = ['env', `HOLDFAST_HOME=${folder}/home`, `HOLDFAST_CACHE=${folder}/cache`] as const
  const run = () => localHost().run([...env, process.execPath, '--input-type=module', '-e', script, log])

  await Promise.all([run(), run()])

  expect(readFileSync(log, 'utf8').match(/installing/g)).toHaveLength(1)
})
