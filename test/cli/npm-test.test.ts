import { spawnSync } from 'node:child_process'
import { chownSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { comparedLines } from '../e2e/support/host-state.ts'
import { findBrowser } from '../features/web/find-browser.ts'
import { type TestCli, testCli } from './support.ts'

const scripts = join(import.meta.dirname, '../../scripts')

let cli: TestCli
let bin: string
const program = (path: string, text: string): void =>
  writeFileSync(path, `#!/bin/sh\n${text}\n`, { mode: 0o755 })

beforeEach(() => {
  cli = testCli()
  bin = join(cli.cwd, 'bin')
  mkdirSync(bin)
})
afterEach(() => cli.remove())

/** Runs scripts/test.ts with stand-ins for its stages. @returns what it called, and its last lines */
function npmTest(uid: number, env: NodeJS.ProcessEnv = {}) {
  const note = 'echo "$* $SUDO_USER $HOLDFAST_CACHE" >>calls'
  for (const path of [join(bin, 'biome'), join(bin, 'npm'), join(cli.cwd, 'holdfast')]) program(path, note)
  const summary = `[ "$1" != scripts/sum-reports.ts ] || exec '${process.execPath}' '${scripts}/sum-reports.ts' "$2"`
  program(join(bin, 'node'), `${summary}\n${note}\n[ "$1" != "$FAILING" ]`)
  writeFileSync(join(cli.cwd, 'user.cjs'), `process.getuid = process.geteuid = () => ${uid}`)
  const { status, stdout } = spawnSync(
    process.execPath,
    ['--require', './user.cjs', join(scripts, 'test.ts')],
    {
      cwd: cli.cwd,
      encoding: 'utf8',
      // Without a terminal, also when a person runs this test.
      detached: true,
      env: { PATH: bin, HOME: cli.cwd, TMPDIR: cli.cwd, ...env },
    },
  )
  const calls = readFileSync(join(cli.cwd, 'calls'), 'utf8')
  const projects = [...calls.matchAll(/--project (\S+)/g)].map(([, name]) => name)
  return { status, stdout, calls, projects, last: stdout.trim().split('\n').at(-1) }
}

describe.runIf(process.platform === 'linux')('npm test', () => {
  test('as root it runs every stage', () => {
    program(join(bin, 'go'), '')

    expect(npmTest(0)).toMatchObject({
      status: 0,
      projects: ['unit', 'integration', 'confined', 'e2e', 'cluster'],
      last: '7 passed, 0 failed',
    })
  })

  test('under sudo, every stage has the caller’s cache and does not know the caller', () => {
    program(join(bin, 'getent'), `echo 'me:x:4000001:7::${cli.cwd}/me:/bin/sh'`)

    const { calls } = npmTest(0, { SUDO_USER: 'caller', SUDO_UID: '4000001' })

    expect(calls).not.toContain('caller')
    for (const call of calls.trim().split('\n')) expect(call).toContain(`${cli.cwd}/me/.cache/holdfast`)
  })

  test.runIf(process.geteuid?.() === 0)('a new cache in a user’s home belongs to that user', () => {
    chownSync(cli.cwd, 4_000_001, 4_000_001)
    program(join(bin, 'getent'), `echo 'me:x:4000001:7::${cli.cwd}:/bin/sh'`)

    npmTest(0, { SUDO_USER: 'caller', SUDO_UID: '4000001' })

    for (const folder of ['.cache', '.cache/holdfast'])
      expect(statSync(join(cli.cwd, folder)).uid).toBe(4_000_001)
  })

  test('a user runs lint and types, and leaves the rest to one command with sudo', () => {
    program(join(bin, 'sudo'), 'echo "sudo $*" >>calls')

    const { calls, projects } = npmTest(4_000_001)

    expect(calls).toMatch(/^sudo -n true\ncheck .*\n.* types.*\nsudo -n .*scripts\/test\.ts \S+\n$/)
    expect(projects).toEqual([])
  })

  test.each([
    ['root', 4_000_001, /cluster skipped: .*root/],
    ['Go', 0, /cluster skipped: .*Go/],
  ])('without %s it names what it skips, which fails only in CI', (_, uid, reason) => {
    const ran = npmTest(uid)

    expect(ran).toMatchObject({ status: 0, projects: ['unit', 'integration'], last: '4 passed, 0 failed' })
    expect(ran.stdout).toMatch(reason)
    expect(npmTest(uid, { CI: 'true' })).toMatchObject({ status: 1, last: '4 passed, 3 failed' })
  })

  test('a failed installation is a failure, and the stages without machines still run', () => {
    program(join(bin, 'go'), '')

    expect(npmTest(0, { FAILING: 'scripts/install-for-tests.ts' })).toMatchObject({
      status: 1,
      projects: ['unit', 'integration'],
      last: '4 passed, 1 failed',
    })
  })
})

test('the browser is the first one that runs', () => {
  program(join(bin, 'chromium-browser'), 'exit 1')
  expect(findBrowser(bin)).toBeUndefined()

  program(join(bin, 'google-chrome'), '')

  expect(findBrowser(bin)).toBe(join(bin, 'google-chrome'))
})

test('the comparison of the host ignores what other programs change, except on a dedicated host', () => {
  const place = { base: '/tests', prefix: 'hf-aaaaaa' }
  const own = ['/tests/home/a.img', '10.0.0.0/24 dev hf-aaaaaa-0']
  const lines = [...own, 'hf-bbbbbb-0', 'default dev eth0 proto ra expires 1790sec pref medium']

  expect(comparedLines(lines, place, false)).toEqual(own)
  expect(comparedLines(lines, place, true)).toEqual([...own, 'default dev eth0 proto ra pref medium'])
})
