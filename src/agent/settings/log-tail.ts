import { open, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { command } from '../command.ts'

/** Finds the log message that explains why a component or a service exited. */

const tailBytes = 64 * 1024
const maxMessageLength = 500

/** The fatal messages of Kubernetes components, etcd and Go's flag parser. Many lines of usage may follow. */
const fatal =
  /"command failed"|"Error (building|starting) controllers?"|^Error: |^F\d{4} |^panic: |^fatal error: |\[FATAL\]|\blevel=fatal\b|"level":"(fatal|panic)"|failed to verify flags|^flag provided but|^invalid .*value .* for /

/** The severities of klog, JSON logs, logfmt, CoreDNS and Calico. */
const error = /^E\d{4} |"level":"error"|^\{"ts":(?!.*"v":\d)|\blevel=error\b|\[ERROR\]/
const routine = /^[IW]\d{4} |"level":"(info|warn)"|"v":\d|\blevel=(info|warn)|\[(INFO|WARNING)\]/

function messageIn(line: string): string {
  const ofJson = /"msg":"((?:[^"\\]|\\.)*)"(?:.*?"err(?:or)?":"((?:[^"\\]|\\.)*)")?/.exec(line)
  const message = ofJson
    ? ofJson.slice(1).filter(Boolean).join(': ')
    : line.replace(/^[EFIW]\d{4} [^\]]*\] /, '').replace(/^"command failed" err="(.*)"$/, '$1')
  return message.replaceAll('\\"', '"').replaceAll('\\n', ' ').slice(0, maxMessageLength)
}

/** Empty if there is none. Pure. */
export function fatalError(lines: readonly string[]): string {
  const [last = '', before = ''] = lines.filter((line) => fatal.test(line)).reverse()
  // Go repeats etcd's panic message without its cause.
  return messageIn(last.startsWith('panic: ') && before.includes('"level":"panic"') ? before : last)
}

/** Empty if there is none. Pure. */
export const lastError = (lines: readonly string[]): string =>
  messageIn(lines.findLast((line) => error.test(line)) ?? '')

/** Why a process exited. One that was terminated ends its log with routine messages. Pure. */
export function decisiveLine(lines: readonly string[]): string {
  const last = lines.findLast((line) => line.trim() !== '') ?? ''
  return fatalError(lines) || (routine.test(last) && lastError(lines)) || messageIn(last)
}

/** The runs of a static pod's container with its current manifest. */
export interface Runs {
  /** Changes with the manifest. */
  folder: string
  restarts: number
}

/**
 * Undefined if it has never started. kubelet names each log by the number of restarts before it.
 * @param sinceMs ignores pods that have logged nothing since. Garbage collection can make an old one look the newest.
 */
export async function runsOf(pod: string, sinceMs = 0, podLogs = '/var/log/pods'): Promise<Runs | undefined> {
  // Only static pods have a UID without dashes.
  const isOwn = (name: string): boolean => name.startsWith(`kube-system_${pod}-`) && /_[0-9a-f]+$/.test(name)
  const names = (await readdir(podLogs).catch(() => [])).filter(isOwn)
  const found: (Runs & { changedMs: number })[] = []
  for (const name of names) {
    const folder = join(podLogs, name, pod.startsWith('etcd') ? 'etcd' : pod)
    // kubelet removes the logs of terminated pods.
    const [logs, about] = await Promise.all([readdir(folder), stat(folder)]).catch(
      () => [[], undefined] as const,
    )
    const numbers = logs.map((log) => Number.parseInt(log, 10)).filter(Number.isInteger)
    if (!about || numbers.length === 0) continue
    const restarts = Math.max(...numbers)
    const log = await stat(join(folder, `${restarts}.log`)).catch(() => undefined)
    if ((log?.mtimeMs ?? 0) >= sinceMs) found.push({ folder, restarts, changedMs: about.mtimeMs })
  }
  return found.sort((one, other) => other.changedMs - one.changedMs)[0]
}

/** Each line of a container's log begins with its time, its stream and a flag. */
export const withoutLogPrefix = (line: string): string => line.replace(/^\S+ \S+ \S ?/, '')

/** Reads the last two runs, because the newest may have only just started. */
export async function podLogTail({ folder, restarts }: Runs): Promise<string> {
  const runs = await Promise.all(
    [restarts - 1, restarts].map((run) => tailOf(join(folder, `${run}.log`)).catch(() => '')),
  )
  return decisiveLine(runs.flatMap((text) => text.split('\n').map(withoutLogPrefix)))
}

export async function tailOf(path: string): Promise<string> {
  const file = await open(path)
  try {
    const position = Math.max(0, (await file.stat()).size - tailBytes)
    const { buffer, bytesRead } = await file.read({ buffer: Buffer.alloc(tailBytes), position })
    return buffer.toString('utf8', 0, bytesRead)
  } finally {
    await file.close()
  }
}

const journalOf = async (match: string, lines: number): Promise<string[]> =>
  (
    await command('journalctl', [
      '--boot',
      '--no-pager',
      '--quiet',
      '--output=cat',
      `--lines=${lines}`,
      match,
    ])
  ).split('\n')

/** What the service itself wrote last, or else systemd's reason. */
export async function unitLogTail(unit: string): Promise<string> {
  const [lines, result] = await Promise.all([
    journalOf(`--unit=${unit}`, 200),
    command('systemctl', ['show', '--value', '--property=Result', unit]),
  ])
  const isSystemds = (line: string): boolean =>
    line.startsWith(`${unit}: `) || /^(Start|Stopp|Finish|Failed to start)\w* /.test(line)
  if (result.trim() === 'timeout') return 'it timed out'
  return (
    decisiveLine(lines.filter((line) => !isSystemds(line))) ||
    (lines.findLast((line) => line.includes('status=')) ?? 'it printed nothing')
  )
}

/** kubelet's reason if it cannot even start a static pod's container, such as for a volume that does not exist. */
export async function whyNotStarted(pod: string): Promise<string | undefined> {
  const lines = await journalOf('--unit=kubelet', 300)
  const failure = /MountVolume\.\S+ failed.*|(CreateContainer\w*|RunContainer)Error.*/
  const line = lines.findLast((one) => one.includes(`${pod}-`) && failure.test(one))
  return failure
    .exec(line ?? '')?.[0]
    .replaceAll('\\', '')
    .slice(0, maxMessageLength)
}
