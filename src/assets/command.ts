import { existsSync } from 'node:fs'
import { HoldfastError } from '../base/errors.ts'
import { failedToStart, runProcess } from '../base/exec/run.ts'
import { withoutPasswords } from '../base/system/proxy.ts'

interface CommandOptions {
  cwd?: string
  /** Overrides environment variables; undefined unsets one. */
  env?: NodeJS.ProcessEnv
  /** The command is killed after this time. */
  timeoutMs: number
  /**
   * The kernel kills the command and its children when this process exits for any reason. `alone` is for a command
   * without children, and also works as root in a container.
   */
  dieWithParent?: boolean | 'alone'
  /** For standard input. */
  input?: string
  /** The command keeps running after this process exits. For work that must not be interrupted. */
  outlives?: boolean
  /** Stops the command and its children. */
  stop?: AbortSignal
  /** Grace period before a stopped command is killed. Default 5,000. */
  killAfterMs?: number
  /** Called with each line of standard output and standard error. */
  onLine?: (line: string) => void
  /** What the user can do if it fails; may depend on the error message. A full disk has its own remedy. */
  remedy?: string | ((message: string) => string)
}

const outputLimitChars = 2000
const setpriv = '/usr/bin/setpriv'

/**
 * Runs a local command and returns its standard output. The command gets its own process group, so Ctrl-C reaches
 * only this process, which decides what to do. Throws `asset-command-failed` with the tail of the output, or
 * `asset-command-missing` if the binary is not found.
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
  const subject = missing ? program : `${program} ${args[0] ?? ''}`
  const message = `${subject} ${ending}${written ? `: ${written}` : '.'}`
  const remedy = remedyFor(message, options)
  throw new HoldfastError(missing ? 'asset-command-missing' : 'asset-command-failed', message, {
    cause: result,
    remedy,
  })
}

function remedyFor(message: string, { remedy }: CommandOptions): string | undefined {
  if (/no space left on device|disk quota exceeded/i.test(message))
    return 'The disk is full. Free up space at the path above and rerun the command.'
  return typeof remedy === 'function' ? remedy(message) : remedy
}

/**
 * As root, separate PID and mount namespaces also clean up grandchildren and mounts, which a signal would leave behind.
 * Both mechanisms are Linux-only. Elsewhere, commands outlive this process only if it gets SIGKILL.
 */
function boundToParent(how: true | 'alone'): string[] {
  if (!existsSync(setpriv)) return []
  const signal = [setpriv, '--pdeathsig', 'KILL']
  if (how === 'alone' || process.getuid?.() !== 0) return signal
  return [...signal, 'unshare', '--pid', '--fork', '--kill-child', '--mount-proc', '--mount']
}

/** Flushes the file system that contains `path`. */
export async function syncFileSystem(path: string): Promise<void> {
  await runCommand('sync', process.platform === 'linux' ? ['-f', path] : [], { timeoutMs: 300_000 })
}
