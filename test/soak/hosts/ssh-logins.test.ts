import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer, text } from 'node:stream/consumers'
import {
  afterAll,
  afterEach,
  beforeAll,
  beforeEach,
  describe,
  expect,
  onTestFinished,
  test,
  vi,
} from 'vitest'
import { silent } from '../../../src/base/events.ts'
import { localHost } from '../../../src/base/exec/local.ts'
import { allPids, readIfThere } from '../../../src/base/exec/process.ts'
import { relayThrough } from '../../../src/base/exec/relay.ts'
import { download } from '../../../src/base/exec/remote-files.ts'
import { runProcess } from '../../../src/base/exec/run.ts'
import { type SshTarget, sshHost } from '../../../src/base/exec/ssh.ts'
import { quote } from '../../../src/base/exec/ssh-command.ts'
import { takeSudoPassword } from '../../../src/base/exec/sudo-password.ts'
import { type Home, resolveHome } from '../../../src/base/system/home.ts'
import { connectTo } from '../../../src/clouds/ssh.ts'
import { withOperatorLock } from '../../../src/control-plane/kubeadm/connect/operator-lock.ts'
import { findLogins, ownLogin } from '../../../src/control-plane/kubeadm/observe/find-logins.ts'
import { startHosts, stopHosts, type TestHost } from '../../e2e/support/ssh-hosts.ts'
import { requireSudoPassword, useSudoRs } from '../../e2e/support/strict-sudo.ts'

const secret = randomBytes(6).toString('hex')
const password = ` ~.${secret} '"$x\\n%s é `
const cli = [process.execPath, join(import.meta.dirname, '../../../src/cli/main.ts')] as const

let home: Home
let classic: TestHost
/** Has sudo-rs. */
let rust: TestHost

const users = {
  password: { password, defaults: ['lecture=always', 'timestamp_timeout=0'] },
  terminal: { requireTty: true, defaults: ['!use_pty'] },
  both: { password, requireTty: true, defaults: ['use_pty', 'log_input', 'log_output', '!compress_io'] },
}

beforeAll(async () => {
  const dir = await mkdtemp(join(tmpdir(), 'hf-hosts-'))
  // For scripts/clean-leftovers.ts.
  await writeFile(join(dir, 'owner'), String(process.pid))
  home = { ...resolveHome({ HOLDFAST_HOME: dir }), cache: resolveHome().cache }
  ;[classic, rust] = (await startHosts({ names: ['host-a', 'host-b'], home })) as [TestHost, TestHost]
  for (const [user, sudo] of Object.entries(users)) await requireSudoPassword(classic, { ...sudo, user })
  await requireSudoPassword(rust, { password, user: 'rust' })
  await useSudoRs(rust, home.cache)
  // As on RHEL, `sh` is bash on one of them.
  await classic.host.run(['ln', '-sf', 'bash', '/bin/sh'])
  for (const { host } of [classic, rust]) {
    await host.run([
      'sh',
      '-c',
      'rm /usr/bin/script; sed -i "1i echo banner; printf banner >&2" /home/*/.bashrc',
    ])
    await host.run(['systemd-run', 'socat', 'TCP-LISTEN:7007,bind=127.0.0.1,reuseaddr,fork', 'PIPE'])
  }
})

afterAll(async () => {
  if (!home) return
  await stopHosts(home)
  await rm(home.dir, { recursive: true, force: true })
})

beforeEach(() => takeSudoPassword({ HOLDFAST_SUDO_PASSWORD: password }))
afterEach(() => void vi.unstubAllEnvs())

const hostOf = (user: string) => (user === 'rust' ? rust : classic)
const connect = (user: string, there = hostOf(user)) =>
  sshHost(there.name, { ...there.ssh, user }, { folder: join(home.dir, 'ssh'), acceptNewHostKeys: true })
const failuresOf = async (user: string) =>
  (await hostOf(user).host.run(['faillock', '--user', user])).stdout.match(/ V$/gm)?.length ?? 0

function inTerminal(words: readonly string[]) {
  const child = spawn('script', ['-qec', `exec ${words.map(quote).join(' ')}`, '/dev/null'])
  onTestFinished(() => void child.kill())
  let screen = ''
  child.stdout.on('data', (part) => (screen += part))
  return {
    async type(after: RegExp, keys: string) {
      await vi.waitFor(() => expect(screen).toMatch(after), 30_000)
      child.stdin.write(keys)
    },
    ended: once(child, 'close').then(([exitCode]) => ({ exitCode, screen })),
  }
}

describe.each([...Object.keys(users), 'rust'])('with the sudo of user %s', { timeout: 60_000 }, (user) => {
  const untilGone = (command: string) =>
    vi.waitFor(() => expect(hostOf(user).host.run(['pgrep', '-af', command])).rejects.toThrow(), 10_000)

  test('a command has its own stdin, stdout, stderr and exit code', async () => {
    const [host, input] = [connect(user), '~.\r\n\x03\x04 no line break']

    expect(await host.run(['sh', '-c', 'cat; id -u >&2'], { input })).toEqual({
      stdout: input,
      stderr: '0\n',
    })
    await expect(host.run(['sh', '-c', 'echo mine >&2; exit 255'])).rejects.toMatchObject({
      exitStatus: 255,
      stderr: 'mine\n',
    })
    expect((await host.run(['sh', '-c', 'head -c 3000000 /dev/zero >&2'])).stderr.length).toBe(3_000_000)
  })

  test('files and streams keep every byte', async () => {
    const [host, bytes, file] = [connect(user), randomBytes(3_000_000), join(home.dir, user)]
    await writeFile(file, bytes)

    await host.upload(file, `/root/${user}`)
    await download(host, `/root/${user}`, `${file}.back`)
    const [program, ...args] = await host.command(['sh', '-c', 'cat; exit 7'], true)
    const child = spawn(program, args)
    child.stdin.end(bytes)
    const [piped, , [exitCode]] = await Promise.all([
      buffer(child.stdout),
      text(child.stderr),
      once(child, 'close'),
    ])

    expect(bytes.equals(await readFile(`${file}.back`))).toBe(true)
    expect([piped.equals(Buffer.concat([Buffer.from('banner\n'), bytes])), exitCode]).toEqual([true, 7])
  })

  test('relays work, also as root', async () => {
    const host = connect(user)
    const asRoot = await relayThrough((words) => host.command(words, true), '127.0.0.1', 7007)

    for (const stream of [asRoot, await host.relay('127.0.0.1', 7007)]) {
      stream.on('error', () => {}).write('ping')
      expect(`${await once(stream, 'data')}`).toBe('ping')
      stream.destroy()
    }

    await untilGone('/dev/tcp')
  })

  test('the operator lock is held without showing the password, and ends with the connection', async () => {
    const host = connect(user)

    await withOperatorLock('shop', [host], async (lock) => {
      await lock.confirm()
      await hostOf(user).host.run(['pgrep', '-f', '^head -c 1|flock --wait'])
      // The host's processes are visible here too.
      const files = (await allPids()).map((pid) => `/proc/${pid}/cmdline`)
      expect((await Promise.all(files.map(readIfThere))).join().includes(secret)).toBe(false)
      const search = 'grep -rlsf - /proc/[0-9]*/environ /var/log /run/log /tmp /home || :'
      expect((await hostOf(user).host.run(['sh', '-c', search], { input: secret })).stdout).toBe('')
      await host.close()
      await untilGone('flock --wait')
    })
  })

  test('a command that times out is killed, and a detached one lives on', async () => {
    const host = connect(user)
    await host.run(['systemd-run', `--unit=of-${user}`, 'sleep', '500'])

    await expect(host.run(['sleep', '777'], { timeoutMs: 1_500 })).rejects.toThrow('1500 ms')

    await untilGone('^sleep 777')
    await host.run(['systemctl', 'is-active', `of-${user}`])
  })

  test('a command runs to completion after the connection is lost', async () => {
    const [host, { host: there }, file] = [connect(user), hostOf(user), `/run/task-${user}`]
    const exists = (end: string) => vi.waitFor(() => there.run(['test', '-e', file + end]), 15_000)
    const task = 'touch $0.started; until [ -e $0.go ]; do sleep 0.1; done; sleep 3 && touch $0.done'
    // Like Node.js, it does not inherit ignored signals.
    const ended = host.run(['env', '--default-signal', 'sh', '-c', task, file]).catch((error) => error)
    await exists('.started')

    await host.close()
    expect(await ended).toMatchObject({ code: 'host-unreachable' })
    await there.run(['touch', `${file}.go`])

    await exists('.done')
    await untilGone('holdfast-sudo-prompt')
  })

  test('Ctrl-C stops a command that follows a log', async () => {
    const { type, ended } = inTerminal(await connect(user).command(['tail', '-f', '/etc/hostname'], true))

    await type(/host-.\r/, '\x03')

    await ended
    await untilGone('^tail -f')
  })

  test('a shell has a terminal with job control, and does not ask again', async () => {
    const { type, ended } = inTerminal(await connect(user).command(['bash', '-l'], true))

    await type(/root@host.*#/, 'sh -c "echo uid $(id -u); exec sleep 600"\r')
    await type(/uid 0/, '\x03')
    await type(/uid 0.*root@host.*#/s, 'exit 5\r')

    expect(await ended).toMatchObject({
      exitCode: 5,
      screen: expect.not.stringMatching(/job control|sudo-prompt/),
    })
  })
})

test('with requiretty, more commands can run at once than sshd allows sessions', async () => {
  const [host, inputs] = [connect('both'), [...'abcdefghijklmnop']]
  await host.run(['true'])

  const results = await Promise.all(inputs.map((input) => host.run(['cat'], { input })))

  expect(results.map(({ stdout }) => stdout)).toEqual(inputs)
})

describe('the sudo password', { timeout: 120_000 }, () => {
  test('is asked for once, and only goes to hosts that need it', async () => {
    const ask = vi.fn(async () => password)
    takeSudoPassword({}, ask)
    const hosts = [
      ...['root', 'admin', 'terminal', 'password', 'both', 'both', 'rust'].map((user) => connect(user)),
      connect('admin', rust),
    ]

    const results = await Promise.all(hosts.map((host) => host.run(['cat'], { input: 'mine' })))

    expect(results).toEqual(hosts.map(() => ({ stdout: 'mine', stderr: '' })))
    expect(ask).toHaveBeenCalledOnce()
  })

  test.each(['password', 'both', 'rust'])(
    'costs user %s no failure if missing, and one if wrong',
    async (user) => {
      for (const [failures, env] of [{}, { HOLDFAST_SUDO_PASSWORD: 'wrong' }].entries()) {
        takeSudoPassword(env)
        const fails = (as: string) =>
          expect(connect(as).run(['cat'], { input: 'a\nb\nc\n' })).rejects.toMatchObject({
            code: 'host-login-failed',
            remedy: expect.stringContaining('HOLDFAST_SUDO_PASSWORD'),
          })

        await Promise.all([user, user, user].map(fails))
        await Promise.all([user, 'nosudo'].map(fails))

        expect([await failuresOf(user), await failuresOf('nosudo'), env]).toEqual([failures, 0, {}])
      }
    },
  )

  test('is tried once on a host that has another, which does not affect the rest', async () => {
    await requireSudoPassword(classic, { user: 'other', password: 'other', defaults: ['passwd_tries=1'] })
    await connect('rust').run(['true'])

    for (const _ of [1, 2]) await expect(connect('other').run(['true'])).rejects.toThrow('rejected')

    expect(await failuresOf('other')).toBe(1)
    await connect('password').run(['true'])
  })

  test('is not blamed if the user may not use sudo', async () => {
    await classic.host.run(['chpasswd'], { input: `nosudo:${password}\n` })

    await expect(connect('nosudo').run(['true'])).rejects.toMatchObject({
      remedy: expect.stringContaining('Allow'),
    })
  })
})

test('a cloud image that refuses a user gets a command that works, and that asks for the password without echo', async () => {
  await requireSudoPassword(classic, { user: 'refused' })
  const forced = String.raw`command="echo 'Please login as the user \"both\" rather than the user \"root\".';echo;exit 142"`
  const input = `${forced} ${await readFile(`${classic.ssh.identityFile}.pub`)}`
  await classic.host.run(['tee', '/home/refused/.ssh/authorized_keys'], { input })
  vi.stubEnv('HOLDFAST_HOME', join(home.dir, 'cli'))
  const flags = ['--identity', `${classic.ssh.identityFile}`, '--accept-new-host-keys']

  const { stderr } = await runProcess(
    cli[0],
    [cli[1], 'host', 'adopt', `refused@${classic.address}`, ...flags],
    { timeoutMs: 60_000 },
  )
  expect(stderr).toContain('Please login as')
  const { type, ended } = inTerminal([...cli, ...(/`holdfast (.*)`/.exec(stderr)?.[1]?.split(' ') ?? [])])
  await type(/sudo password/, `${password}\r`)

  const { screen } = await ended
  expect(screen).toContain('is not a kubeadm master')
  expect(screen).not.toContain(secret)
})

/** A workstation with this ~/.ssh/config, which knows hosts' keys under these names, hashed. */
async function workstation(known: Record<string, TestHost>, config = '') {
  const dir = await mkdtemp(join(home.dir, 'w'))
  const file = join(dir, 'known')
  const keyOf = ({ name }: TestHost) => readFile(join(home.dir, 'keys', `${name}.pub`))
  await writeFile(
    file,
    await Promise.all(Object.entries(known).map(async ([name, host]) => `${name} ${await keyOf(host)}`)),
  )
  await localHost().run(['ssh-keygen', '-H', '-f', file])
  // Node names must not reach a name server.
  const common = `Host host-?\nProxyCommand false\nHost *\nGlobalKnownHostsFile ${file}\nIdentityFile ${classic.ssh.identityFile}`
  await writeFile(join(dir, 'config'), `${config}\n${common}\n`)
  await mkdir(join(dir, 'bin'))
  await writeFile(join(dir, 'bin/ssh'), `#!/bin/sh\nexec /usr/bin/ssh -F ${dir}/config "$@"\n`, {
    mode: 0o755,
  })
  vi.stubEnv('PATH', `${dir}/bin:${process.env['PATH']}`)
  const options = { home: { dir }, report: silent }
  const open = (login: SshTarget) => connectTo({ name: 'host', ...login, role: 'node' }, options)
  async function findOther(entry: SshTarget) {
    const sought = { name: rust.name, addresses: [rust.address], mayBeDown: false }
    const [found] = await findLogins(
      [sought],
      { entry, entryNode: classic.name, given: {}, former: [] },
      options,
    )
    return open(found as SshTarget)
  }
  return { options, open, findOther }
}

describe('adoption', () => {
  test('reaches a node whose key is known only by its name', async () => {
    const { findOther } = await workstation({ [rust.name]: rust })

    expect((await (await findOther(classic.ssh)).run(['hostname'])).stdout).toBe('host-b\n')
  })

  test('does not trust a node that has another key than its name', async () => {
    const { findOther } = await workstation({ [rust.name]: classic, [classic.address]: classic })

    await expect((await findOther(classic.ssh)).run(['true'])).rejects.toMatchObject({
      code: 'host-key-unknown',
    })
  })

  test('records a master’s own address and key instead of a virtual IP', async () => {
    const vip = classic.address.replace(/\d+$/, '99')
    const change = (verb: string) => classic.host.run(['ip', 'address', verb, `${vip}/32`, 'dev', 'lo'])
    await change('add')
    const { options, open } = await workstation({ [vip]: classic })

    const login = await ownLogin({ ...classic.ssh, address: vip }, {}, options)
    await change('del')
    await open(login).close()

    expect(login).toEqual(classic.ssh)
    expect((await open(login).run(['hostname'])).stdout).toBe('host-a\n')
  })
})

describe('a ProxyJump in the user’s configuration', () => {
  const config = (jump: string) => `Host master\nHostName ${classic.address}\nUser rust\nProxyJump ${jump}`

  test('also applies to the other nodes and their relays', async () => {
    const { findOther } = await workstation(
      { [classic.address]: classic, [rust.name]: rust },
      config(`root@${classic.address}`),
    )

    const host = await findOther({ address: 'master' })

    expect((await host.run(['ss', '-Htn', 'sport = 22'])).stdout).toContain(`${classic.address}:`)
    ;(await host.relay('127.0.0.1', 7007)).on('error', () => {}).destroy()
  })

  test.each([
    ['host-key-unknown', 'root@%', false],
    ['host-login-failed', 'nobody@%', true],
    ['host-unreachable', 'root@%:23', true],
  ])('is named in its own error %s', async (code, jump, isKnown) => {
    const noPasswords = 'Host *\nPasswordAuthentication no'
    const { open } = await workstation(
      isKnown ? { [rust.address]: rust } : {},
      `${config(jump.replace('%', rust.address))}\n${noPasswords}`,
    )

    await expect(open({ address: 'master' }).run(['true'])).rejects.toMatchObject({
      code,
      message: expect.stringContaining('jump host'),
    })
  })
})
