import { isDeepStrictEqual as isSame } from 'node:util'
import { isObject } from '../../base/shape.ts'
import { configurationIn, withConfiguration } from './embedded.ts'

/**
 * A three-way merge of the previous manifest, the desired manifest and the live object. Pure.
 *
 * Server-side apply cannot do this: it restores fields that a user removed, and a string or an argument list has only
 * one owner. Its record of who set a field is still useful, because an object can differ from the previous manifest
 * without an edit: the apiserver adds defaults, webhooks rewrite images, and earlier releases kept no manifest.
 */

type Fields = Record<string, unknown>

/** Parts of `managedFields` for one field: `fieldsV1` of Holdfast's own requests, and of all others. */
export interface Setters {
  own: readonly Fields[]
  others: readonly Fields[]
}

interface Versions<T = unknown> {
  before: T
  wanted: T
  found: T
}

/**
 * Returns `found` with Holdfast's changes, wherever no user has changed the same field.
 * @param before undefined if it is unknown. Then only fields that Holdfast set last are changed, and no field is added.
 */
export function merge({ before, wanted, found }: Versions, setters: Setters): unknown {
  return mergeValue({ before: before ?? wanted, wanted, found }, setters, before !== undefined)
}

function mergeValue(versions: Versions, setters: Setters, knowsBefore: boolean): unknown {
  const { before, wanted, found } = versions
  if (knowsBefore && isSame(before, wanted)) return found
  if (isObject(wanted) && isObject(found))
    return mergeFields({ before: isObject(before) ? before : {}, wanted, found }, setters, knowsBefore)
  if (isNamedList(wanted) && isNamedList(found))
    return mergeNamed({ before: isNamedList(before) ? before : [], wanted, found }, setters, knowsBefore)
  if (isSame(found, before)) return wanted
  if (found === undefined) return undefined
  if (setters.own.length > 0 && setters.others.length === 0) return wanted
  if (Array.isArray(before) && Array.isArray(wanted) && Array.isArray(found))
    return mergeItems({ before, wanted, found })
  if (typeof before === 'string' && typeof wanted === 'string' && typeof found === 'string')
    return mergeText({ before, wanted, found })
  return found
}

function mergeFields(
  { before, wanted, found }: Versions<Fields>,
  setters: Setters,
  knowsBefore: boolean,
): Fields {
  const merged = { ...found }
  for (const name of Object.keys({ ...before, ...wanted })) {
    // Annotations are independent, so Holdfast's last one goes even if a user has added others.
    const isShared = name === 'annotations' && isObject(found[name]) && !isSame(found[name], before[name])
    const versions = {
      before: before[name],
      wanted: wanted[name] ?? (isShared ? {} : undefined),
      found: found[name],
    }
    const own = below(setters, (key) => key === `f:${name}`)
    const value = mergeValue(versions, own, knowsBefore)
    if (value === undefined) delete merged[name]
    else merged[name] = value
  }
  return merged
}

type Named = Fields & { name: string }

/** Matches lists such as containers, ports and environment variables. */
const isNamedList = (value: unknown): value is Named[] =>
  Array.isArray(value) &&
  value.every((item) => isObject(item) && typeof item['name'] === 'string') &&
  new Set(value.map(({ name }) => name)).size === value.length

function mergeNamed(lists: Versions<Named[]>, setters: Setters, knowsBefore: boolean): unknown[] {
  const names = new Set([...lists.found, ...lists.wanted].map(({ name }) => name))
  return [...names].flatMap((name) => {
    const [before, wanted, found] = [lists.before, lists.wanted, lists.found].map((list) =>
      list.find((item) => item.name === name),
    )
    if (!before && !wanted) return [found]
    const own = below(setters, (key) => found !== undefined && isKeyOf(key, found))
    return mergeValue({ before, wanted, found }, own, knowsBefore) ?? []
  })
}

/** `managedFields` identifies a list item by its key fields: `k:{"port":53,"protocol":"UDP"}`. */
const isKeyOf = (key: string, item: Fields): boolean =>
  key.startsWith('k:') &&
  Object.entries(JSON.parse(key.slice(2)) as Fields).every(([name, value]) => item[name] === value)

function below({ own, others }: Setters, fits: (key: string) => boolean): Setters {
  const inside = (fields: Fields): Fields[] =>
    Object.entries(fields).flatMap(([key, value]) => (fits(key) && isObject(value) ? [value] : []))
  return { own: own.flatMap(inside), others: others.flatMap(inside) }
}

/** Merges a list that both sides changed, such as arguments. On a conflicting item, the user's list wins. */
function mergeItems({ before, wanted, found }: Versions<readonly unknown[]>): readonly unknown[] {
  const lackedBy = (list: readonly unknown[]) => (item: unknown) => !list.some((one) => isSame(one, item))
  const dropped = before.filter(lackedBy(wanted))
  if (dropped.some(lackedBy(found))) return found
  return [...found.filter(lackedBy(dropped)), ...wanted.filter(lackedBy([...before, ...found]))]
}

/** A component's configuration is merged by field, and any other text by line. */
function mergeText(texts: Versions<string>): string {
  const [before, wanted, found] = [texts.before, texts.wanted, texts.found].map(configurationIn)
  if (!before || !wanted || !found) return mergeLines(texts)
  return withConfiguration(texts.found, mergeEmbedded({ before, wanted, found }) as Fields)
}

/** If Holdfast adds or removes a mapping, the user's fields in it stay. `managedFields` does not reach into a text. */
function mergeEmbedded(versions: Versions): unknown {
  const { before = {}, wanted = {}, found } = versions
  if (!isObject(before) || !isObject(wanted) || !isObject(found) || isSame(found, before))
    return mergeValue(versions, { own: [], others: [] }, true)
  const merged = Object.keys({ ...found, ...wanted }).map((name) => [
    name,
    mergeEmbedded({ before: before[name], wanted: wanted[name], found: found[name] }),
  ])
  return Object.fromEntries(merged.filter(([, value]) => value !== undefined))
}

/**
 * Merges text that both sides changed. Lines with a new value, such as a version or address, are replaced if the user's
 * text has them exactly once. Nothing is added, because only the user knows where it would belong.
 */
function mergeLines(texts: Versions<string>): string {
  const [before = [], wanted = [], found = []] = [texts.before, texts.wanted, texts.found].map((text) =>
    text.split('\n'),
  )
  if (before.length !== wanted.length) return texts.found
  const isOnceIn = (lines: string[], line: string): boolean =>
    lines.includes(line) && lines.indexOf(line) === lines.lastIndexOf(line)
  return found
    .map((line) => (isOnceIn(before, line) && isOnceIn(found, line) ? wanted[before.indexOf(line)] : line))
    .join('\n')
}
