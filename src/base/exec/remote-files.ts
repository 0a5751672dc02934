import { randomBytes } from 'node:crypto'
import { open, writeFile } from 'node:fs/promises'
import { createGunzip } from 'node:zlib'
import { messageOf } from '../errors.ts'
import { inLargeParts, through } from '../through.ts'
import { timeLimitMs, unlessStalled } from '../time-limit.ts'
import { type CommandResult, type Host, HostCommandError, type RunOptions } from './host.ts'

/** Writes stdin to $1 atomically, through the temporary file $2. */
const placeScript =
  'set -e; umask 077; mkdir -p "$(dirname "$1")"; trap \'rm -f "$2"\' EXIT; cat >"$2"; chmod "$3" "$2"; sync "$2"; mv -f "$2" "$1"'

/** Runs a command on the machine. `inputFd` is an open file for standard input, instead of `options.input`. */
type RunThere = (
  command: readonly [string, ...string[]],
  options?: RunOptions,
  inputFd?: number,
) => Promise<CommandResult>

/** Reads and writes a machine's files by running commands on it. */
export function remoteFiles(name: string, run: RunThere): Pick<Host, 'readFile' | 'writeFile' | 'upload'> {
  const place = (path: string, mode: number, options: RunOptions, inputFd?: number) => {
    const temporary = `${path}.${randomBytes(6).toString('hex')}.new`
    return run(['sh', '-c', placeScript, 'sh', path, temporary, mode.toString(8)], options, inputFd)
  }
  return {
    async readFile(path) {
      return (await run(['cat', '--', path])).stdout
    },
    async writeFile(path, content, options = {}) {
      await place(path, options.mode ?? 0o600, { input: content })
    },
    async upload(localPath, remotePath, options = {}) {
      const file = await open(localPath, 'r').catch((error: unknown) => {
        throw new HostCommandError({
          host: name,
          command: `upload ${localPath} ${remotePath}`,
          exitStatus: undefined,
          stderr: '',
          reason: messageOf(error),
        })
      })
      try {
        // Several uploads may share one connection.
        const timeoutMs = 2 * timeLimitMs((await file.stat()).size)
        await place(remotePath, options.mode ?? 0o600, { timeoutMs }, file.fd)
      } finally {
        await file.close()
      }
    },
  }
}

const chunkSize = 2 ** 20
const stallMs = 5 * 60_000
/** A workstation may be behind a slow VPN. */
const slowestBytesPerMs = 100

/**
 * Copies a machine's file to this workstation.
 * @param compresses false for an encrypted file. It does not shrink, and trying takes longer than sending it.
 */
export async function download(
  host: Host,
  remotePath: string,
  localPath: string,
  { compresses = true } = {},
): Promise<void> {
  const sizeBytes = Number((await host.run(['stat', '-Lc', '%s', '--', remotePath])).stdout)
  async function readOutput(output: AsyncIterable<Buffer>): Promise<void> {
    const received = unlessStalled(stallMs, output)
    const parts = compresses ? through(createGunzip({ chunkSize }), received) : inLargeParts(received)
    await writeFile(localPath, parts, { mode: 0o600, flush: true })
  }
  const program = compresses ? (['gzip', '-1c'] as const) : (['cat'] as const)
  const timeoutMs = stallMs + Math.ceil(sizeBytes / slowestBytesPerMs)
  await host.run([...program, '--', remotePath], { timeoutMs, readOutput })
}
