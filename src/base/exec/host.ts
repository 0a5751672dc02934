import { HoldfastError } from '../errors.ts'

/** A machine on which Holdfast can run commands and transfer files. */
export interface Host {
  readonly name: string
  /** @throws HostCommandError on a non-zero exit code or after `timeoutMs` */
  run(command: readonly [string, ...string[]], options?: RunOptions): Promise<CommandResult>
  /** @throws HostCommandError if the file does not exist */
  readFile(path: string): Promise<string>
  /** Atomic. Creates missing parent directories. The default mode is 0600. */
  writeFile(path: string, content: string, options?: { mode?: number }): Promise<void>
  /** Copies a local file or stream to the machine. */
  upload(localPath: string, remotePath: string, options?: { mode?: number }): Promise<void>
}

export const defaultTimeoutMs = 60_000

export interface RunOptions {
  input?: string
  env?: Record<string, string>
  /** Default: `defaultTimeoutMs`. */
  timeoutMs?: number
  /** Text that must never appear in an error. */
  secrets?: readonly string[]
  /** Reads all of standard output as bytes, in place of `stdout`. If it fails, the command is killed. */
  readOutput?: (bytes: AsyncIterable<Buffer>) => Promise<void>
}

export interface CommandResult {
  stdout: string
  stderr: string
}

/** Carries the host, command, exit code and stderr, with secrets redacted. */
export class HostCommandError extends HoldfastError {
  readonly host: string
  readonly command: string
  readonly exitStatus: number | undefined
  readonly stderr: string
  /** Why it failed, if not because of its exit code. */
  readonly reason: string | undefined

  constructor(details: {
    host: string
    command: string
    exitStatus: number | undefined
    stderr: string
    reason?: string
  }) {
    const why = details.reason ?? `exit code ${details.exitStatus ?? 'none'}`
    super(
      'host-command-failed',
      `${details.host}: \`${details.command}\` failed (${why}): ${details.stderr.trim().slice(-2000)}`,
    )
    this.host = details.host
    this.command = details.command
    this.exitStatus = details.exitStatus
    this.stderr = details.stderr
    this.reason = details.reason
  }
}
