import { existsSync } from 'node:fs'
import { HoldfastError } from '../base/errors.ts'
import { failedToStart, runProcess } from '../base/exec/run.ts'
import { withoutPasswords } from '../base/system/proxy.ts'

interface CommandOptions {
  cwd?: string
  /** Replaces environment variables of the same name; undefined removes one. */
  env?: NodeJS.ProcessEnv
  /** The command is killed after this time. */
  timeoutMs: number
  /**
   * The kernel kills the program and its children when this process ends for any reason. `alone` is for a program
   * without children, and also works for root in a container.
   */
  dieWithParent?: boolean | 'alone'
  /** For standard input. */
  input?: string
  /** The program continues when this process ends. For work that must not stop halfway. */
  outlives?: boolean
  /** Stops the program and its children. */
  stop?: AbortSignal
  /** How long a stopped program may take to clean up before it is killed. Default 5,000. */
  killAfterMs?: number
  /** Called with each line of standard output and standard error. */
  onLine?: (line: string) => void
  /** What the user can do if it fails; may depend on the error message. A full disk has its own remedy. */
  remedy?: string | ((message: string) => string)
}

const outputLimitChars = 2000
const setpriv = '/usr/bin/setpriv'

/**
 * Runs a program on the host and returns its standard output. It runs in its own process group, so Ctrl-C reaches
 * only this process, which decides what to do. Throws `asset-command-failed` with the end of the output, or
 * `asset-command-missing` if there is no such program.
 */
export async function runCommand(
  program: string,
  args: readonly string[],
  options: CommandOptions,
): Promise<string> {
  options.stop?.throwIfAborted()
  const [file, ...rest] = [
    ...(options.dieWithParent ? boundToParent(options.dieWithParent) : []),
    program,
    ...args,
  ]
  let [all, unfinishedLine] = ['', '']
  const result = await runProcess(file ?? program, rest, {
    ...options,
    env: { ...process.env, ...options.env },
    ownGroup: true,
    graceful: true,
    killOnExit: !options.outlives,
    maxOutputChars: 20_000_000,
    onOutput(text) {
      all += text
      if (!options.onLine) return
      const lines = (unfinishedLine + text).split(/\r?\n/)
      unfinishedLine = lines.pop() ?? ''
      for (const line of lines) options.onLine(line)
    },
  }).catch(failedToStart)
  if (unfinishedLine) options.onLine?.(unfinishedLine)
  if (result.exitCode === 0 && !result.timedOut) return result.stdout.replace(/\r?\n$/, '')

  const written = withoutPasswords(all).trim().slice(-outputLimitChars)
  const missing = result.startError?.code === 'ENOENT' || result.exitCode === 127
  const ending = result.timedOut
    ? `did not finish within ${Math.round(options.timeoutMs / 1000)} s`
    : missing
      ? 'is not installed'
      : `failed (${result.exitCode ?? result.signal ?? result.startError?.message ?? 'too much output'})`
  const message = `${program} ${args[0] ?? ''} ${ending}${written ? `: ${written}` : '.'}`
  const remedy = remedyFor(message, options)
  throw new HoldfastError(missing ? 'asset-command-missing' : 'asset-command-failed', message, {
    cause: result,
    remedy,
  })
}

function remedyFor(message: string, { remedy }: CommandOptions): string | undefined {
  if (/no space left on device|disk quota exceeded/i.test(message))
    return 'A disk is full: free some space at the path above, and run the command again.'
  return typeof remedy === 'function' ? remedy(message) : remedy
}

/**
 * As root, a separate PID and mount namespace also ends grandchildren and removes mounts, which a signal would leave
 * behind. Other systems than Linux have neither; there, programs outlive this process only if it gets SIGKILL.
 */
function boundToParent(how: true | 'alone'): string[] {
  if (!existsSync(setpriv)) return []
  const signal = [setpriv, '--pdeathsig', 'KILL']
  if (how === 'alone' || process.getuid?.() !== 0) return signal
  return [...signal, 'unshare', '--pid', '--fork', '--kill-child', '--mount-proc', '--mount']
}

/** Writes everything on the file system of `path` to its disk. */
export async function syncFileSystem(path: string): Promise<void> {
  await runCommand('sync', process.platform === 'linux' ? ['-f', path] : [], { timeoutMs: 300_000 })
}
