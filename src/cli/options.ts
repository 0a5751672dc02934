import { type Command, InvalidArgumentError, Option } from 'commander'
import { InvalidInputError } from '../base/errors.ts'
import type { CommonOptions } from './context.ts'

/** `--name` and `--state`, which every command accepts before or after its own name. */
export function withCommonOptions(command: Command): Command {
  return command
    .addOption(new Option('--name <name>', 'the cluster (or HOLDFAST_CLUSTER)').argParser(once))
    .addOption(
      new Option('--state <url>', 'the state store, file:///… or s3://… (or HOLDFAST_STATE_STORE)').argParser(
        once,
      ),
    )
}

/** Two different clusters or stores are an error; we never guess. */
function once(value: string, former: string | undefined): string {
  if (former === undefined || former === value) return value
  throw new InvalidArgumentError(`It was already set to ${former}`)
}

/** `--output`, for commands that list something. */
export function withOutput(command: Command): Command {
  return command.addOption(
    new Option('-o, --output <format>', 'output format').choices(['table', 'json', 'yaml']).default('table'),
  )
}

/** For commands that connect to hosts over SSH. */
export const withHostKeys = (command: Command): Command =>
  command.option('--accept-new-host-keys', 'trust SSH hosts that you connect to for the first time')

/**
 * A command's own options, combined with those given before the command. The last value counts.
 * @throws InvalidInputError if two different clusters or stores are given
 */
export function optionsOf<T extends CommonOptions>(command: Command): T {
  const levels: Command[] = []
  for (let level: Command | null = command; level; level = level.parent) levels.unshift(level)
  const given = levels.flatMap((level) =>
    Object.entries(level.opts()).filter(([key]) => level.getOptionValueSource(key) !== 'default'),
  )
  for (const key of ['name', 'state']) {
    const [first, second] = new Set(given.filter(([other]) => other === key).map(([, value]) => value))
    if (second !== undefined) throw givenTwice(`--${key}`, String(first), String(second))
  }
  return { ...command.opts(), ...Object.fromEntries(given) } as T
}

const givenTwice = (option: string, first: string, second: string) =>
  new InvalidInputError(
    `You gave two different values for ${option}: ${first} and ${second}`,
    [],
    'Give one of them. Nothing was changed.',
  )

/** Values shown in help and completion. The command itself rejects invalid ones. */
export const suggesting = (option: Option, words: readonly string[]): Option =>
  Object.assign(option, { argChoices: [...words] })

export function wholeNumber(text: string): number {
  if (!/^\d{1,9}$/.test(text)) throw new InvalidArgumentError('It must be a whole number.')
  return Number(text)
}

/** `--wait`, with its default shown as a user would type it. */
export const waitOption = (description: string, defaultMs: number, shown: string): Option =>
  new Option('--wait <duration>', description).argParser(durationMs).default(defaultMs, shown)

/** Existing hosts only: nothing else proves that a silent master is off. */
export const goneOption = (): Option =>
  new Option('--gone <hosts>', 'masters whose disks are lost or erased, separated by commas').argParser(
    (text) => text.split(',').filter(Boolean),
  )

const unitsMs: Record<string, number> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000 }

/** Parses `90s`, `2m30s`, `1h` or plain seconds. Returns milliseconds. */
export function durationMs(text: string): number {
  if (/^\d{1,6}$/.test(text)) return Number(text) * 1000
  if (!/^(\d{1,6}(ms|s|m|h))+$/.test(text))
    throw new InvalidArgumentError('Write a duration such as 90s, 2m30s or 1h.')
  return [...text.matchAll(/(\d+)(ms|[smh])/g)].reduce(
    (sum, [, count, unit = 's']) => sum + Number(count) * (unitsMs[unit] ?? 0),
    0,
  )
}

export const keyOption = (): Option =>
  new Option('--key <file>', 'the private key for backups, if it is not in this home')

const appended = (value: string, former: string[] = []): string[] => [...former, value]

export interface FileOptions {
  filename?: string[]
  ignore?: string[]
}

export const fileOption = (content: string): Option =>
  new Option(
    '-f, --filename <file>',
    `a file or folder with ${content}; repeat it for more; - reads standard input`,
  ).argParser(appended)

export const ignoreOption = (): Option =>
  new Option('--ignore <fields>', 'fields in the files of other tools that may be dropped').argParser(
    (value, former: string[] = []) => [...former, ...value.split(',').map((field) => field.trim())],
  )

/** As in kops, a list that is given twice adds up. */
export const listOption = (flags: string, description: string): Option =>
  new Option(flags, description).argParser((value, former?: string) =>
    former === undefined ? value : `${former},${value}`,
  )
