import type { Host } from './host.ts'
import { machinePath } from './nspawn.ts'

/** Runs many read-only commands on a host at once. It needs no temporary file, because the disk may be full. */

/** Shell commands by name, which must not replace their shell with `exec`. Those that are not strings are skipped, and so are those with a NUL, which no argument can hold. */
export type Probes = Record<string, string | false | undefined>

export interface Answer {
  ok: boolean
  /** Standard output and standard error. */
  text: string
}

/** Lacks the probes that were skipped or timed out. */
export type Answers = ReadonlyMap<string, Answer>

const defaultLimits = { probeSeconds: 8, totalMs: 24_000, maxBytes: 1_000_000 }

/**
 * Each line of output is shorter than PIPE_BUF, so those of different probes do not mix. A probe's own shell prints its
 * exit status, which saves a process.
 */
const script = ({ probeSeconds, maxBytes }: typeof defaultLimits): string => `
unset HTTPS_PROXY https_proxy KUBECONFIG
status='end() { printf "\\nexit %s" $?; }; trap end EXIT
'
n=0
for probe; do
  timeout -s KILL ${probeSeconds} sh -c "$status$probe" </dev/null 2>&1 |
    base64 -w 2000 | awk -v n=$n '{ print n, $0; fflush() }${maxBytes < Infinity ? ` NR * 1500 >= ${maxBytes} { exit }` : ''}' &
  n=$((n + 1))
done
wait`

export async function runProbes(
  host: Pick<Host, 'run'>,
  probes: Probes,
  limits = defaultLimits,
): Promise<Answers> {
  const wanted = Object.entries(probes).filter(
    (entry): entry is [string, string] => !!entry[1] && !entry[1].includes('\0'),
  )
  if (wanted.length === 0) return new Map()
  const { stdout } = await host.run(
    ['sh', '-c', script(limits), 'sh', ...wanted.map(([, command]) => command)],
    {
      timeoutMs: limits.totalMs,
      env: { PATH: machinePath, LC_ALL: 'C.UTF-8' },
    },
  )
  const parts = Map.groupBy(stdout.split('\n'), (line) => line.slice(0, line.indexOf(' ')))
  return new Map(
    wanted.flatMap(([name], at): [string, Answer][] => {
      const encoded = parts.get(String(at))?.map((line) => line.slice(line.indexOf(' ') + 1))
      const output = Buffer.from(encoded?.join('') ?? '', 'base64').toString('utf8')
      const end = output.lastIndexOf('\n')
      const status = /^exit (\d+)$/.exec(output.slice(end + 1))?.[1]
      const isKilled = status === undefined || status === '137'
      return isKilled ? [] : [[name, { ok: status === '0', text: output.slice(0, end).trimEnd() }]]
    }),
  )
}

export const textOf = (answers: Answers, name: string): string => answers.get(name)?.text ?? ''

export const linesOf = (answers: Answers, name: string): string[] =>
  textOf(answers, name).split('\n').filter(Boolean)

/** Prints each file that exists, for `filesIn`. @param filter a command that prints the parts that may leave the host */
export const printFiles = (paths: string, filter = 'head -c 200000'): string =>
  `for f in ${paths}; do [ ! -f "$f" ] || { printf '%s ' "$(stat -L -c %Z "$f")"; ${filter} <"$f" | base64 -w0; echo " $f"; }; done 2>/dev/null`

export interface PrintedFile {
  text: string
  changedSeconds: number
}

export const filesIn = (answers: Answers, name: string): Map<string, PrintedFile> =>
  new Map(
    linesOf(answers, name).flatMap((line): [string, PrintedFile][] => {
      const [, changed, content = '', path] = /^(\d+) (\S*) (.+)/.exec(line) ?? []
      return path
        ? [[path, { text: Buffer.from(content, 'base64').toString('utf8'), changedSeconds: Number(changed) }]]
        : []
    }),
  )

/** Repeats the requests that have timed out, because one slow moment of a busy host is no outage. */
export async function runRequests(host: Host, probes: Probes): Promise<Answers> {
  const answers = await runProbes(host, probes)
  const isLate = (name: string): boolean => {
    const { ok = false, text = '' } = answers.get(name) ?? {}
    return !ok && /^$|time(d )?out|deadline/i.test(text)
  }
  const late = Object.entries(probes).filter(([name]) => isLate(name))
  return new Map([...answers, ...(await runProbes(host, Object.fromEntries(late)))])
}
