import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { processIo } from '../../src/cli/io.ts'
import { testCli } from './support.ts'

const cli = testCli()
const main = join(import.meta.dirname, '../../src/cli/main.ts')
beforeAll(async () => {
  await cli.run(['create', 'cluster', 'demo'])
  const node = { apiVersion: 'v1', kind: 'Node', metadata: { name: 'one' }, spec: {}, status: {} }
  writeFileSync(join(cli.cwd, 'dump.json'), JSON.stringify({ kind: 'List', items: [node] }))
})
afterAll(cli.remove)

/** Runs a shell script in which `h` is Holdfast. */
function shell(script: string, env: NodeJS.ProcessEnv = {}) {
  const { status, stdout, stderr } = spawnSync(
    'bash',
    ['--norc', '-c', `set -o pipefail; h() { "$0" "${main}" "$@"; }; ${script}`, process.execPath],
    {
      cwd: cli.cwd,
      encoding: 'utf8',
      timeout: 100_000,
      env: {
        PATH: process.env['PATH'],
        HOLDFAST_HOME: cli.home,
        HOLDFAST_CACHE: join(cli.cwd, 'cache'),
        ...env,
      },
    },
  )
  return { code: status, out: stdout, err: stderr }
}

/** Standard output becomes a pipe whose reader has exited. */
const closedPipe = 'exec > >(true); wait $!;'

test.each(['get cluster demo -o yaml', '--help', 'get cluster missing -o json'])(
  '`%s` fails if its output cannot be written',
  (words) => {
    const { code, err } = shell(`h ${words} >/dev/full`)

    expect(code).toBe(1)
    expect(err).toMatch(/^Error: Standard output .*no space/m)
  },
)

test('a short write to a file fails, and a program gets the error as an event', () => {
  const { code, err } = shell('ulimit -f 1; h get cluster demo -o yaml >saved.yaml', {
    HOLDFAST_PROGRESS: 'json',
  })

  expect(readFileSync(join(cli.cwd, 'saved.yaml'))).toHaveLength(1024)
  expect(code).toBe(1)
  expect(JSON.parse(err)).toMatchObject({ type: 'error', error: { code: 'output-failed' } })
})

test('so does the output of a program that a command runs, even if that program ignores the failure', () => {
  const env = { EDITOR: 'sh -c "head -c 200000 /dev/zero; true"' }

  const limited = shell('ulimit -f 64; h edit cluster demo >cut', env)
  const whole = shell('h edit cluster demo >whole', env)

  expect([limited.code, whole.code]).toEqual([1, 0])
  expect(readFileSync(join(cli.cwd, 'whole')).lastIndexOf(0)).toBe(199_999)
})

test('a failed write to standard error fails the command, but does not abort it', () => {
  const { code } = shell('h get backups-of-nobody 2>/dev/full')
  const created = shell('h create cluster demo --workers 4 2>/dev/full')

  expect([code, created.code]).toEqual([1, 1])
  expect(created.out).toContain('demo is declared')
})

test('a reader that leaves early causes no error, and hides none', () => {
  expect(shell(`${closedPipe} h get cluster demo -o yaml`)).toMatchObject({ code: 0, err: '' })
  expect(shell(`${closedPipe} h get cluster missing -o json`)).toMatchObject({ code: 2, err: '' })
})

test('a command that runs until Ctrl-C ends with its output', () => {
  expect(shell(`${closedPipe} h events demo --follow`)).toMatchObject({ code: 0, err: '' })
  expect(shell('h events demo --follow >/dev/full').code).toBe(1)
})

test('a report that does not fit leaves the earlier one as it was', () => {
  writeFileSync(join(cli.cwd, 'report.html'), 'earlier')

  const { code, err } = shell('ulimit -f 1; h inspect --from dump.json --html report.html')

  expect(err).toContain('report.html')
  expect(code).toBe(1)
  expect(readFileSync(join(cli.cwd, 'report.html'), 'utf8')).toBe('earlier')
  expect(readdirSync(cli.cwd).filter((name) => name.includes('report'))).toEqual(['report.html'])
})

test('a process listens to its standard streams only once', () => {
  processIo()
  const before = process.stdout.listenerCount('error')

  processIo()

  expect(process.stdout.listenerCount('error')).toBe(before)
})
