import { spawn } from 'node:child_process'
import type { Readable } from 'node:stream'
import { tryCall } from '../errors.ts'

export interface ProcessOptions {
  timeoutMs: number
  /** The complete environment. Default: that of this process. */
  env?: NodeJS.ProcessEnv
  cwd?: string
  /** Text or an open file for standard input. Default: /dev/null. */
  input?: string | number
  /** Runs it in its own process group. Ctrl-C does not reach it there, and its children are killed with it. */
  ownGroup?: boolean
  /** Kills it when this process exits. */
  killOnExit?: boolean
  /** Kills it if one output grows longer than this. Default: output beyond 64 Mi characters is dropped. */
  maxOutputChars?: number
  /** On timeout, signals only the process itself: SIGTERM, then SIGKILL after `killAfterMs`. */
  graceful?: boolean
  /** Sends SIGTERM, then SIGKILL after `killAfterMs`. */
  stop?: AbortSignal
  /** Default 5,000. */
  killAfterMs?: number
  /** Receives standard output and standard error as they arrive. */
  onOutput?: (text: string) => void
  /** Reads all of standard output as bytes, in place of `stdout`. If it fails, the process is killed. */
  readOutput?: ((bytes: AsyncIterable<Buffer>) => Promise<void>) | undefined
}

export interface ProcessResult {
  stdout: string
  stderr: string
  /** Undefined if it was not started, was killed, or wrote more than `maxOutputChars`. */
  exitCode: number | undefined
  signal: NodeJS.Signals | undefined
  timedOut: boolean
  startError?: NodeJS.ErrnoException
  /** What `readOutput` threw. */
  readError?: unknown
}

/** A runaway command must not exhaust our memory. */
const keptOutputChars = 64 * 1024 * 1024

/** PIDs, negative for process groups. */
const killedOnExit = new Set<number>()
process.on('exit', () => {
  for (const target of killedOnExit) send(target, 'SIGKILL')
})

/**
 * Runs a process until it has exited and its pipes are closed. Callers turn the result into their own errors.
 * @throws only what `spawn` throws synchronously, such as E2BIG; see `failedToStart`
 */
export async function runProcess(
  file: string,
  args: readonly string[],
  options: ProcessOptions,
): Promise<ProcessResult> {
  const { input, ownGroup = false, stop, maxOutputChars, killAfterMs = 5_000 } = options
  const child = spawn(file, args, {
    cwd: options.cwd,
    env: options.env,
    detached: ownGroup,
    stdio: [typeof input === 'string' ? 'pipe' : (input ?? 'ignore'), 'pipe', 'pipe'],
  })
  const { pid } = child
  if (pid === undefined) return failedToStart(await new Promise((resolve) => child.once('error', resolve)))

  const output = { stdout: '', stderr: '' }
  const timers: NodeJS.Timeout[] = []
  let [timedOut, overflowed] = [false, false]
  const after = (ms: number, action: () => void) => timers.push(setTimeout(action, ms))
  const signalAll = (signal: NodeJS.Signals) => (ownGroup ? send(-pid, signal) : child.kill(signal))
  const terminate = (signalTo: (signal: NodeJS.Signals) => void): void => {
    signalTo('SIGTERM')
    after(killAfterMs, () => signalTo('SIGKILL'))
  }
  const kill = (): void => {
    signalAll('SIGKILL')
    // A descendant that survives could keep the pipes open forever.
    after(200, () => [child.stdout, child.stderr].map((pipe) => pipe?.destroy()))
  }
  const onStop = () => terminate(signalAll)

  after(options.timeoutMs, () => {
    timedOut = true
    if (options.graceful) terminate((signal) => child.kill(signal))
    else kill()
  })
  // Node discards the output of a process that exits while nothing listens, and the reader may begin later.
  if (options.readOutput) child.stdout?.on('readable', () => {})
  const reading = options.readOutput?.(child.stdout as Readable).then(
    () => ({}),
    (readError: unknown) => {
      // The process may have failed first, and then its exit code says more.
      after(200, kill)
      return { readError }
    },
  )
  for (const name of reading ? (['stderr'] as const) : (['stdout', 'stderr'] as const))
    child[name]?.setEncoding('utf8').on('data', (text: string) => {
      if (overflowed || output[name].length >= keptOutputChars) return
      output[name] += text
      options.onOutput?.(text)
      overflowed = output[name].length > (maxOutputChars ?? Infinity)
      if (overflowed) kill()
    })
  // Neither a signal that cannot be sent nor ignored input is an error. The exit code is what counts.
  child.on('error', () => {})
  child.stdin?.on('error', () => {}).end(input)
  stop?.addEventListener('abort', onStop)
  const target = ownGroup ? -pid : pid
  if (options.killOnExit) killedOnExit.add(target)

  await new Promise((resolve) => child.once('close', resolve))
  const read = await reading
  for (const timer of timers) clearTimeout(timer)
  stop?.removeEventListener('abort', onStop)
  killedOnExit.delete(target)
  if (stop?.aborted) signalAll('SIGKILL')
  const exitCode = overflowed ? undefined : (child.exitCode ?? undefined)
  return { ...output, ...read, exitCode, signal: child.signalCode ?? undefined, timedOut }
}

export const failedToStart = (startError: NodeJS.ErrnoException): ProcessResult => ({
  stdout: '',
  stderr: '',
  exitCode: undefined,
  signal: undefined,
  timedOut: false,
  startError,
})

function send(target: number, signal: NodeJS.Signals): void {
  // It may have exited already.
  tryCall(() => process.kill(target, signal))
}
