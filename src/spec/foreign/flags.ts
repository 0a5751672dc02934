import type { Arg } from '../settings/types.ts'
import { called } from './context.ts'
import { type Field, type Given, listOf, mappingOf } from './fields.ts'

/** Reads flags in the ways that other tools write them. */

export type Flag = Given<string>

export const argsOf = (flags: readonly Flag[]): Arg[] | undefined =>
  listOf(flags.map(({ name, value, field }) => ({ value: { name, value }, field })))

/** Unlike `text`, it accepts an empty one. */
const textIn = (field: Field): string | undefined => (field.value === '' ? '' : field.text())

/** From a mapping, or from a list of `name` and `value`. An entry with more, such as `valueFrom`, stays unused. */
export const pairsIn = (holder: Field): Flag[] => [
  ...holder.entries().flatMap(([name, field]) => {
    const value = textIn(field)
    return value === undefined ? [] : { name, value, field }
  }),
  ...holder.items().flatMap((item) => {
    const isPair = typeof item.at('name').value === 'string' && item.entries().length === 2
    const value = isPair ? textIn(item.at('value')) : undefined
    const name = value === undefined ? undefined : item.at('name').text()
    return name === undefined || value === undefined ? [] : { name, value, field: called(item, name) }
  }),
]

/** One flag from a text, a list (`a,b`) or a mapping (`a=1,b=2`). */
export function joinedFlag(name: string, field: Field): Flag[] {
  const pairs = Object.entries(field.labels() ?? {}).map((pair) => pair.join('='))
  const value = field.text() ?? (field.texts() ?? pairs).join(',')
  return value === '' ? [] : [{ name, value, field }]
}

/** From a text such as `--a=1 --b`. Any other text stays unused. */
export function flagsInLine(line: string, field: Field): Flag[] {
  const found = line
    .trim()
    .split(/\s+/)
    .map((word) => /^--([\w-]+)(?:=([^"']*))?$/.exec(word))
  if (found.includes(null)) return []
  field.use()
  return found.map((match) => {
    const [, name = '', value = 'true'] = match ?? []
    return { name, value, field: called(field, name) }
  })
}

/** `a=1,b=2` as pairs. */
export const pairsInText = (text: string, separator = '='): [string, string][] =>
  text
    .split(',')
    .filter((pair) => pair.trim() !== '')
    .map((pair) => {
      const [name = '', ...rest] = pair.split(separator)
      return [name.trim(), rest.join(separator).trim()]
    })

/** Feature gates from a mapping to booleans, or to "true" and "false" as in kops. */
export const gatesIn = (holder: Field): Record<string, boolean> | undefined =>
  mappingOf(
    holder
      .entries()
      .filter(([, { value }]) => /^(true|false)$/i.test(String(value)))
      .map(([name, field]) => ({ name, value: field.text()?.toLowerCase() === 'true', field })),
  )
