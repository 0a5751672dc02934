import { InvalidArgumentError, Option } from 'commander'

/** Values shown in help and completion. The command itself rejects invalid ones. */
export const suggesting = (option: Option, words: readonly string[]): Option =>
  Object.assign(option, { argChoices: [...words] })

/** Repeats flags in a suggested command: `{ size: 2, force: true, zones: undefined }` becomes ` --size 2 --force`. */
export const flagWords = (flags: Record<string, string | number | boolean | undefined>): string =>
  Object.entries(flags)
    .filter(([, value]) => value !== undefined && value !== false && value !== '')
    .map(([flag, value]) => (value === true ? ` --${flag}` : ` --${flag} ${value}`))
    .join('')

export function wholeNumber(text: string): number {
  if (!/^\d{1,9}$/.test(text)) throw new InvalidArgumentError('It must be a whole number.')
  return Number(text)
}

/** `--wait`, with its default shown as a user would type it. */
export const waitOption = (description: string, defaultMs: number, shown: string): Option =>
  new Option('--wait <duration>', description).argParser(durationMs).default(defaultMs, shown)

/** Existing hosts only: nothing else proves that an unreachable master is off. */
export const goneOption = (): Option =>
  new Option('--gone <hosts>', 'masters whose etcd disks are lost or erased, separated by commas').argParser(
    (text) => text.split(',').filter(Boolean),
  )

const unitsMs: Record<string, number> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 }

/** Parses `90s`, `2m30s`, `1h`, `3d` or plain seconds. Returns milliseconds. */
export function durationMs(text: string): number {
  if (/^\d{1,6}$/.test(text)) return Number(text) * 1000
  if (!/^(\d{1,6}(ms|[smhd]))+$/.test(text))
    throw new InvalidArgumentError('Use a duration such as 90s, 2m30s, 1h or 3d.')
  return [...text.matchAll(/(\d+)(ms|[smhd])/g)].reduce(
    (sum, [, count, unit = 's']) => sum + Number(count) * (unitsMs[unit] ?? 0),
    0,
  )
}

export const keyOption = (): Option =>
  new Option('--key <file>', 'private backup key, if it is not in HOLDFAST_HOME')

const appended = (value: string, former: string[] = []): string[] => [...former, value]

export interface FileOptions {
  filename?: string[]
  ignore?: string[]
}

export const fileOption = (content: string): Option =>
  new Option(
    '-f, --filename <file>',
    `file or directory with ${content}; can be repeated; - reads standard input`,
  ).argParser(appended)

export const ignoreOption = (): Option =>
  new Option('--ignore <fields>', 'fields to drop when importing another tool’s files').argParser(
    (value, former: string[] = []) => [...former, ...value.split(',').map((field) => field.trim())],
  )

/** As in kops, repeating a list flag appends to the list. */
export const listOption = (flags: string, description: string): Option =>
  new Option(flags, description).argParser((value, former?: string) =>
    former === undefined ? value : `${former},${value}`,
  )

/** Existing hosts only. Instance groups declare this in `rollingUpdate`. */
export const maxUnavailableOption = (): Option =>
  new Option(
    '--max-unavailable <count>',
    'on existing hosts: maximum workers down at a time, such as 3 or 25% (default: 1)',
  ).argParser((text) => {
    if (!/^([1-9]\d{0,5}|([1-9]\d?|100)%)$/.test(text))
      throw new InvalidArgumentError('Use a positive number, or a percentage from 1% to 100%.')
    return text.endsWith('%') ? text : Number(text)
  })
