import { randomBytes } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import type { Duplex } from 'node:stream'
import { makeFolder } from '../system/files.ts'
import { afterFirstLogin } from './first-login.ts'
import { type CommandResult, defaultTimeoutMs, type Host, HostCommandError, type RunOptions } from './host.ts'
import { sshConfig } from './known-hosts.ts'
import { runCommand } from './local.ts'
import { unlessRejected } from './rejected-logins.ts'
import { type ProgramFor, relayThrough } from './relay.ts'
import { remoteFiles } from './remote-files.ts'
import { runProcess } from './run.ts'
import { inTurn, startSideSession } from './side-session.ts'
import { clientArgs, proxyLog, type SshOptions, type SshTarget, socketOf } from './ssh-client.ts'
import {
  afterStart,
  asRoot,
  commandLine,
  killScript,
  quote,
  readAfterStart,
  terminalScript,
  wrapperScript,
} from './ssh-command.ts'
import { commandFailed, describe, notStarted, passwordRejected } from './ssh-errors.ts'
import { type SudoNeeds, sudoPassword } from './sudo-password.ts'
import { afterPrompt, answerSudo, joinSideSession, promptsIn, sideSession } from './sudo-script.ts'

export type { SshTarget }

type Argv = [string, ...string[]]

export interface SshHost extends Host {
  /** Closes the shared connection. It also closes automatically after a minute without commands. */
  close(): Promise<void>
  /** The argv that runs `words` there as root. Run it once, within a minute. Any local user can read `words`. */
  command(words: readonly string[], tty?: boolean): Promise<Argv>
  /** The argv that connects its stdin and stdout to an address through the host. */
  connection(address: string, port: number): Argv
  /** The same as a stream, for protocols in which the client speaks first. The server need not allow forwarding. */
  relay(address: string, port: number): Promise<Duplex>
}

/**
 * sshd allows ten sessions per connection. Beyond that, `ssh` logs in again for each one, which slows them all down
 * so that even more pile up.
 */
const relaysPerConnection = 6
const killTimeoutMs = 5_000
const maxGreetingChars = 64 * 1024

interface Call {
  command: readonly string[]
  options: RunOptions
  inputFd?: number | undefined
  onOutput?: (text: string) => void
}

const newId = (): string => randomBytes(8).toString('hex')

/**
 * A host that is reached with the system's `ssh`, so that the user's configuration, agent and known hosts apply.
 * Commands share one connection.
 *
 * @throws HoldfastError `host-unreachable`, `host-login-failed`, `host-key-unknown`, `host-key-changed` or
 * `host-packages-missing` if a command could not be started or its result is unknown
 */
export function sshHost(name: string, target: SshTarget, options: SshOptions): SshHost {
  const { folder } = options
  const client = clientArgs(target, options)
  const place = { name, address: target.user ? `${target.user}@${target.address}` : target.address }
  /** The number of open relays on each shared connection. Commands use the first connection. */
  const relays = [0]
  const login = JSON.stringify([target, folder])
  const sudo = sudoPassword()
  // A terminal on a connection that this `ssh` moves to the background loses output in OpenSSH 10.
  const terminal = ['-t', '-o', 'ControlMaster=no']
  const ssh = (flags: readonly string[], remote: string): Argv => [
    'ssh',
    ...flags,
    ...client,
    '--',
    target.address,
    remote,
  ]

  /** Starts a `sideSession`, and returns the remote command that uses it. */
  async function throughSideSession(
    script: string,
    { tty = false, password = '' }: SudoNeeds,
    timeoutMs = defaultTimeoutMs,
  ) {
    const id = newId()
    const argv = ssh(tty ? ['-t', ...terminal, '-e', 'none'] : ['-T'], asRoot(script, sideSession(id)))
    const pid = await startSideSession(name, argv, id, password, timeoutMs)
    return asRoot(script, joinSideSession(id, pid, tty))
  }

  /** @param needs undefined until a command has started. `sudo -n` cannot find out, because PAM may count it as a failure. */
  async function start(
    id: string,
    { command, options, inputFd, onOutput }: Call,
    needs: SudoNeeds | undefined,
  ) {
    makeFolder(folder)
    const { env = {}, input = '', readOutput, ...rest } = options
    let greeting = ''
    const onGreeting = (text: string): void => {
      greeting = text
      onOutput?.(text)
    }
    const line = commandLine(id, command, env)
    // With a file as standard input, the command has to be an argument.
    const script = wrapperScript(id, inputFd === undefined ? undefined : line)
    const [remote, first] = !needs
      ? [asRoot(script, `export LC_ALL=C; ${answerSudo}`), '']
      : needs.tty || (needs.password && inputFd !== undefined)
        ? [await throughSideSession(script, needs, options.timeoutMs), '']
        : needs.password
          ? [asRoot(script, `IFS= read -r p; ${answerSudo}`), `${needs.password}\n`]
          : [asRoot(script), '']
    const { stdout, stderr } = await runCommand({
      host: name,
      argv: ssh(['-T'], remote),
      shown: command,
      options: {
        ...rest,
        input: `${first}${line}\n${input}`,
        readOutput: readOutput && ((bytes) => readAfterStart(id, bytes, onGreeting, readOutput)),
      },
      inputFd,
      onOutput,
    })
    const own = afterStart(id, greeting + stdout)
    // A forced command can print a message and exit with 0.
    if (own === undefined) throw new HostCommandError({ host: name, command: 'ssh', exitStatus: 0, stderr })
    return { stdout: own, stderr: afterStart(id, stderr) ?? '' }
  }

  /** Retries only while sudo asks for more, so the command itself runs at most once. */
  async function attempt(call: Call, needs: SudoNeeds | undefined): Promise<CommandResult> {
    const id = newId()
    let output = ''
    const onOutput = (text: string): void => {
      if (output.length < maxGreetingChars) output += text
    }
    try {
      const begin = () => start(id, { ...call, onOutput }, needs)
      const result = await (needs?.tty ? inTurn(login, begin) : begin())
      sudo.needs.set(login, needs ?? {})
      return result
    } catch (error) {
      if (!(error instanceof HostCommandError)) throw error
      const stderr = afterStart(id, error.stderr)
      if (stderr === undefined && !output.includes(`${id}\n`)) {
        const next = await nextNeeds(error, needs)
        // `ssh` has already consumed part of a file.
        if (next !== needs && call.inputFd === undefined) return attempt(call, next)
        throw await whyNotStarted(error, output, call.options.timeoutMs)
      }
      if (error.exitStatus === undefined) {
        const command = ['sh', '-c', killScript, 'sh', id]
        await start('none', { command, options: { timeoutMs: killTimeoutMs } }, needs).catch(() => {})
      }
      throw commandFailed(place, error, id, stderr ?? '')
    }
  }

  /** What to try after a command did not start; `needs` itself if nothing would help. */
  async function nextNeeds({ stderr, exitStatus = 255 }: HostCommandError, needs: SudoNeeds | undefined) {
    const [account, again] = promptsIn(stderr)
    if (account === undefined) {
      if (exitStatus === 255 || needs?.tty) return needs
      if (/must have a tty/.test(stderr)) return { ...needs, tty: true }
      // The host's sudoers may have changed.
      return needs?.password ? needs : undefined
    }
    if (!needs?.password) {
      const check = (password: string) => attempt({ command: ['true'], options: {} }, { ...needs, password })
      return { ...needs, password: await sudo.verified(account, describe(place), check) }
    }
    if (!again && exitStatus === 255) return needs
    const error = passwordRejected(place, afterPrompt(stderr))
    sudo.needs.delete(login)
    sudo.reject(account, error)
    throw error
  }

  async function whyNotStarted(error: HostCommandError, output: string, timeoutMs = defaultTimeoutMs) {
    const proxied = error.exitStatus === 255 && (await proxyOutput(error.stderr))
    return notStarted(
      { ...place, isProxy: Boolean(proxied) && !target.proxy },
      error,
      proxied || output || error.stderr,
      timeoutMs,
    )
  }

  async function proxyOutput(stderr: string): Promise<string> {
    if (target.jump || target.proxy) return readFile(proxyLog(target, folder), 'utf8').catch(() => '')
    const withoutHangup = (text: string) =>
      text.replace(/^(kex_exchange_identification|Connection closed by).*/gm, '').trim()
    if (withoutHangup(stderr)) return ''
    const config = await sshConfig(target)
    if (['proxyjump', 'proxycommand'].flatMap(config).length === 0) return ''
    // Only an unshared connection shows the errors of a proxy from the user's configuration.
    const [program, ...args] = ssh(['-T', '-o', 'ControlPath=none'], 'true')
    return withoutHangup(
      (await runProcess(program, args, { timeoutMs: killTimeoutMs, ownGroup: true })).stderr,
    )
  }

  /** A cloud's proxy has keys that expire, so a rejection there says nothing about the next login. */
  const loggingIn = <T>(lane: number, begin: () => Promise<T>): Promise<T> =>
    afterFirstLogin(socketOf(target, folder, lane), target.proxy ? begin : () => unlessRejected(login, begin))

  const knownNeeds = (): SudoNeeds | undefined =>
    sudo.needs.get(login) ?? (target.user === 'root' ? {} : undefined)

  async function findNeeds(): Promise<SudoNeeds> {
    if (!knownNeeds()) await run(['true'])
    return knownNeeds() ?? {}
  }

  async function run(command: readonly string[], options: RunOptions = {}, inputFd?: number) {
    await sudo.answered()
    if (inputFd !== undefined) await findNeeds()
    return loggingIn(0, () => attempt({ command, options, inputFd }, knownNeeds()))
  }

  return {
    name,
    run: (command, options) => run(command, options),
    ...remoteFiles(name, run),
    async close() {
      for (const lane of relays.keys())
        await runCommand({
          host: name,
          argv: ['ssh', ...clientArgs(target, options, lane), '-O', 'exit', '--', target.address],
          shown: ['ssh', '-O', 'exit'],
          options: { timeoutMs: killTimeoutMs },
        }).catch(() => {})
    },
    async command(words, tty = false) {
      const [script, flags, needs] = [terminalScript(words), tty ? terminal : ['-T'], await findNeeds()]
      if (!needs.tty && !needs.password) return ssh(flags, asRoot(script))
      const remote = await throughSideSession(script, needs).catch(async (error: HostCommandError) => {
        throw await whyNotStarted(error, '')
      })
      return ssh(flags, remote)
    },
    relay(address, port) {
      makeFolder(folder)
      // With side sessions, commands need the whole first connection.
      const first = knownNeeds()?.tty ? 1 : 0
      const free = relays.findIndex((count, lane) => lane >= first && count < relaysPerConnection)
      const lane = free < 0 ? relays.length : free
      const count = (change: number): void => {
        relays[lane] = (relays[lane] ?? 0) + change
      }
      count(1)
      const argv = ['ssh', ...clientArgs(target, options, lane), '-T', '--', target.address] as const
      const there: ProgramFor = (words) => [...argv, `exec ${words.map(quote).join(' ')}`]
      let isStarted = false
      const started = loggingIn(lane, () => {
        isStarted = true
        return relayThrough(there, address, port, () => count(-1))
      })
      return started.finally(() => isStarted || count(-1))
    },
    connection: (address, port) => ['ssh', '-W', `${address}:${port}`, ...client, '--', target.address],
  }
}
