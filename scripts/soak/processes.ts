import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

const killAfterMs = 10_000
/** A process that outlives the program may keep its output open. */
const drainMs = 1_000

export interface RunOptions {
  /** Stops the program and its children. */
  signal?: AbortSignal
  /** Gets a copy of the output. */
  log?: string
  /** Only the log gets the output. */
  isQuiet?: boolean
  /** Added to this process's environment. */
  env?: Record<string, string>
}

/**
 * Runs a program of the checkout `root` in its own process group, so that Ctrl-C cannot interrupt a cleanup.
 * @returns its exit code, or null if it was stopped or killed
 */
export async function runIn(
  root: string,
  [program = '', ...words]: readonly string[],
  { signal, log, isQuiet, env }: RunOptions = {},
): Promise<number | null> {
  if (signal?.aborted) return null
  const PATH = [join(root, 'node_modules/.bin'), process.env['PATH']].join(delimiter)
  const child = spawn(program, words, {
    cwd: root,
    detached: true,
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...process.env, PATH, HOLDFAST_E2E_RUNNER: String(process.pid), ...env },
  })
  const copyTo = (stream: NodeJS.WriteStream) => (chunk: Buffer) => {
    if (!isQuiet) stream.write(chunk)
    try {
      if (log) appendFileSync(log, chunk)
    } catch {
      // A full disk must not end the soak before it has removed the machines.
    }
  }
  child.stdout.on('data', copyTo(process.stdout))
  child.stderr.on('data', copyTo(process.stderr))
  const killGroup = (name: NodeJS.Signals): void => {
    try {
      if (child.pid) process.kill(-child.pid, name)
    } catch {
      // All of its processes have ended.
    }
  }
  const stop = (): void => {
    killGroup('SIGTERM')
    const timer = setTimeout(() => killGroup('SIGKILL'), killAfterMs)
    child.once('exit', () => clearTimeout(timer))
  }
  signal?.addEventListener('abort', stop)
  const closed = new Promise((resolve) => child.once('close', resolve))
  const [code] = (await once(child, 'exit')) as [number | null]
  signal?.removeEventListener('abort', stop)
  const result = signal?.aborted ? null : code
  if (result !== 0) killGroup('SIGKILL')
  await Promise.race([closed, sleep(drainMs, undefined, { ref: false })])
  child.stdout.destroy()
  child.stderr.destroy()
  return result
}
