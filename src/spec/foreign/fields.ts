import type { Problem } from '../../common/errors.ts'
import { error, warning } from '../../common/problems.ts'
import { isObject } from '../../common/shape.ts'
import { valueAt } from '../schema-problems.ts'
import type { Path, Position, YamlDocument } from '../yaml-source.ts'

/** Reads the documents of other tools, and keeps track of the fields that a translation has not used. */

export interface TranslateOptions {
  /** Fields without an equivalent that may be dropped. Parts of them that have one are still translated. */
  ignore?: readonly string[] | undefined
  /** Takes the place of the name in the file, except in those of kops. */
  name?: string | undefined
}

/** Documents in Holdfast's format, which still have to pass its schema. */
export interface Translation {
  documents: YamlDocument[]
  problems: Problem[]
}

/** A place in a document. A reader returns undefined for a value of another type, which then counts as unused. */
export interface Field {
  /** Reading this does not use it. */
  readonly value: unknown
  /** What `--ignore` takes: its path without `spec` and without indexes. */
  readonly name: string
  /** @param dotted such as `api.loadBalancer.type` */
  at(dotted: string): Field
  items(): Field[]
  entries(): [string, Field][]
  text(): string | undefined
  number(): number | undefined
  boolean(): boolean | undefined
  /** A list of texts; undefined if it is empty. */
  texts(): string[] | undefined
  /** A mapping of names to texts; undefined if it is empty. */
  labels(): Record<string, string> | undefined
  /** Marks everything in it as used. */
  use(): void
  problem(severity: Problem['severity'], message: string, remedy: string): Problem
  /** The position of a path below it, or of the closest parent that exists. */
  locate(path: Path): Position
  /** The values in it that nothing has used. */
  unused(): Field[]
}

const nameOf = (path: Path): string =>
  path.filter((part, at) => typeof part === 'string' && !(at === 0 && part === 'spec')).join('.')

const isWithin = (name: string, outer: string): boolean => name === outer || name.startsWith(`${outer}.`)

export const isIgnored = (name: string, { ignore = [] }: TranslateOptions): boolean =>
  ignore.some((outer) => isWithin(name, outer.replace(/^spec\./, '')))

/** @param within the name of the field whose text is this document */
export function readFields(document: YamlDocument, within?: string): Field {
  const used = new Set<string>()

  function field(path: Path): Field {
    const [name, key] = [nameOf(within ? [within, ...path] : path), JSON.stringify(path)]
    const value = valueAt(document.value, path)
    const take = <T>(result: T | undefined): T | undefined => {
      if (result !== undefined) used.add(key)
      return result
    }
    const items = (): Field[] => (Array.isArray(value) ? value.map((_, at) => field([...path, at])) : [])
    const entries = (): [string, Field][] =>
      isObject(value) ? Object.keys(value).map((one) => [one, field([...path, one])]) : []
    const isScalar = ['string', 'number', 'boolean'].includes(typeof value)
    return {
      value,
      name,
      items,
      entries,
      at: (dotted) => field([...path, ...dotted.split('.')]),
      text: () => take(isScalar && value !== '' ? String(value) : undefined),
      number: () => take(typeof value === 'number' ? value : undefined),
      boolean: () => take(typeof value === 'boolean' ? value : undefined),
      texts: () => orNone(items().flatMap((item) => item.text() ?? [])),
      labels() {
        const pairs = entries().flatMap(([label, one]) => {
          const text = one.value === '' ? '' : one.text()
          return text === undefined ? [] : [[label, text] as const]
        })
        return orNone(pairs) && Object.fromEntries(pairs)
      },
      use: () => void used.add(key),
      problem: (severity, message, remedy) => ({
        ...(severity === 'error' ? error : warning)(name, message, remedy),
        ...document.locate(path, 'key'),
      }),
      locate: (inner) => document.locate([...path, ...inner]),
      unused() {
        const isOff = isObject(value) && value.enabled === false
        if (used.has(key) || isOff || value === undefined || value === null || value === '') return []
        const inner = [...items(), ...entries().map(([, one]) => one)]
        // An empty mapping is a choice, such as `calico: {}`.
        return inner.length > 0 || Array.isArray(value) ? inner.flatMap((one) => one.unused()) : [field(path)]
      },
    }
  }
  return field([])
}

export const orNone = <T>(list: T[]): T[] | undefined => (list.length > 0 ? list : undefined)

/** What happens to unused fields, by their names. A name includes everything below it. Unknown fields are guarded. */
export interface Rules {
  /** Need no message: any value, or only the listed ones. */
  usual: Record<string, 'any' | readonly unknown[]>
  /** Dropped with a warning and this remedy. */
  dropped: Record<string, string>
  /** Affect security or data, so they are only dropped with `--ignore`. */
  guarded: Record<string, string>
}

const mostNamed = 4

/** One problem for each kind of field that the translation has not used, however often it occurs. */
export function unusedProblems(roots: readonly Field[], rules: Rules, options: TranslateOptions): Problem[] {
  const { usual, dropped, guarded } = rules
  const isSilent = ({ name, value }: Field): boolean =>
    (isObject(value) && !name.includes('.')) ||
    isIgnored(name, options) ||
    Object.entries(usual).some(
      ([outer, values]) => isWithin(name, outer) && (values === 'any' || values.includes(value)),
    )
  const known = Object.keys({ ...dropped, ...guarded }).sort((a, b) => b.length - a.length)
  const parents = new Set(Object.keys({ ...usual, ...dropped, ...guarded }).map((name) => name.split('.')[0]))
  const ruleOf = ({ name }: Field): string => {
    const parts = name.split('.')
    return (
      known.find((outer) => isWithin(name, outer)) ?? parts.slice(0, parents.has(parts[0]) ? 2 : 1).join('.')
    )
  }
  const left = roots.flatMap((root) => root.unused()).filter((one) => !isSilent(one))
  return [...Map.groupBy(left, ruleOf)].flatMap(([rule, fields]) => problemOf(rule, fields, rules) ?? [])
}

function problemOf(rule: string, fields: readonly Field[], { dropped, guarded }: Rules): Problem | undefined {
  const names = fields.map(({ name }) => name.slice(rule.length + 1).split('.')[0] ?? '')
  const inner = [...new Set(names)].filter((name) => name !== '' && name !== 'enabled')
  const more = inner.length > mostNamed ? ` and ${inner.length - mostNamed} more` : ''
  const detail = inner.length > 0 ? ` (${inner.slice(0, mostNamed).join(', ')}${more})` : ''
  const [remedy, reason] = [dropped, guarded].map((some) =>
    Object.hasOwn(some, rule) ? some[rule] : undefined,
  )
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

/** A translated setting, and the field that it comes from. */
export interface Given<Value = unknown> {
  name: string
  value: Value
  field: Field
}

/** The fields that the entries of a translated list or mapping come from. */
const origins = new WeakMap<object, Map<string | number, Field>>()

/** Their values by their names; the last one wins. Undefined if there are none. */
export function mappingOf<Value>(given: readonly Given<Value>[]): Record<string, Value> | undefined {
  const mapping = Object.fromEntries(given.map(({ name, value }) => [name, value]))
  origins.set(mapping, new Map(given.map(({ name, field }) => [name, field])))
  return given.length > 0 ? mapping : undefined
}

/** Their values. Undefined if there are none. */
export function listOf<Value>(given: readonly Omit<Given<Value>, 'name'>[]): Value[] | undefined {
  const list = given.map(({ value }) => value)
  origins.set(list, new Map(given.map(({ field }, at) => [at, field])))
  return orNone(list)
}

function originOf(value: object, path: Path): Position | undefined {
  for (const [at, part] of [...path.entries()].reverse()) {
    const parent = valueAt(value, path.slice(0, at))
    const field = typeof parent === 'object' && parent ? origins.get(parent)?.get(part) : undefined
    if (field) return field.locate(path.slice(at + 1))
  }
  const whole = valueAt(value, path)
  const [first] = (typeof whole === 'object' && whole && origins.get(whole)?.values()) || []
  return first?.locate([])
}

/** A translated document. A problem with one of its values points to its origin, or else to the same value. */
export function translated(original: YamlDocument, value: object): YamlDocument {
  const plain: unknown = JSON.parse(JSON.stringify(value))
  const find = (wanted: unknown, within: unknown, path: Path): Path | undefined => {
    if (typeof within !== 'object' || within === null) return within === wanted ? path : undefined
    for (const [key, inner] of Object.entries(within)) {
      const found = find(wanted, inner, [...path, Array.isArray(within) ? Number(key) : key])
      if (found) return found
    }
    return undefined
  }
  return {
    value: plain,
    locate: (path) =>
      originOf(value, path) ?? original.locate(find(valueAt(plain, path), original.value, []) ?? []),
  }
}
