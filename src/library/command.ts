import { spawn } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import type { ErrorCode } from '../base/error-codes.ts'
import { HoldfastError, InvalidInputError, interrupted, type Problem, tryCall } from '../base/errors.ts'
import type { ProgressEvent } from '../base/events.ts'

export interface CallOptions {
  /** Stops the call after its current step. It then rejects with the code `interrupted`. */
  signal?: AbortSignal | undefined
  /** Receives progress, notes and warnings. If it throws, the call stops and rejects with that error. */
  onEvent?: ((event: ProgressEvent) => void) | undefined
}

/** Where a cluster is kept. The defaults are those of the command line. */
export interface Settings {
  /** HOLDFAST_HOME, as in HOLDFAST_HOME. */
  home?: string | undefined
  /** The state store, `file:///…` or `s3://…`. */
  state?: string | undefined
  /** A file in which `up` adds the context `holdfast-NAME` and `delete` removes it. Default: no file is changed. */
  kubeconfig?: string | undefined
  /** Extra environment variables, such as HOLDFAST_CACHE or AWS_PROFILE. */
  env?: Record<string, string | undefined> | undefined
  /** The default `onEvent` for all calls. */
  onEvent?: CallOptions['onEvent']
}

interface ReportedError {
  code?: string
  message: string
  remedy?: string
  problems?: Problem[]
}

const startScript = fileURLToPath(new URL('../../holdfast', import.meta.url))
/** A step that takes longer to stop is killed. Every operation can resume after that. */
const stopTimeoutMs = 30_000

/**
 * Runs a command in a child process on Holdfast's own Node, so the caller's Node may be older, and its signals,
 * connections and TLS settings stay untouched.
 * @param resultCodes exit codes other than 0 with which the command still prints a result
 * @returns standard output
 */
export async function runCommand(
  words: readonly string[],
  settings: Settings,
  { signal, onEvent = settings.onEvent }: CallOptions,
  resultCodes: readonly number[] = [],
): Promise<string> {
  const scratch = await mkdtemp(join(tmpdir(), 'holdfast-'))
  try {
    throwIfStopped(signal)
    const env = {
      ...process.env,
      // The loaders and inspectors of a test runner are not meant for Holdfast.
      NODE_OPTIONS: undefined,
      NODE_V8_COVERAGE: '',
      ...settings.env,
      ...(settings.home ? { HOLDFAST_HOME: settings.home } : {}),
      ...(settings.state ? { HOLDFAST_STATE_STORE: settings.state } : {}),
      KUBECONFIG: settings.kubeconfig || join(scratch, 'kubeconfig'),
      HOLDFAST_PROGRESS: 'json',
      HOLDFAST_SUDO: '0',
    }
    const { exitCode, out, error, rest } = await runProcess(words, env, { signal, onEvent })
    if (!error && (exitCode === 0 || (resultCodes.includes(exitCode ?? 0) && out !== ''))) return out
    throwIfStopped(signal)
    const ending = exitCode === null ? 'was killed' : `exited with code ${exitCode}`
    throw errorOf(error ?? { message: `holdfast ${words[0]} ${ending}\n${rest}`.trim() }, exitCode ?? 1)
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
}

interface ProcessResult {
  /** null after a signal. */
  exitCode: number | null
  out: string
  error?: ReportedError
  /** Lines of standard error that are not events, such as those of a crash. */
  rest: string
}

function runProcess(
  words: readonly string[],
  env: NodeJS.ProcessEnv,
  { signal, onEvent }: CallOptions,
): Promise<ProcessResult> {
  const child = spawn('/bin/sh', [startScript, ...words], { env, stdio: ['ignore', 'pipe', 'pipe'] })
  const ended: ProcessResult = { exitCode: null, out: '', rest: '' }
  let thrown: { error: unknown } | undefined
  let timer: NodeJS.Timeout | undefined
  const stop = (): void => {
    if (timer) return
    child.kill('SIGTERM')
    timer = setTimeout(() => child.kill('SIGKILL'), stopTimeoutMs)
  }
  signal?.addEventListener('abort', stop)
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    ended.out += text
  })
  createInterface({ input: child.stderr }).on('line', (line) => {
    const event = eventIn(line)
    try {
      if (!event) ended.rest += `${line}\n`
      else if (event.type === 'error') ended.error = event.error
      else if (!thrown) onEvent?.(event)
    } catch (error) {
      thrown = { error }
      stop()
    }
  })
  return new Promise<ProcessResult>((resolve, reject) => {
    child.once('error', reject)
    child.once('close', (exitCode) => (thrown ? reject(thrown.error) : resolve({ ...ended, exitCode })))
  }).finally(() => {
    clearTimeout(timer)
    signal?.removeEventListener('abort', stop)
  })
}

function eventIn(line: string): ProgressEvent | { type: 'error'; error: ReportedError } | undefined {
  return line.startsWith('{"type":') ? tryCall(() => JSON.parse(line)) : undefined
}

/** Test runners show only an error's message, so it lists the problems too. */
function errorOf({ code, message, remedy, problems }: ReportedError, exitCode: number): HoldfastError {
  if (!problems)
    return new HoldfastError((code ?? 'unexpected') as ErrorCode, message, {
      exitCode,
      ...(remedy && { remedy }),
    })
  const lines = problems.map((problem) => `  ${problem.path}: ${problem.message}`)
  return new InvalidInputError([message, ...lines].join('\n'), problems, remedy)
}

function throwIfStopped(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw interrupted('Call it again to resume.', signal.reason)
}
