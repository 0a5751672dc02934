import { HoldfastError, messageOf } from '../errors.ts'
import { printable } from '../printable.ts'
import type { Host, RunOptions } from './host.ts'
import { runProbes, textOf } from './probes.ts'

/** A fact about a host is a probe with its parser, or is derived from other facts. */
export type Fact<T> = Probe<T> | { sources: readonly Fact<unknown>[]; parse(...values: unknown[]): T }

export type Values<Facts> = { -readonly [Name in keyof Facts]: Facts[Name] extends Fact<infer T> ? T : never }

export interface Probe<T> {
  /** For `sh`. Its output includes standard error, and must not contain NUL. */
  command: string
  /** Throws if the output is not an answer. */
  parse(output: string): T
  args?: readonly string[]
  /** What it may hang on, other than the root file system. Probes that wait for the same share a shell and its limit. */
  waitsFor?: string
  /** The highest exit status of an answer. Default: 0. */
  maxStatus?: number
}

type ProbeOptions = Omit<Probe<unknown>, 'command' | 'parse'>

interface Result {
  output: string
  status: number
}

interface Reading {
  host: string
  askedMs: number
  answeredMs: number
  /** Lacks the probes that did not finish. */
  results: Pick<Map<Probe<unknown>, Result>, 'get'>
}

export class UnknownFactError extends HoldfastError {
  readonly host: string

  constructor(host: string, fact: string, why: string) {
    super('host-command-failed', printable(`Cannot read ${fact} on ${host}: ${why.trim().slice(-300)}`), {
      remedy: `Check that ${host} is not overloaded, and that systemd, iproute2, awk and coreutils work there. Then try again.`,
    })
    this.host = host
  }
}

export const probe = <T>(
  command: string,
  parse: (output: string) => T,
  options?: ProbeOptions,
): Probe<T> => ({
  command,
  parse,
  ...options,
})

export const derive = <const Sources extends readonly Fact<unknown>[], T>(
  sources: Sources,
  parse: (...values: [...Values<Sources>, Reading]) => T,
): Fact<T> => ({ sources, parse })

const toolError = /^(\S*\/)?(sh|find|grep|ls|sed|stat|tr|base64|sha256sum): /
const absence = /No such (file|process)|Not a directory|loop detected|directory loop|levels of symbolic links/

/** The first error that `find`, `ls` or the like have printed, other than about a missing file. */
export const failureIn = (output = ''): string | undefined =>
  output.split('\n').find((line) => toolError.test(line) && !absence.test(line))

/** The lines that `find`, `grep`, `ls` or the like print. A missing file adds none, but any other error is a failure. */
export function search(command: string, options?: ProbeOptions): Probe<string[]> {
  function parse(output: string): string[] {
    const failure = failureIn(output)
    if (failure) throw new Error(failure)
    return output.split('\n').filter((line) => line && !toolError.test(line))
  }
  return probe(command, parse, { maxStatus: 2, ...options })
}

/** For a parser. @returns the first group of `pattern` */
export function matchIn(output: string, pattern: RegExp): string {
  const found = pattern.exec(output)?.[1]
  if (found === undefined) throw new Error(`unexpected output: ${output || 'none'}`)
  return found
}

const limits = { probeSeconds: 12, totalMs: 20_000, maxBytes: Infinity }

type Table = Record<string, Fact<unknown>>

const probesOf = (facts: readonly Fact<unknown>[]): Probe<unknown>[] => [
  ...new Set(facts.flatMap((fact) => ('sources' in fact ? probesOf(fact.sources) : fact))),
]

/** Runs them one by one. `search` reads error messages, so those must not be translated. */
const scriptFor = (probes: readonly Probe<unknown>[]): string =>
  probes.reduce((script, { command, args = [] }) => {
    const words = args.map((word) => `'${word.replaceAll("'", `'\\''`)}'`).join(' ')
    return `${script}\n(set -- ${words}; ${command}\n); printf '\\0%s\\0' $?`
  }, 'export LC_ALL=C; exec 2>&1')

function resultsIn(output: string, probes: readonly Probe<unknown>[]): [Probe<unknown>, Result][] {
  const parts = output.split('\0')
  if (parts.length !== 2 * probes.length + 1) return []
  return probes.map((one, at) => [one, { output: parts[2 * at] ?? '', status: Number(parts[2 * at + 1]) }])
}

/**
 * Reads these facts in one round trip. A fact whose probe failed or timed out is unknown: the others can be used, but
 * accessing that one throws `UnknownFactError`, so no caller can mistake it for an empty value.
 * @throws HoldfastError if the host cannot be reached
 */
export async function readFacts<Facts extends Table>(
  host: Pick<Host, 'name' | 'run'>,
  facts: Facts,
): Promise<Values<Facts>> {
  const groups = [...Map.groupBy(probesOf(Object.values(facts)), (one) => one.waitsFor ?? 'root')]
  const askedMs = Date.now()
  const answers = await runProbes(
    host,
    Object.fromEntries(groups.map(([name, some]) => [name, scriptFor(some)])),
    limits,
  )
  const results = new Map(groups.flatMap(([name, some]) => resultsIn(textOf(answers, name), some)))
  return factsIn(facts, { host: host.name, askedMs, answeredMs: Date.now(), results })
}

/** For a caller that needs every one, and so can spare the processes that isolate probes. @throws HoldfastError */
export async function readAllFacts<Facts extends Table>(
  host: Host,
  facts: Facts,
  options?: RunOptions,
): Promise<Values<Facts>> {
  const [probes, askedMs] = [probesOf(Object.values(facts)), Date.now()]
  const only = probes.length === 1 ? probes.find(({ maxStatus }) => !maxStatus) : undefined
  const { stdout } = await host.run(
    ['sh', '-c', only?.command ?? scriptFor(probes), 'sh', ...(only?.args ?? [])],
    options,
  )
  const results = new Map(only ? [[only, { output: stdout, status: 0 }]] : resultsIn(stdout, probes))
  return requireFacts(factsIn(facts, { host: host.name, askedMs, answeredMs: Date.now(), results }))
}

export const readFact = async <T>(host: Host, fact: Fact<T>): Promise<T> =>
  (await readAllFacts(host, { value: fact })).value as T

/** Pure. */
export function factsIn<Facts extends Table>(facts: Facts, reading: Reading): Values<Facts> {
  /** An `Error` stands for an unknown value. */
  const values = new Map<Fact<unknown>, unknown>()
  function evaluate(fact: Fact<unknown>): unknown {
    if ('sources' in fact) {
      const given = fact.sources.map(valueFor)
      return given.find((one) => one instanceof Error) ?? fact.parse(...given, reading)
    }
    const result = reading.results.get(fact)
    if (!result) return new Error(`a command did not finish within ${limits.probeSeconds} s`)
    if (result.status > (fact.maxStatus ?? 0))
      return new Error(`${result.output.trim()} (exit code ${result.status})`)
    try {
      return fact.parse(result.output)
    } catch (error) {
      return new Error(messageOf(error))
    }
  }
  const valueFor = (fact: Fact<unknown>): unknown =>
    (values.has(fact) ? values : values.set(fact, evaluate(fact))).get(fact)
  const found = {} as Values<Facts>
  for (const [name, fact] of Object.entries(facts)) {
    const value = valueFor(fact)
    if (!(value instanceof Error)) Object.assign(found, { [name]: value })
    else
      Object.defineProperty(found, name, {
        enumerable: true,
        get() {
          throw new UnknownFactError(reading.host, `the fact "${name}"`, value.message)
        },
      })
  }
  return found
}

/** For callers that handle a failure where they read. @throws UnknownFactError unless these facts are known */
export function requireFacts<Facts extends object>(
  facts: Facts,
  names = Object.keys(facts) as (keyof Facts)[],
): Facts {
  for (const name of names) void facts[name]
  return facts
}
