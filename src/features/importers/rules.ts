import { isDeepStrictEqual } from 'node:util'
import type { Problem } from '../../base/errors.ts'
import { isObject } from '../../base/shape.ts'
import { firstOf } from '../../spec/nearest.ts'
import { entryOf } from './common.ts'
import { type Field, isIgnored, isWithin, type TranslateOptions } from './fields.ts'

/**
 * How to handle the fields that a translation has not used. Each one either has its default value or is reported: no
 * rule can suppress a field regardless of its value.
 */
export interface Rules {
  /** Values that need no message, by exact field name. */
  defaults: Record<string, readonly unknown[]>
  /** Specific to the other tool, and listed in a single warning. Here and below, a name also covers its subfields. */
  needless: readonly string[]
  /** Dropped with a warning and this remedy. */
  dropped: Record<string, string>
  /** These affect security or data, so dropping them requires `--ignore`. The same goes for unknown fields. */
  guarded: Record<string, string>
}

/**
 * One problem for each kind of field that the translation has not used, however often it occurs.
 * @param reported the translation's own problems, which an advised `--ignore` must not hide
 */
export function unusedProblems(
  roots: readonly Field[],
  rules: Rules,
  options: TranslateOptions,
  reported: readonly Problem[],
): Problem[] {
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
  const sections = new Set([...known, ...reported.map(({ path }) => path)].flatMap(sectionsOf))
  return [
    ...unused.flatMap((one) => typeProblem(one) ?? []),
    ...[...others].flatMap(([rule, fields]) => problemOf(rule, fields, rules, sections) ?? []),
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
  // The other fields of a disabled section have no effect.
  const switches = root.unused().filter(isDisabled)
  for (const one of switches) one.parent().use()
  return [...switches, ...root.unused()].filter((one) => !isDefault(one) && !isEmptySection(one))
}

const isDisabled = ({ name, value }: Field): boolean => name.endsWith('.enabled') && value === false

/** The field has an equivalent, so `--ignore` does not apply. The value is not shown, because it may be a secret. */
export function typeProblem(field: Field): Problem | undefined {
  const [type, text] = [field.expected(), typeof field.value === 'string' ? field.value : '']
  if (!type) return undefined
  const isQuoted = (type === 'a number' ? /^-?\d+$/ : /^(true|false)$/).test(text)
  const remedies = {
    text: 'Use a single value.',
    'a number': isQuoted ? 'Remove the quotes.' : 'Use digits only.',
    'true or false': isQuoted ? 'Remove the quotes.' : 'Set it to true or false.',
    'a list': 'Use the form ["ONE", "TWO"].',
    'a mapping': 'Put each entry on its own line, as NAME: VALUE.',
  }
  return field.problem('error', `must be ${type}`, remedies[type])
}

/** More than any real file has. */
const maxNamed = 100

const listed = (names: readonly string[]): string => firstOf([...new Set(names)], maxNamed).join(', ')

function needlessProblems(fields: readonly Field[]): Problem[] {
  const message = `Holdfast ignores ${listed(fields.map(({ name }) => name))}`
  const problem = fields[0]?.problem('warning', message, 'These fields are specific to the original tool.')
  return problem ? [{ ...problem, path: '' }] : []
}

/** `a` and `a.b` for `a.b.c`. */
const sectionsOf = (name: string): string[] =>
  [...name.matchAll(/\./g)].map(({ index }) => name.slice(0, index))

/** @param sections contain other rules or problems. Ignoring one would hide those too, so the advice is narrower. */
function problemOf(
  rule: string,
  fields: readonly Field[],
  { dropped, guarded }: Rules,
  sections: ReadonlySet<string>,
): Problem | undefined {
  const advised = new Set(
    fields.map(
      ({ name }) => sectionsOf(name).find((one) => isWithin(one, rule) && !sections.has(one)) ?? name,
    ),
  )
  const inner = fields.map(({ name }) => name.slice(rule.length + 1)).filter((name) => name !== '')
  const detail = inner.length > 0 ? ` (${listed(inner)})` : ''
  const reason = entryOf(guarded, rule)
  const remedy =
    entryOf(dropped, rule) ?? (fields.every(isDisabled) ? 'Holdfast has no such option.' : undefined)
  const message = reason ? 'has no equivalent, and affects security or data' : 'cannot be translated'
  const problem = remedy
    ? fields[0]?.problem('warning', `dropped${detail}`, remedy)
    : fields[0]?.problem(
        'error',
        `${message}${detail}`,
        `${reason ?? 'Check its spelling and its value.'} To drop it, add --ignore ${[...advised].slice(0, maxNamed).join()}.`,
      )
  return problem && { ...problem, path: rule }
}
