import { spawn, spawnSync } from 'node:child_process'
import { constants, homedir } from 'node:os'
import { isatty } from 'node:tty'
import { HoldfastError, isErrno } from '../base/errors.ts'
import { outputFailed } from '../base/system/output-files.ts'
import { isUnderSudo } from '../base/system/permission.ts'
import type { Probes } from '../clouds/cloud.ts'
import type { Line } from './json-output.ts'
import { type StandardStream, standardStream } from './standard-stream.ts'

/**
 * The command line's access to the outside world. `processIo` is the real one. Tests pass their own, so that every
 * command can run in-process.
 */
export interface Io {
  /** Writes to standard output: what the user asked for. */
  out(text: string): void
  /** Writes to standard error: progress, notes and errors. */
  err(text: string): void
  /** Aborted once standard output is closed or broken. Commands that run until Ctrl-C end then. */
  outEnded?: AbortSignal
  /**
   * Waits until everything is written.
   * @throws HoldfastError `output-failed`
   */
  flush?: () => Promise<void>
  /** Set if a program reads standard error. It gets events instead of text. */
  event?: (event: Line) => void
  /** Whether standard error is a terminal on which lines can be redrawn. */
  terminal: boolean
  columns: number
  env: NodeJS.ProcessEnv
  cwd: string
  /** Numeric user ID; 0 is root. */
  uid: number
  /**
   * The caller's own home directory, even under sudo.
   * @throws HoldfastError `caller-unknown`
   */
  userHome(): string
  /** The calling user under sudo, so that the caller's files remain the caller's. */
  caller?: { uid: number; gid: number } | undefined
  /** Runs a program on the user's terminal and returns its exit code. */
  attach(command: readonly [string, ...string[]], env?: NodeJS.ProcessEnv): Promise<number>
  /** Asks a yes/no question. Undefined in non-interactive sessions. */
  confirm?: (request: string) => Promise<boolean>
  /** Prompts for a line of text; resolves to undefined without an answer. Undefined in non-interactive sessions. */
  ask?: (request: string) => Promise<string | undefined>
  /** Like `ask`, without echo. */
  askSecret?: Io['ask']
  /** Calls back on each Ctrl-C until the returned function is called. */
  onInterrupt(callback: () => void): () => void
  /** Exits the process immediately. */
  exit(code: number): never
  /** Calls back when the process exits, unless a signal kills it. */
  onExit?: (callback: () => void) => void
  /**
   * Re-executes the command under sudo, so call it before anything is changed or printed. Returns only if sudo fails.
   * Undefined for root, and if sudo must not be used.
   */
  becomeRoot?: (() => void) | undefined
  /** Reads facts about this machine. Tests pass their own. */
  probes?: Probes
}

/** Timeout for a lookup in the host's user database. */
const lookupTimeoutMs = 3_000
/** Prompts time out because the command may be holding a lock. */
const answerTimeoutMs = 10 * 60_000

/**
 * @returns the user who called sudo, or undefined without sudo. Files keep their group if sudo does not report one.
 */
export const sudoCaller = (env: NodeJS.ProcessEnv, uid: number): Io['caller'] =>
  isUnderSudo(env, uid)
    ? { uid: Number(env['SUDO_UID']), gid: Number(env['SUDO_GID'] || unchanged) }
    : undefined

/** For chown(2). */
const unchanged = -1

/**
 * Returns the home directory of the user who called sudo. Queries the host's user database, which may be a directory
 * service. We never fall back to root's home, because the user would not look there.
 * @throws HoldfastError `caller-unknown`
 */
export function callersHome(
  env: NodeJS.ProcessEnv,
  timeoutMs = lookupTimeoutMs,
  platform = process.platform,
): string {
  const { command, homeField } = userLookup(env['SUDO_UID'] ?? '', platform)
  const [program, ...words] = command
  const { stdout, status, error } = spawnSync(program, words, {
    env,
    encoding: 'utf8',
    timeout: timeoutMs,
    killSignal: 'SIGKILL',
  })
  const home = stdout?.trim().split(':')[homeField]
  if (home) return home
  const notThere = 2
  if (status === 0 || status === notThere)
    throw callerUnknown(command, 'who has no home directory on this host')
  const late = isErrno(error, 'ETIMEDOUT') && `timed out after ${timeoutMs / 1000} s`
  const why = late || (error ? `could not be run: ${error.message}` : `failed (${status})`)
  throw callerUnknown(command, `whose home directory is unknown: \`${command.join(' ')}\` ${why}`)
}

/** macOS has no `getent`. Its `id -P` prints a line of BSD's master.passwd, which has three more fields. */
const userLookup = (uid: string, platform: string): { command: [string, ...string[]]; homeField: number } =>
  platform === 'darwin'
    ? { command: ['id', '-P', uid], homeField: 8 }
    : { command: ['getent', 'passwd', uid], homeField: 5 }

const callerUnknown = (words: readonly string[], why: string) =>
  new HoldfastError('caller-unknown', `sudo was called by user ${words.at(-1)}, ${why}`, {
    remedy: `Check \`${words.join(' ')}\`, or set HOLDFAST_HOME, HOLDFAST_CACHE and KUBECONFIG. To use root's home, unset SUDO_UID.`,
  })

/** Each listens to its stream, so a process has only one pair. */
let streams: [out: StandardStream, err: StandardStream] | undefined

export function processIo(): Io {
  const uid = process.getuid?.() ?? -1
  const caller = sudoCaller(process.env, uid)
  streams ??= [standardStream(process.stdout), standardStream(process.stderr)]
  const [out, err] = streams
  let userHome: string | undefined
  let failure: HoldfastError | undefined
  /** Standard error is buffered during a prompt, because a spinner would draw over it. */
  let held: string[] | undefined
  const holdingOutput =
    (read: typeof readAnswer) =>
    async (request: string): Promise<string | undefined> => {
      held = []
      const answer = await read(request, AbortSignal.timeout(answerTimeoutMs))
      if (held.length > 0) err.write(held.join(''))
      held = undefined
      return answer
    }
  return {
    out: out.write,
    err: (text) => void (held ? held.push(text) : err.write(text)),
    outEnded: out.ended,
    async flush() {
      const [ofOut, ofErr] = [await out.flush(), await err.flush()]
      if (ofOut || ofErr)
        failure ??= outputFailed(ofOut ? 'Standard output' : 'Standard error', ofOut ?? ofErr)
      if (failure) throw failure
    },
    terminal: process.stderr.isTTY === true && process.env['TERM'] !== 'dumb',
    columns: process.stderr.columns ?? 100,
    env: process.env,
    cwd: process.cwd(),
    uid,
    userHome() {
      userHome ??= caller ? callersHome(process.env) : homedir()
      return userHome
    },
    caller,
    attach: (command, env) => attach(command, out, env),
    ...(isatty(0) && isatty(2)
      ? { confirm, ask: holdingOutput(readAnswer), askSecret: holdingOutput(readSecret) }
      : {}),
    onInterrupt(callback) {
      process.on('SIGINT', callback)
      process.on('SIGTERM', callback)
      return () => {
        process.off('SIGINT', callback)
        process.off('SIGTERM', callback)
      }
    },
    exit: (code) => process.exit(code),
    onExit: (callback) => void process.once('exit', callback),
  }
}

const confirm = async (request: string): Promise<boolean> =>
  /^y(es)?$/i.test((await readAnswer(`${request} [y/N]`))?.trim() ?? '')

/** Undefined after Ctrl-C or Ctrl-D. */
async function readAnswer(request: string, signal?: AbortSignal): Promise<string | undefined> {
  const { createInterface } = await import('node:readline/promises')
  const terminal = createInterface({ input: process.stdin, output: process.stderr })
  const answer = await terminal.question(`${request} `, { signal }).catch(() => undefined)
  terminal.close()
  return answer
}

/** Erases its prompt afterwards, because spinners are redrawn relative to the cursor. */
async function readSecret(request: string, signal?: AbortSignal): Promise<string | undefined> {
  const { createInterface } = await import('node:readline/promises')
  // Without an output, readline edits the line but shows nothing.
  const terminal = createInterface({ input: process.stdin, terminal: true, historySize: 0, signal })
  terminal.on('SIGINT', () => {
    terminal.close()
    process.kill(process.pid, 'SIGINT')
  })
  process.stderr.write(`${request} `)
  const answer = await new Promise<string | undefined>((resolve) => {
    terminal.once('line', resolve).once('close', () => resolve(undefined))
  })
  terminal.close()
  const wrapped = Math.floor(request.length / (process.stderr.columns || Infinity))
  process.stderr.write(process.env['TERM'] === 'dumb' ? '\n' : `\r${'\u001b[A'.repeat(wrapped)}\u001b[J`)
  return answer
}

/** A program that has exited may have left a background process that keeps its output open. */
const lastOutputMs = 2_000

/** Output for a file passes through `out`, because programs such as ssh exit with 0 if they cannot write it. */
function attach(
  command: readonly [string, ...string[]],
  out: StandardStream,
  env: NodeJS.ProcessEnv = process.env,
): Promise<number> {
  const [file, ...args] = command
  const child = spawn(file, args, { stdio: ['inherit', out.isDirect ? 'pipe' : 'inherit', 'inherit'], env })
  child.stdout?.on('data', (chunk: Buffer) => {
    out.write(chunk)
    if (out.ended.aborted) child.kill()
  })
  // The immediate runs after the pipe has been read once more.
  child.once('exit', () =>
    setTimeout(() => setImmediate(() => child.stdout?.destroy()), lastOutputMs).unref(),
  )
  const pass = (signal: NodeJS.Signals) => {
    // On a terminal the running program receives Ctrl-C itself and decides what to do.
    if (signal !== 'SIGINT' || !process.stdin.isTTY) child.kill(signal)
  }
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const
  for (const signal of signals) process.on(signal, pass)
  return new Promise<number>((resolve, reject) => {
    child.once('error', reject)
    child.once('close', (code, signal) => resolve(code ?? 128 + (signal ? constants.signals[signal] : 0)))
  }).finally(() => {
    for (const signal of signals) process.off(signal, pass)
  })
}

/**
 * Matches the position where a command for the user begins: in backquotes, on an indented line or in a usage line.
 * `sudo` is added there too if needed.
 */
const commandStart = /(?<=`|^ {2,}|^Usage: |\(or: |&& |<\()(sudo env "PATH=\$PATH" )?holdfast(?= [a-z[…-])/gm

/**
 * Prints commands the way the user called Holdfast (`./holdfast`, `sudo ./holdfast`), so that they can be copied. The
 * start script passes this on. Applies only to text for people; output for programs goes through `Cli.data`.
 */
export function withCommandName(io: Io): Io {
  const called = io.env['HOLDFAST_COMMAND']
  if (!called || called === 'holdfast') return io
  const named = (text: string) =>
    text.replace(commandStart, (_, sudo?: string) => (sudo ? sudo + called.replace(/^sudo /, '') : called))
  return { ...io, out: (text) => io.out(named(text)), err: (text) => io.err(named(text)) }
}

/** With HOLDFAST_PROGRESS=json, each line of standard error is an event in JSON. Text for people becomes a note. */
export function withJsonProgress(io: Io): Io {
  if (io.env['HOLDFAST_PROGRESS'] !== 'json') return io
  const event: Io['event'] = (one) => io.err(`${JSON.stringify(one)}\n`)
  return { ...io, terminal: false, event, err: (text) => event({ type: 'note', message: text.trim() }) }
}
