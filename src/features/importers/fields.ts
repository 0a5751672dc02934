import { error, type Problem, warning } from '../../base/errors.ts'
import { isObject } from '../../base/shape.ts'
import type { ImportContext } from '../../spec/parse.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import { valueAt } from '../../spec/value-at.ts'
import type { Path, Position, YamlDocument } from '../../spec/yaml-source.ts'

/** Reads the documents of other tools, and keeps track of the fields that a translation has not used. */

export interface TranslateOptions extends ImportContext {
  /** Fields without an equivalent that may be dropped. Parts of them that have one are still translated. */
  ignore?: readonly string[]
  /** Takes the place of the name in the file, except in those of kops. */
  name?: string
}

type Type = 'text' | 'a number' | 'true or false' | 'a list' | 'a mapping'

/** A place in a document. A reader returns undefined for a value of another type, which is then reported. */
export interface Field {
  /** Reading this does not mark the field as used. */
  readonly value: unknown
  /** What `--ignore` takes: its path without `spec` and without indexes. */
  readonly name: string
  /** @param dotted such as `api.loadBalancer.type` */
  at(dotted: string): Field
  parent(): Field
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
  /** The type that a reader asked for, if the value has another one. */
  expected(): Type | undefined
}

const nameOf = (path: Path): string =>
  path.filter((part, at) => typeof part === 'string' && !(at === 0 && part === 'spec')).join('.')

export const isWithin = (name: string, outer: string): boolean =>
  name === outer || name.startsWith(`${outer}.`)

export const isIgnored = (name: string, { ignore = [] }: TranslateOptions): boolean =>
  ignore.some((outer) => isWithin(name, outer.replace(/^spec\./, '')))

/** @param within the name of the field whose text is this document */
export function readFields(document: YamlDocument, within?: string): Field {
  const used = new Set<string>()
  const mistyped = new Map<string, Type>()

  function field(path: Path): Field {
    const [name, key] = [nameOf(within ? [within, ...path] : path), JSON.stringify(path)]
    const value = valueAt(document.value, path)
    // The other tools are written in Go, where these are the same as no value.
    const isUnset = value === undefined || value === null || value === ''
    const is = (type: Type, fits: boolean): boolean => {
      // Nothing is lost with `{}` in place of `[]`, or the other way round.
      const isEmpty =
        /^a (list|mapping)$/.test(type) && typeof value === 'object' && Object.keys(value ?? {}).length === 0
      if (!fits && !isUnset && !isEmpty) mistyped.set(key, type)
      return fits && !isUnset
    }
    const take = <T>(result: T): T => {
      used.add(key)
      return result
    }
    const written = (): string | undefined =>
      typeof value === 'number' ? document.spellingOf?.(path) : undefined
    const items = (): Field[] => (Array.isArray(value) ? value.map((_, at) => field([...path, at])) : [])
    const entries = (): [string, Field][] =>
      isObject(value) ? Object.keys(value).map((one) => [one, field([...path, one])]) : []
    const self: Field = {
      value,
      name,
      items: () => (is('a list', Array.isArray(value)) ? items() : []),
      entries: () => (is('a mapping', isObject(value)) ? entries() : []),
      at: (dotted) => field([...path, ...dotted.split('.')]),
      parent: () => field(path.slice(0, -1)),
      text: () => (is('text', typeof value !== 'object') ? take(written() ?? String(value)) : undefined),
      number: () => (is('a number', typeof value === 'number') ? take(Number(value)) : undefined),
      boolean: () => (is('true or false', typeof value === 'boolean') ? take(value === true) : undefined),
      texts: () => orNone(self.items().flatMap((item) => item.text() ?? [])),
      labels() {
        const pairs = self.entries().flatMap(([label, one]) => {
          const text = one.value === '' || one.value === null ? '' : one.text()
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
        if (used.has(key) || isUnset) return []
        if (mistyped.has(key)) return [self]
        const inner = [...items(), ...entries().map(([, one]) => one)]
        // An empty mapping is a choice, such as `calico: {}`.
        return inner.length > 0 || Array.isArray(value) ? inner.flatMap((one) => one.unused()) : [self]
      },
      expected: () => mistyped.get(key),
    }
    return self
  }
  return field([])
}

export const orNone = <T>(list: T[]): T[] | undefined => (list.length > 0 ? list : undefined)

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

/** Undefined means the default. */
export type Ranges = Partial<Record<'podCidr' | 'serviceCidr' | 'clusterDomain', string | undefined>>

/** What the translation of settings knows about the new cluster, and what it has to tell the user. */
export interface Context {
  cloud: ClusterSpec['spec']['cloud']
  ranges: Ranges
  /** Tells the user about a field, which then counts as used. */
  warn(field: Field, message: string, remedy: string): void
  /** The same for one that is left out and affects security or data: an error, unless it is ignored. */
  refuse(field: Field, message: string, remedy: string): void
  /** Each once, however many groups have the field. */
  problems(): Problem[]
}

export function contextOf(cloud: Context['cloud'], ranges: Ranges, options: TranslateOptions): Context {
  const found = new Map<string, Problem>()
  const add = (severity: Problem['severity'], field: Field, message: string, remedy: string): void => {
    const key = `${field.name} ${message}`
    field.use()
    if (found.has(key) || isIgnored(field.name, options)) return
    found.set(key, { ...field.problem(severity, message, remedy), path: field.name })
  }
  return {
    cloud,
    ranges,
    warn: (field, message, remedy) => add('warning', field, message, remedy),
    refuse: (field, message, remedy) =>
      add('error', field, message, `${remedy} To drop it, add --ignore ${field.name}.`),
    problems: () => [...found.values()],
  }
}

/** Entries of a list share the list's name. This gives one a name of its own for messages and `--ignore`. */
export const called = (field: Field, name: string): Field => ({ ...field, name: `${field.name}.${name}` })
