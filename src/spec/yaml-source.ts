import {
  Composer,
  type Document,
  isAlias,
  isMap,
  isNode,
  isScalar,
  isSeq,
  LineCounter,
  type Node,
  Parser,
  Scalar,
  visit,
  type YAMLParseError,
} from 'yaml'
import { messageOf, type Problem } from '../base/errors.ts'
import { isObject } from '../base/shape.ts'
import type { Source } from './input.ts'
import { valueAt } from './value-at.ts'
import { aliasResolver, tokensOf, type YamlProblem } from './yaml-limits.ts'

export interface Position {
  file: string
  /** 1-based. */
  line: number
  /** 1-based. */
  column: number
}

export type Path = readonly (string | number)[]

/** One YAML document as plain data, with the position of each part in the user's file. */
export interface YamlDocument {
  value: unknown
  /**
   * The position of `path`, or of the closest parent that exists. For a scalar it is the value's position, otherwise
   * the key's. `keyOf` always returns the key's.
   */
  locate(path: Path, keyOf?: 'key'): Position
  /** Missing if the document was not read from YAML. */
  spellingOf?: SpellingOf | undefined
}

/** The source text of the number or boolean at `path`. Parsing loses it: YAML reads 1.10 as 1.1, and 010 as 10. */
export type SpellingOf = (path: Path) => string | undefined

/** `spec.zones[0]`. Keys with a dot or a slash are quoted. */
export const pathText = (path: Path): string =>
  path
    .map((part, index) => {
      if (typeof part === 'number') return `[${part}]`
      if (!/^[\w-]+$/.test(part)) return `["${part}"]`
      return index === 0 ? part : `.${part}`
    })
    .join('')

const syntaxMessages: Record<string, { message: string; remedy: string }> = {
  TAB_AS_INDENT: {
    message: 'a tab is used for indentation',
    remedy: 'YAML allows only spaces.',
  },
  BAD_ALIAS: { message: 'this alias cannot be used', remedy: 'Inline the value.' },
}

interface FieldError {
  offset: number
  path?: string
  message: string
  remedy: string
}

/** Splits a file into its documents. Empty ones are skipped; invalid ones yield only problems. */
export function readYaml({ text, file, isStored }: Source): {
  documents: YamlDocument[]
  problems: Problem[]
} {
  const lines = new LineCounter()
  const at = (offset: number): Position => {
    const { line, col } = lines.linePos(offset)
    return { file, line: Math.max(1, line), column: Math.max(1, col) }
  }
  const { tokens, excess } = isStored
    ? { tokens: [...new Parser(lines.addNewLine).parse(text)], excess: undefined }
    : tokensOf(text, lines)
  const errors: FieldError[] = excess ? [excess] : []
  const documents: YamlDocument[] = []
  const resolveAliases = aliasResolver(isStored ? undefined : text)
  // The library's own search for duplicates takes quadratic time.
  for (const document of new Composer({ merge: true, uniqueKeys: false }).compose(tokens)) {
    // One syntax error often causes several messages; the first one is enough.
    const [syntax] = document.errors
    if (syntax) errors.push(syntaxError(syntax))
    if (syntax || (isScalar(document.contents) && document.contents.value === null)) continue
    const joined = joinError(document)
    if (joined) {
      errors.push(joined)
      continue
    }
    const { unusable, repeated } = checkKeys(document)
    errors.push(...repeated, ...unusable)
    if (unusable.length > 0) continue
    if (!isStored) errors.push(...ambiguousValues(document))
    try {
      const tooMuch = resolveAliases(document)
      if (tooMuch) {
        errors.push(tooMuch)
        break
      }
      const value: unknown = document.toJS({ maxAliasCount: -1 })
      documents.push({
        value,
        locate: (path, keyOf) => at(offsetOf(document, path, keyOf === 'key')),
        spellingOf: spellingsIn(document),
      })
    } catch (error) {
      const message = `an alias cannot be resolved: ${messageOf(error)}`
      errors.push({ offset: brokenAlias(document), message, remedy: 'Inline the value.' })
    }
  }
  const pasted =
    errors.length > 0 || !documents.every(({ value }) => isObject(value)) ? pasteError(text) : undefined
  const problems = (pasted ? [pasted] : errors).map(
    ({ offset, path = '', ...rest }): Problem => ({ severity: 'error', path, ...rest, ...at(offset) }),
  )
  return { documents: pasted ? [] : documents, problems }
}

/** The first call changes the document's numbers and booleans to strings, and resolves aliases and merges again. */
function spellingsIn(document: Document.Parsed): SpellingOf {
  let written: unknown
  return (path) => {
    if (written === undefined) {
      visit(document, {
        Scalar(place, scalar) {
          if (place !== 'key' && ['number', 'boolean'].includes(typeof scalar.value))
            scalar.value = scalar.source
        },
      })
      written = document.toJS({ maxAliasCount: -1 })
    }
    const found = valueAt(written, path)
    return typeof found === 'string' ? found : undefined
  }
}

function syntaxError({ code, message, pos: [offset] }: YAMLParseError): FieldError {
  const general = { message: `invalid YAML: ${message}`, remedy: 'Check the indentation, colons and quotes.' }
  return { offset, ...(syntaxMessages[code] ?? general) }
}

/** Text pasted from a web page or a chat causes misleading syntax errors. */
function pasteError(text: string): FieldError | undefined {
  const fence = text.search(/^```/m)
  if (fence >= 0)
    return { offset: fence, message: 'this is a Markdown code fence', remedy: 'Remove the lines with ```.' }
  const space = text.search(/(?<=^ *|:)\u00a0/m)
  if (space >= 0)
    return {
      offset: space,
      message: 'this is a non-breaking space',
      remedy: 'Use regular spaces throughout.',
    }
  return undefined
}

/** Concatenated documents look like duplicate keys, but removing the duplicates would delete a document. */
function joinError({ contents }: Document.Parsed): FieldError | undefined {
  const keys = (isMap(contents) ? contents.items : []).flatMap(({ key }) => (isScalar(key) ? [key] : []))
  const repeats = [...Map.groupBy(keys, keyText).values()].flatMap((same) => same.slice(1, 2))
  if (repeats.length < 2 || !repeats.some((key) => keyText(key) === 'kind')) return undefined
  return {
    offset: Math.min(...repeats.map(({ range }) => range?.[0] ?? 0)),
    message: 'another document begins here, but the `---` separator is missing',
    remedy: 'Put a `---` line between documents.',
  }
}

/** Keys that JavaScript objects cannot represent are reported instead of silently dropped. */
function checkKeys(document: Document.Parsed): Record<'unusable' | 'repeated', FieldError[]> {
  const [unusable, repeated]: [FieldError[], FieldError[]] = [[], []]
  const remedy = 'Use a plain string as the key.'
  visit(document, {
    Map(_key, map) {
      const names = new Set<string>()
      for (const pair of map.items) {
        const offset = isNode(pair.key) ? (pair.key.range?.[0] ?? 0) : 0
        if (!isScalar(pair.key)) {
          unusable.push({ offset, message: 'a list or mapping cannot be used as a key', remedy })
          continue
        }
        const path = keyText(pair.key)
        // With a scalar value, `<<` is an ordinary key and not a merge key.
        if (path === '<<' && isScalar(pair.value))
          pair.key = Object.assign(new Scalar(path), { type: Scalar.QUOTE_DOUBLE, range: pair.key.range })
        if (path === '__proto__')
          unusable.push({ offset, path, message: `${path} cannot be used as a key`, remedy })
        if (names.has(path))
          repeated.push({ offset, path, message: `duplicate key ${path}`, remedy: 'Keep one of them.' })
        names.add(path)
      }
    },
  })
  return { unusable, repeated }
}

const keyText = ({ value }: Scalar): string =>
  typeof value === 'symbol' ? (value.description ?? '') : String(value)

/** The position of the first alias without an anchor. */
function brokenAlias(document: Document.Parsed): number {
  let offset = document.range[0]
  visit(document, {
    Alias(_key, alias) {
      if (alias.resolve(document)) return undefined
      offset = alias.range?.[0] ?? offset
      return visit.BREAK
    },
  })
  return offset
}

function offsetOf(document: Document.Parsed, path: Path, wantKey: boolean): number {
  let node: Node | null | undefined = document.contents
  let offset = node?.range?.[0] ?? document.range[0]
  for (const [index, part] of path.entries()) {
    if (isAlias(node)) node = node.resolve(document)
    let next: Node | null | undefined
    if (isMap(node)) {
      const pair = node.items.find(
        (item) => (isScalar(item.key) ? String(item.key.value) : undefined) === String(part),
      )
      if (!pair) return offset
      offset = (pair.key as Node).range?.[0] ?? offset
      next = pair.value as Node | null
    } else if (isSeq(node) && typeof part === 'number') {
      next = node.items[part] as Node | undefined
      offset = next?.range?.[0] ?? offset
    }
    if (!next) return offset
    const isValue = isScalar(next) && next.value !== null
    if (index === path.length - 1 && isValue && !wantKey) return next.range?.[0] ?? offset
    node = next
  }
  return offset
}

const yaml11Boolean = /^(y|Y|yes|Yes|YES|n|N|no|No|NO|on|On|ON|off|Off|OFF)$/
const leadingZero = /^[-+]?0\d+$/

/**
 * Chart values are often pasted from a values.yaml. Helm reads that as YAML 1.1, where `no` is false and 0400 is
 * octal. A cluster spec is YAML 1.2, where they are a string and 400.
 */
function ambiguousValues(document: Document.Parsed): YamlProblem[] {
  const charts = document.getIn(['spec', 'charts'])
  const found: YamlProblem[] = []
  for (const chart of isSeq(charts) ? charts.items : []) {
    const values = isMap(chart) ? chart.get('values') : undefined
    if (!isNode(values)) continue
    visit(values, {
      Scalar(place, { type, tag, source = '', range }) {
        const remedy = place !== 'key' && type === Scalar.PLAIN && !tag && remedyFor(source)
        const message = `${source} means something different here than in a Helm values file`
        if (remedy) found.push({ offset: range?.[0] ?? 0, message, remedy })
      },
    })
  }
  return found
}

function remedyFor(source: string): string | undefined {
  if (yaml11Boolean.test(source)) return `Use true or false, or "${source}" for a string.`
  if (!leadingZero.test(source)) return undefined
  return `Use ${source.replace('0', '0o')} for an octal number, or "${source}" for a string.`
}
