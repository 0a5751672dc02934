import { createHash, randomBytes } from 'node:crypto'
import { chmod, copyFile, mkdir, open, readFile, rename, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { messageOf } from '../errors.ts'
import { syncPath, writeDurably } from '../system/files.ts'
import { type CommandResult, defaultTimeoutMs, type Host, HostCommandError, type RunOptions } from './host.ts'
import { runProcess } from './run.ts'

export function localHost(name = 'localhost'): Host {
  const run = (command: readonly [string, ...string[]], options: RunOptions = {}) =>
    runCommand({ host: name, argv: command, shown: command, options })

  return {
    name,
    run,
    async readFile(path) {
      return readFile(path, 'utf8').catch((error: unknown) => {
        throw failed(name, ['read', path], undefined, messageOf(error), [])
      })
    },
    async writeFile(path, content, options = {}) {
      await writeDurably(path, content, options.mode ?? 0o600)
    },
    async upload(localPath, remotePath, options = {}) {
      const temporary = `${remotePath}.${randomBytes(6).toString('hex')}.new`
      try {
        await mkdir(dirname(remotePath), { recursive: true })
        await copyFile(localPath, temporary)
        await chmod(temporary, options.mode ?? 0o600)
        await syncPath(temporary)
        await rename(temporary, remotePath)
      } catch (error) {
        await rm(temporary, { force: true })
        throw failed(name, ['upload', localPath, remotePath], undefined, messageOf(error), [])
      }
    },
  }
}

/** SHA-256 of a file, in hexadecimal. */
export const sha256OfFile = (path: string): Promise<string> => sha256OfStream(partsOf(path))

/**
 * Reads a file through one reused buffer, so each chunk is valid only until the next. With a stream, garbage-collecting
 * the buffers costs more than hashing them.
 */
export async function* partsOf(path: string, start = 0): AsyncGenerator<Buffer> {
  const file = await open(path)
  try {
    const buffer = Buffer.allocUnsafe(2 ** 20)
    for (let position = start; ; ) {
      const { bytesRead } = await file.read(buffer, { position })
      if (bytesRead === 0) return
      position += bytesRead
      yield buffer.subarray(0, bytesRead)
    }
  } finally {
    await file.close()
  }
}

export async function sha256OfStream(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  const hash = createHash('sha256')
  for await (const chunk of chunks) hash.update(chunk)
  return hash.digest('hex')
}

interface LocalCommand {
  /** The host's name in errors. */
  host: string
  argv: readonly string[]
  /** The command as shown in errors, without the part that only enters the machine. */
  shown: readonly string[]
  options: RunOptions
  /** The complete environment. Default: ours plus `options.env`. */
  exactEnv?: Record<string, string>
  /** An open file for standard input, instead of `options.input`. */
  inputFd?: number
  /** Receives standard output and standard error as they arrive, unredacted. */
  onOutput?: (text: string) => void
}

/** Runs `argv` in its own process group. On timeout the whole group is killed, so a shell leaves no orphans. */
export async function runCommand(command: LocalCommand): Promise<CommandResult> {
  const { host, argv, shown, options } = command
  const [file, ...args] = argv
  const { secrets = [], timeoutMs = defaultTimeoutMs } = options
  if (!file) throw failed(host, shown, undefined, 'no command', secrets)
  const { stdout, stderr, exitCode, signal, timedOut, startError, readError } = await runProcess(file, args, {
    timeoutMs,
    ownGroup: true,
    env: command.exactEnv ?? { ...process.env, ...options.env },
    input: command.inputFd ?? options.input ?? '',
    onOutput: command.onOutput,
    readOutput: options.readOutput,
  })
  if (startError) throw failed(host, shown, undefined, startError.message, secrets, 'could not be started')
  if (timedOut) throw failed(host, shown, undefined, stderr, secrets, `timed out after ${timeoutMs} ms`)
  // A full disk on this side also ends the command, so this comes before the exit code.
  if (readError !== undefined)
    throw failed(
      host,
      shown,
      exitCode || undefined,
      stderr,
      secrets,
      `reading its output: ${messageOf(readError)}`,
    )
  if (exitCode !== 0) throw failed(host, shown, exitCode, stderr, secrets, signal)
  return { stdout, stderr }
}

function failed(
  host: string,
  shown: readonly string[],
  exitStatus: number | undefined,
  stderr: string,
  secrets: readonly string[],
  reason?: string,
): HostCommandError {
  const redact = (text: string) =>
    secrets.filter((secret) => secret !== '').reduce((rest, secret) => rest.replaceAll(secret, '***'), text)
  return new HostCommandError({
    host,
    // A whole script would bury its error output.
    command: redact(shown.map((word) => (word.includes('\n') ? '…' : word)).join(' ')),
    exitStatus,
    stderr: redact(stderr),
    reason,
  })
}
