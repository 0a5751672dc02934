import {
  CST,
  type Document,
  isAlias,
  isCollection,
  isNode,
  isPair,
  isScalar,
  Lexer,
  type LineCounter,
  type Node,
  Parser,
} from 'yaml'
import { inputLimits } from './input.ts'

/** Rejects YAML that exceeds the limits, before anything recursive or slow sees it. */

/** A problem at an offset in the text. */
export interface YamlProblem {
  offset: number
  message: string
  remedy: string
}

const excessAt = (offset: number, message: string): YamlProblem => ({
  offset,
  message,
  remedy: 'Check that this is the right file.',
})

const tooDeep = `fields are nested more than ${inputLimits.levels} levels deep`
const tooLong = `a list or mapping has more than ${inputLimits.entries} entries`

/** The lexer adds these; they are not in the text. */
const marks: readonly string[] = [CST.DOCUMENT, CST.FLOW_END, CST.SCALAR]

/** Tracks open lists and mappings by their brackets and indentation. Returns the limit that is exceeded, if any. */
function nestingWatch(): (type: CST.TokenType | null, column: number) => string | undefined {
  const open: { column: number; entries: number }[] = []
  let keyColumn: number | undefined
  const enter = (column: number): void => {
    while ((open.at(-1)?.column ?? -1) > column) open.pop()
    const top = open.at(-1)
    if (top?.column === column) top.entries++
    else open.push({ column, entries: 1 })
  }
  return (type, column) => {
    const top = open.at(-1)
    const isInBrackets = top?.column === Infinity
    if (type === 'doc-start' || type === 'doc-end') open.length = 0
    else if (type === 'newline') keyColumn = undefined
    // A list may be indented as far as its key.
    else if (type === 'seq-item-ind' && !isInBrackets) enter(column + 0.5)
    else if (type === 'map-value-ind' && !isInBrackets) enter(keyColumn ?? column)
    else if (type === 'comma' && isInBrackets) top.entries++
    else if ((type === 'flow-seq-end' || type === 'flow-map-end') && isInBrackets) open.pop()
    else if (type !== 'space') keyColumn ??= column
    if (type === 'flow-seq-start' || type === 'flow-map-start') open.push({ column: Infinity, entries: 0 })
    if (open.length > inputLimits.levels) return tooDeep
    return (open.at(-1)?.entries ?? 0) > inputLimits.entries ? tooLong : undefined
  }
}

/** Counting is much cheaper than parsing, so it comes first. */
function lexemesOf(text: string): string[] | YamlProblem {
  const [lexemes, watch] = [[] as string[], nestingWatch()]
  let [offset, lineStart, tokens, groups, documents] = [0, 0, 0, 0, 0]
  for (const lexeme of new Lexer().lex(text)) {
    const isText = lexemes.at(-1) === CST.SCALAR
    lexemes.push(lexeme)
    if (!isText && marks.includes(lexeme)) continue
    const type = isText ? 'scalar' : CST.tokenType(lexeme)
    const excess = watch(lexeme.endsWith('\n') ? 'newline' : type, offset - lineStart)
    if (excess) return excessAt(offset, excess)
    if (/^["']?InstanceGroup["']?$/.test(lexeme) && ++groups > inputLimits.groups)
      return excessAt(offset, `there are more than ${inputLimits.groups} groups`)
    if ((type === 'doc-start' || type === 'doc-end') && ++documents > 2 * inputLimits.files)
      return excessAt(offset, `there are more than ${inputLimits.groups} groups or other documents`)
    if (++tokens > inputLimits.tokens)
      return excessAt(offset, `the file has more than ${inputLimits.tokens} YAML tokens`)
    if (lexeme.includes('\n')) lineStart = offset + lexeme.lastIndexOf('\n') + 1
    offset += lexeme.length
  }
  return lexemes
}

export function tokensOf(text: string, lines: LineCounter): { tokens: CST.Token[]; excess?: YamlProblem } {
  const lexemes = lexemesOf(text)
  lines.addNewLine(0)
  if (!Array.isArray(lexemes)) {
    for (const { index } of text.slice(0, lexemes.offset).matchAll(/\n/g)) lines.addNewLine(index + 1)
    return { tokens: [], excess: lexemes }
  }
  const parser = new Parser(lines.addNewLine)
  const tokens: CST.Token[] = []
  for (const lexeme of lexemes) {
    for (const token of parser.next(lexeme)) tokens.push(token)
    // Invalid YAML and keys with `?` nest in ways that were not counted. The stack also has the document and a value.
    if (parser.stack.length > inputLimits.levels + 2)
      return { tokens: [], excess: excessAt(parser.offset, tooDeep) }
  }
  return { tokens: [...tokens, ...parser.end()] }
}

/** The size of a value with its aliases expanded. */
interface Extent {
  characters: number
  levels: number
}

/** A short value still costs time and memory. */
const minCharacters = 8

/**
 * Binds the aliases of a file's documents to their anchors, and limits what they add. The library's own limit counts
 * uses and not their size, and it searches the whole document for each alias.
 * @param text undefined if no limits apply
 * @throws Error for an alias within its own anchor
 */
export function aliasResolver(
  text: string | undefined,
): (document: Document.Parsed) => YamlProblem | undefined {
  let spare = text === undefined ? Infinity : Math.min(inputLimits.bytes, Math.max(2 ** 14, 20 * text.length))
  return (document) => {
    const anchors = new Map<string, { node: Node; extent?: Extent }>()
    let excess: YamlProblem | undefined
    const together = (parts: readonly unknown[], level: number): Extent => {
      const sum = { characters: 0, levels: 0 }
      for (const part of parts) {
        const { characters, levels } = measure(part, level)
        sum.characters += characters
        sum.levels = Math.max(sum.levels, levels)
      }
      return sum
    }
    function measure(node: unknown, level: number): Extent {
      if (isPair(node)) return together([node.key, node.value], level)
      if (!isNode(node) || excess) return { characters: 0, levels: 0 }
      if (isAlias(node)) {
        const target = anchors.get(node.source)
        if (target && !target.extent) throw new Error(`*${node.source} contains itself`)
        Object.assign(node, { resolve: () => target?.node })
        const extent = target?.extent ?? { characters: 0, levels: 0 }
        const offset = node.range?.[0] ?? 0
        spare -= extent.characters
        if (spare < 0)
          excess = { offset, message: 'aliases expand to too much data', remedy: 'Use fewer of them.' }
        else if (text !== undefined && level + extent.levels > inputLimits.levels)
          excess = excessAt(offset, tooDeep)
        return extent
      }
      const anchor: { node: Node; extent?: Extent } = { node }
      if (node.anchor) anchors.set(node.anchor, anchor)
      const inner = isCollection(node) ? together(node.items, level + 1) : undefined
      const length = isScalar(node) ? (node.source?.length ?? 0) : 0
      anchor.extent = {
        characters: Math.max(minCharacters, length) + (inner?.characters ?? 0),
        levels: inner ? inner.levels + 1 : 0,
      }
      return anchor.extent
    }
    measure(document.contents, 0)
    return excess
  }
}
