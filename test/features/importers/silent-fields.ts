import type { Problem } from '../../../src/base/errors.ts'
import { importer } from '../../../src/features/importers/translate.ts'
import { type Path, pathText } from '../../../src/spec/yaml-source.ts'

/** Finds the fields of other tools' documents that a translation drops without a word, by changing one at a time. */

function outcomeOf(values: readonly unknown[]): { text: string; problems: Problem[] } {
  const locate = () => ({ file: 'x', line: 1, column: 1 })
  const { documents, problems } = importer().translate(
    values.map((value) => ({ value, locate })),
    { isWhole: true },
  )
  return { text: JSON.stringify([documents.map(({ value }) => value), problems]), problems }
}

const partsOf = (value: unknown, path: Path = []): { path: Path; value: unknown }[] => [
  { path, value },
  ...Object.entries(typeof value === 'object' && value ? value : {}).flatMap(([key, inner]) =>
    partsOf(inner, [...path, Array.isArray(value) ? Number(key) : key]),
  ),
]

function withValue(values: readonly unknown[], path: Path, value: unknown): unknown[] {
  const copy = structuredClone([...values])
  const parent = path.slice(0, -1).reduce<object>((outer, key) => Reflect.get(outer, key), copy)
  Reflect.set(parent, path.at(-1) ?? '', value)
  return copy
}

/** Other values of the same type. For a text, one has the same form. */
function othersThan(value: unknown): unknown[] {
  if (typeof value === 'boolean') return [!value]
  if (typeof value === 'number') return [value + 1]
  return typeof value === 'string'
    ? [`other${value}`, value.replaceAll(/\d/g, (one) => String((+one + 1) % 10))]
    : []
}

/** A problem names a field by its path, or by a parent's path and the rest in its message. */
function isNamed(path: Path, problems: readonly Problem[]): boolean {
  const name = path
    .slice(path[1] === 'spec' ? 2 : 1)
    .filter((part) => typeof part === 'string')
    .join('.')
  const last = path.findLast((part) => typeof part === 'string') ?? ''
  return problems.some(
    ({ path: outer, message }) =>
      [name, last].includes(outer) ||
      // An entry of a list, which is called by its `name`.
      (/^(name|value)$/.test(last) && outer.startsWith(name.slice(0, -last.length))) ||
      (name.startsWith(outer) && message.split(/[\s,()]+/).some((word) => `.${name}.`.includes(`.${word}.`))),
  )
}

/**
 * A field is fine if a problem names it, or if another value changes the result: then it is translated or has a
 * default. Each mapping also gets a field that no tool has.
 */
export function silentFields(documents: readonly unknown[]): string[] {
  const before = outcomeOf(documents)
  const hasEffect = (path: Path, value: unknown): boolean =>
    outcomeOf(withValue(documents, path, value)).text !== before.text
  return partsOf(documents)
    .filter(({ path }) => path.length > 0 && !isNamed(path, before.problems))
    .flatMap(({ path, value }) => {
      if (Array.isArray(value) || value === null) return []
      if (typeof value === 'object')
        return hasEffect([...path, 'unheardOf'], 'x') ? [] : pathText([...path, 'unheardOf'])
      return othersThan(value).some((other) => hasEffect(path, other)) ? [] : pathText(path)
    })
}
