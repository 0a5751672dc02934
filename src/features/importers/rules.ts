import { isDeepStrictEqual } from 'node:util'
import type { Problem } from '../../base/errors.ts'
import { isObject } from '../../base/shape.ts'
import { entryOf } from './common.ts'
import { type Field, isIgnored, isWithin, type TranslateOptions } from './fields.ts'

/**
 * Decides about the fields that a translation has not used. Each one has a default or is named in a problem: no rule
 * can silence a field whatever its value is.
 */
export interface Rules {
  /** The values of exactly this field that need no message. */
  defaults: Record<string, readonly unknown[]>
  /** Concern only how the other tool works. One warning lists them. Here and below, a name includes all below it. */
  needless: readonly string[]
  /** Dropped with a warning and this remedy. */
  dropped: Record<string, string>
  /** Affect security or data, so they are only dropped with `--ignore`. So are unknown fields. */
  guarded: Record<string, string>
}

/** One problem for each kind of field that the translation has not used, however often it occurs. */
export function unusedProblems(roots: readonly Field[], rules: Rules, options: TranslateOptions): Problem[] {
  const { defaults, needless, dropped, guarded } = rules
  const unused = roots.flatMap((root) => unusedIn(root, defaults))
  const known = [...needless, ...Object.keys({ ...dropped, ...guarded })].sort((a, b) => b.length - a.length)
  const parents = new Set([...known, ...Object.keys(defaults)].map((name) => name.split('.')[0]))
  const ruleOf = ({ name }: Field): string => {
    const parts = name.split('.')
    return (
      known.find((outer) => isWithin(name, outer)) ?? parts.slice(0, parents.has(parts[0]) ? 2 : 1).join('.')
    )
  }
  const left = unused.filter((one) => !one.expected() && !isIgnored(one.name, options))
  const isNeedless = (field: Field): boolean => needless.includes(ruleOf(field))
  const others = Map.groupBy(
    left.filter((one) => !isNeedless(one)),
    ruleOf,
  )
  return [
    ...unused.flatMap((one) => typeProblem(one) ?? []),
    ...[...others].flatMap(([rule, fields]) => problemOf(rule, fields, rules) ?? []),
    ...needlessProblems(left.filter(isNeedless)),
  ]
}

function unusedIn(root: Field, defaults: Rules['defaults']): Field[] {
  const isDefault = ({ name, value }: Field): boolean =>
    entryOf(defaults, name)?.some((one) => isDeepStrictEqual(one, value)) ?? false
  const isEmptySection = (field: Field): boolean =>
    isObject(field.value) && !field.expected() && !field.name.includes('.')
  // These fields were used to choose the translation.
  for (const name of ['apiVersion', 'kind']) root.at(name).use()
  // The other fields of a section that is turned off have no effect.
  const switches = root.unused().filter(isTurnedOff)
  for (const one of switches) one.parent().use()
  return [...switches, ...root.unused()].filter((one) => !isDefault(one) && !isEmptySection(one))
}

const isTurnedOff = ({ name, value }: Field): boolean => name.endsWith('.enabled') && value === false

/** It has an equivalent, so `--ignore` does not help. The value is not shown, because it may be a secret. */
export function typeProblem(field: Field): Problem | undefined {
  const [type, text] = [field.expected(), typeof field.value === 'string' ? field.value : '']
  if (!type) return undefined
  const isQuoted = (type === 'a number' ? /^-?\d+$/ : /^(true|false)$/).test(text)
  const remedies = {
    text: 'Write a single value.',
    'a number': isQuoted ? 'Write it without quotes.' : 'Write only digits.',
    'true or false': isQuoted ? 'Write it without quotes.' : 'Write true or false.',
    'a list': 'Write it as ["ONE", "TWO"].',
    'a mapping': 'Write each entry as NAME: VALUE, on a line of its own.',
  }
  return field.problem('error', `it must be ${type}`, remedies[type])
}

/** More than any real file has. */
const maxNamed = 100

function listed(names: readonly string[]): string {
  const all = [...new Set(names)]
  const more = all.length > maxNamed ? ` and ${all.length - maxNamed} more` : ''
  return `${all.slice(0, maxNamed).join(', ')}${more}`
}

function needlessProblems(fields: readonly Field[]): Problem[] {
  const message = `Holdfast has no use for ${listed(fields.map(({ name }) => name))}`
  const problem = fields[0]?.problem('warning', message, 'Such fields only concern the other tool.')
  return problem ? [{ ...problem, path: '' }] : []
}

function problemOf(rule: string, fields: readonly Field[], { dropped, guarded }: Rules): Problem | undefined {
  const inner = fields.map(({ name }) => name.slice(rule.length + 1)).filter((name) => name !== '')
  const detail = inner.length > 0 ? ` (${listed(inner)})` : ''
  const reason = entryOf(guarded, rule)
  const remedy =
    entryOf(dropped, rule) ?? (fields.every(isTurnedOff) ? 'Holdfast has no such switch.' : undefined)
  const message = reason ? 'it has no equivalent, and affects security or data' : 'it cannot be translated'
  const problem = remedy
    ? fields[0]?.problem('warning', `it is dropped${detail}`, remedy)
    : fields[0]?.problem(
        'error',
        `${message}${detail}`,
        `${reason ?? 'Check its spelling and its value.'} To drop it, add --ignore ${rule}.`,
      )
  return problem && { ...problem, path: rule }
}
