import { spawnSync } from 'node:child_process'
import { chmodSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { openFileStore } from '../../src/state/store/file.ts'
import { type TestCli, testCli } from './support.ts'

let cli: TestCli
beforeEach(() => {
  cli = testCli()
})
afterEach(() => cli.remove())

const onAws = '--cloud aws --zones us-west-2a'

describe('which commands become root', () => {
  /** The real one never returns either. */
  async function becomesRoot(words: string): Promise<boolean> {
    const before = cli.snapshot()
    let called = false
    const becomeRoot = (): void => {
      called = true
      throw new Error('the process is replaced here')
    }
    const { out } = await cli.run(words.split(' '), { becomeRoot })
    if (called) expect([out, cli.snapshot()], 'it had done nothing yet').toEqual(['', before])
    return called
  }

  test.each([
    'demo',
    'up other',
    'create cluster other',
    '--cluster try kubectl get nodes -o wide',
    'drill run partition --cluster try',
    'delete cluster try --yes',
    'delete instance nodes-abcde',
    'validate cluster',
    'update cluster try --yes',
    'edit cluster try',
    'replace -f cluster.yaml',
    'get machines',
    'logs nodes-abcde',
    'shell nodes-abcde',
    'component status',
    'backup list try',
    'ui',
  ])('%s does, before it changes anything', async (words) => {
    await cli.run(['create', 'cluster', 'try'])

    expect(await becomesRoot(words)).toBe(true)
  })

  test.each([
    'version',
    'get clusters',
    'assets list',
    'inspect',
    'up --help',
    'create cluster other --dry-run',
    `create cluster other ${onAws} --dry-run`,
    'get machines missing',
    'delete cluster missing',
  ])('%s does not', async (words) => {
    await cli.run(['create', 'cluster', 'try'])

    expect(await becomesRoot(words)).toBe(false)
  })

  test('beside a cluster of another cloud, only commands that name the local one do', async () => {
    await cli.run(['create', 'cluster', 'try'])
    const declaration = (await cli.run(`create cluster shop ${onAws} --dry-run`.split(' '))).out
    const [cluster = '', ...groups] = declaration.split(/^---\n/m).filter(Boolean)
    const store = openFileStore(join(cli.home, 'store'))
    await store.put('shop/cluster.yaml', cluster)
    for (const group of groups) await store.put(`shop/groups/${/name: (\S+)/.exec(group)?.[1]}.yaml`, group)

    expect((await cli.run(['get', 'ig', '--cluster', 'shop'])).code).toBe(0)
    expect(await becomesRoot('get ig --cluster shop')).toBe(false)
    expect(await becomesRoot('replace -f missing.yaml')).toBe(false)
    expect(await becomesRoot('replace -f missing.yaml --cluster try')).toBe(true)
  })

  test('not after it has read a pipe, which would be empty the second time', async () => {
    const declaration = (await cli.run(['create', 'cluster', 'try', '--dry-run'])).out
    const [file, pipe] = [join(cli.cwd, 'try.yaml'), join(cli.cwd, 'pipe')]
    writeFileSync(file, declaration)
    expect(await becomesRoot('create -f try.yaml')).toBe(true)
    spawnSync('mkfifo', [pipe])
    const written = writeFile(pipe, declaration)

    expect(await becomesRoot('create -f pipe')).toBe(false)

    await written
    expect((await cli.run(['get', 'clusters'])).out).toContain('try')
  })
})

describe.runIf(process.platform === 'linux')('a user’s `up`, with a stand-in for sudo', () => {
  const secret = "http://me:it's $(secret)@127.0.0.1:9"
  const program = (name: string, text: string): void =>
    writeFileSync(join(cli.cwd, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 })
  const calls = (): string[] => readFileSync(join(cli.cwd, 'calls'), 'utf8').trim().split('\n')

  beforeEach(() => {
    chmodSync(cli.cwd, 0o777)
    mkdirSync(join(cli.cwd, 'tmp'))
    // Like sudo, it logs its arguments and replaces the environment.
    program('sudo', 'echo "$*" >>calls; [ "$1" != -n ] || shift; exec env -i PATH=/usr/bin:/bin "$@"')
    program('go', "printf '/opt/my go\\nhttp://127.0.0.1:9\\noff\\n'")
    program('start', 'printf "[%s]" "$@"; echo; env; exit 7')
    writeFileSync(join(cli.cwd, 'user.cjs'), 'process.getuid = process.geteuid = () => 4000001')
  })

  function up(env: NodeJS.ProcessEnv = {}) {
    const main = join(import.meta.dirname, '../../src/cli/main.ts')
    return spawnSync(process.execPath, [main, 'up', 'try', '--zones', 'a,b,c'], {
      cwd: cli.cwd,
      encoding: 'utf8',
      // Without a terminal, also when a person runs this test.
      detached: true,
      env: {
        PATH: `${cli.cwd}:/usr/bin:/bin`,
        HOME: cli.cwd,
        TMPDIR: join(cli.cwd, 'tmp'),
        NODE_OPTIONS: '--require ./user.cjs',
        HOLDFAST_SCRIPT: './start',
        HOLDFAST_COMMAND: './holdfast',
        ...env,
      },
    })
  }

  test('runs again with its arguments, settings and Go, and ends with that exit code', () => {
    const { status, stdout, stderr } = up({
      https_proxy: secret,
      XDG_CACHE_HOME: '/caches',
      GOCACHE: '/big/go/',
      OTHER: 'x',
    })

    const [words, ...variables] = stdout.split('\n')
    expect(words).toBe('[up][try][--zones][a,b,c]')
    expect(variables).toEqual(
      expect.arrayContaining([
        `https_proxy=${secret}`,
        `HOLDFAST_HOME=${cli.cwd}/.local/share/holdfast`,
        'HOLDFAST_CACHE=/caches/holdfast',
        'HOLDFAST_CALLED_AS=./holdfast',
        `AWS_CONFIG_FILE=${cli.cwd}/.aws/config`,
        `SUDO_HOME=${cli.cwd}`,
        'GOPROXY=http://127.0.0.1:9',
        'GOCACHE=/big/go-root',
        'PATH=/opt/my go/bin:/usr/bin:/bin',
      ]),
    )
    expect(stdout).not.toMatch(/^(NODE_OPTIONS|OTHER|XDG_CACHE_HOME)=/m)
    expect(stderr.trim().split('\n')).toEqual([expect.stringContaining('sudo')])
    expect(status).toBe(7)
  })

  test('asks for no password without a terminal, and leaves no secret in the log or on the disk', () => {
    up({ https_proxy: secret })

    expect(calls().map((call) => call.split(' ')[0])).toEqual(['-n', '-n'])
    expect(calls().join()).not.toContain('secret')
    expect(readdirSync(join(cli.cwd, 'tmp'))).toEqual([])
    expect(existsSync(join(cli.cwd, '.local'))).toBe(false)
  })

  test.each([
    ['sudo refuses', 'exit 1', {}],
    ['HOLDFAST_SUDO is 0', 'exit 0', { HOLDFAST_SUDO: '0' }],
  ])('says that it needs root if %s', (_, sudo, env) => {
    program('sudo', sudo)

    const { status, stderr } = up(env)

    expect(stderr).toMatch(/^Error: The local cloud needs root[^\n]*\n$/)
    expect(status).toBe(2)
  })
})
