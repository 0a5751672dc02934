import { execFile } from 'node:child_process'
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { allPids, commandLine } from '../../src/base/exec/process.ts'
import { type SshTarget, sshHost } from '../../src/base/exec/ssh.ts'
import { type Home, resolveHome } from '../../src/base/system/home.ts'
import { hostConformance } from '../conformance/host.ts'
import { restartHost, startHosts, stopHosts, type TestHost } from './support/ssh-hosts.ts'

const execute = promisify(execFile)

let home: Home
let there: TestHost
let behind: TestHost
const opened: { close(): Promise<void> }[] = []

beforeAll(async () => {
  const dir = await mkdtemp(join(tmpdir(), 'hf-ssh-'))
  home = { ...resolveHome({ HOLDFAST_HOME: dir }), cache: resolveHome().cache }
  const [first, second] = await startHosts({ names: ['host-a', 'host-b'], home })
  if (!first || !second) throw new Error('no hosts')
  there = first
  behind = second
})

afterAll(async () => {
  for (const host of opened) await host.close()
  if (!home) return
  await stopHosts(home)
  await rm(home.dir, { recursive: true, force: true })
})

/** Each folder has known hosts and connections of its own. */
function connect(change: Partial<SshTarget> = {}, folder = 'ssh', acceptNewHostKeys = true) {
  const host = sshHost(
    'host-a',
    { ...there.ssh, ...change },
    { folder: join(home.dir, folder), acceptNewHostKeys },
  )
  opened.push(host)
  return host
}

hostConformance('ssh as root', async () => ({ host: connect(), folder: '/root/conformance' }))
hostConformance('ssh with sudo', async () => ({
  host: connect({ user: 'admin' }),
  folder: '/root/conformance',
}))

describe('a command over SSH', () => {
  test('gets every character of its words and variables', async () => {
    const word = `line\nbreak "double" 'single' \\back\\n $HOME \`id\` é Á ! % ~`

    const { stdout } = await connect({ user: 'admin' }).run(
      ['sh', '-c', 'printf "%s|" "$1" "$WORD"', 'sh', word],
      {
        env: { WORD: word },
      },
    )

    expect(stdout).toBe(`${word}|${word}|`)
  })

  test('shows its variables to no other user, here or there', async () => {
    const token = 'very-secret-token'
    const script = 'sleep 0.5; cat /proc/[0-9]*/cmdline'

    const running = connect({ user: 'admin' }).run(['sh', '-c', script], { env: { TOKEN: token } })
    await sleep(250)
    const here = (await Promise.all((await allPids()).map(commandLine))).flat()

    expect(here).toContain('ssh')
    expect(here.join(' ')).not.toContain(token)
    const { stdout } = await running
    expect(stdout).toContain(script)
    expect(stdout).not.toContain(token)
  })

  test('is not mixed up with what login scripts write', async () => {
    await there.host.run(['sed', '-i', '1i echo noise; echo noise >&2', '/home/admin/.bashrc'])

    const result = await connect({ user: 'admin' }).run(['sh', '-c', 'echo out; echo err >&2'])

    expect(result).toEqual({ stdout: 'out\n', stderr: 'err\n' })
  })

  test('can end with exit code 255, which is not a broken connection', async () => {
    const error = connect().run(['sh', '-c', 'echo mine >&2; exit 255'])

    await expect(error).rejects.toMatchObject({
      code: 'host-command-failed',
      exitStatus: 255,
      stderr: 'mine\n',
    })
  })

  test('can be the first of several at once', async () => {
    const host = connect({}, 'at-once')

    const results = await Promise.all(
      [1, 2, 3, 4, 5, 6].map((number) => host.run(['expr', `${number}`, '+', '0'])),
    )

    expect(results.map(({ stdout }) => stdout)).toEqual(['1\n', '2\n', '3\n', '4\n', '5\n', '6\n'])
  })

  test('runs behind another host', async () => {
    const host = connect({ address: behind.address, jump: `admin@${there.address}:22` })

    expect((await host.run(['hostname'])).stdout).toBe('host-b\n')
  })

  test('works again after the host has lost power', async () => {
    const host = connect({ address: behind.address }, 'power')
    await host.run(['true'])

    await restartHost(home, behind)

    // The first one may find the old connection.
    await host.run(['true']).catch(() => {})
    expect((await host.run(['hostname'])).stdout).toBe('host-b\n')
  })

  test('runs in a terminal', async () => {
    const words = await connect({ user: 'admin' }).command(
      ['sh', '-c', 'tty; id -u; echo "$1"', 'sh', 'a\nb'],
      true,
    )
    const command = words.map((word) => `'${word.replaceAll("'", `'\\''`)}'`).join(' ')

    const { stdout } = await execute('script', ['--quiet', '--return', '--command', command, '/dev/null'])

    expect(stdout).toMatch(/\/dev\/pts\/\d+\r\n0\r\na\r\nb\r\n$/)
  })
})

describe('an error says what to do', () => {
  test('if the key is not accepted', async () => {
    const wrong = join(home.dir, 'keys', 'host-b')

    await expect(connect({ identityFile: wrong }).run(['true'])).rejects.toMatchObject({
      code: 'host-login-failed',
      message: expect.stringContaining(`root@${there.address}`),
      remedy: expect.stringContaining('authorized_keys'),
    })
  })

  test('if the host key is unknown', async () => {
    await expect(connect({}, 'strict', false).run(['true'])).rejects.toMatchObject({
      code: 'host-key-unknown',
      remedy: expect.stringContaining('--accept-new-host-keys'),
    })
  })

  test('if the host key has changed, with a command that works', async () => {
    const folder = join(home.dir, 'changed')
    const other = await readFile(join(home.dir, 'keys', 'host-b.pub'), 'utf8')
    await mkdir(folder, { mode: 0o700 })
    await writeFile(join(folder, 'known_hosts'), `${there.address} ${other}`)
    const host = connect({}, 'changed')

    const error = await host.run(['true']).catch((reason: unknown) => reason)

    expect(error).toMatchObject({ code: 'host-key-changed' })
    const command = /ssh-keygen .*/.exec((error as { remedy: string }).remedy)?.[0] ?? ''
    await execute('sh', ['-c', command])
    await host.run(['true'])
  })

  test('if sudo wants a password', async () => {
    await expect(connect({ user: 'nosudo' }).run(['true'])).rejects.toMatchObject({
      code: 'host-login-failed',
      message: expect.stringContaining('password'),
      remedy: expect.stringContaining('sudo'),
    })
  })

  test('if nothing listens', async () => {
    await expect(connect({ port: 23 }).run(['true'])).rejects.toMatchObject({
      code: 'host-unreachable',
      remedy: expect.stringContaining('sshd'),
    })
  })

  test('if the connection breaks while a command runs', async () => {
    const host = connect({}, 'broken')

    await expect(host.run(['pkill', '--signal', 'KILL', 'sshd'])).rejects.toMatchObject({
      code: 'host-unreachable',
      message: expect.stringContaining('connection was lost'),
    })
    await there.host.run(['systemctl', 'restart', 'ssh'])
  })

  test('if the host is frozen', async () => {
    await there.host.run(['systemctl', 'kill', '--signal=STOP', 'ssh'])

    const error = connect({}, 'frozen').run(['true'], { timeoutMs: 500 })

    await expect(error).rejects.toMatchObject({
      code: 'host-unreachable',
      message: expect.stringContaining('500 ms'),
    })
    await there.host.run(['systemctl', 'kill', '--signal=CONT', 'ssh'])
  })

  test('if this host has no ssh', async () => {
    const path = process.env.PATH
    process.env.PATH = '/nowhere'
    try {
      await expect(connect().run(['true'])).rejects.toMatchObject({ code: 'host-packages-missing' })
    } finally {
      process.env.PATH = path
    }
  })
})

test('many connections through a host share a few logins', async () => {
  const host = connect({}, 'relays')
  const logins = async () =>
    (await there.host.run(['journalctl', '--no-pager', '--unit=ssh'])).stdout.split('Accepted publickey')
      .length
  await there.host.run(['systemd-run', 'socat', 'TCP-LISTEN:7007,bind=127.0.0.1,reuseaddr,fork', 'PIPE'])
  await host.run(['true'])
  const [before, streams] = [await logins(), []]

  for (let count = 0; count < 24; count++) streams.push(await host.relay('127.0.0.1', 7007))

  expect((await logins()) - before).toBe(3)
  for (const stream of streams) stream.on('error', () => {}).destroy()
})
