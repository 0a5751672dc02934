import { isMap, isScalar, isSeq, LineCounter, type Node, parseAllDocuments } from 'yaml'
import { kubernetesYaml } from '../../base/kubernetes-yaml.ts'
import type { Setting } from '../../core/diagnosis/settings.ts'
import { flagsOf } from '../../kube/kubeadm/static-pod.ts'
import { wordsIn } from './units.ts'

/** Lists the values in a configuration file with their lines, for each syntax that a node has. Pure. */

export type Entry = Pick<Setting, 'key' | 'syntax' | 'line' | 'lines'> & { value: string }

export type Parser = (text: string) => Entry[]

const maxEntries = 600

/** Go's parsers and systemd reject bytes that are not UTF-8, which arrive here as replacement characters. */
export function junkIn(text: string): string | undefined {
  const at = text.search(/[\0\uFFFD]/)
  return at < 0 ? undefined : `line ${text.slice(0, at).split('\n').length} has bytes that are not text`
}

/** An item of a list goes by its name, if it has one. A file that does not parse has none. */
export const yamlEntries: Parser = (text) => {
  const lineCounter = new LineCounter()
  const [document] = parseAllDocuments(text, { ...kubernetesYaml, uniqueKeys: false, lineCounter })
  const [found, texts]: [Entry[], string[]] = [[], text.split('\n')]
  const lineAt = (offset = 0): number => lineCounter.linePos(offset).line
  const linesOf = (first: Node, last: Node): [number, number] => [
    lineAt(first.range?.[0]),
    lineAt((last.range?.[1] ?? 1) - 1),
  ]
  /** @param pair the item that it is in, if that has only a name besides it, and so cannot stay without it */
  function walk(node: unknown, path: string[], isFlow: boolean, start?: Node, pair?: Node): void {
    if (isMap(node))
      for (const { key, value } of node.items)
        walk(
          value,
          [...path, String(key)],
          isFlow || !!node.flow,
          key as Node,
          pair === node ? pair : undefined,
        )
    else if (isSeq(node))
      for (const [at, item] of node.items.entries()) {
        const name = isMap(item) ? item.get('name') : undefined
        const isPair = isMap(item) && typeof name === 'string' && item.items.length === 2 && !item.flow
        const key = typeof name === 'string' ? name : String(at)
        walk(item, [...path, key], isFlow || !!node.flow, undefined, isPair ? item : undefined)
      }
    else if (isScalar(node) && node.value !== null && found.length < maxEntries) {
      const [line, last] = linesOf(start ?? node, node)
      const startsItem = start !== undefined && /^\s*- /.test(texts[line - 1] ?? '')
      found.push({
        key: path.join('.'),
        value: String(node.value),
        line,
        syntax: isFlow || last > line ? undefined : start ? 'yaml' : 'entry',
        lines: pair ? linesOf(pair, pair) : startsItem ? undefined : [line, last],
      })
    }
  }
  if (document?.errors.length === 0 && !junkIn(text)) walk(document.contents, [], false)
  return found
}

/** The first container's fields go without a prefix, and so do those of the pod's spec. Its arguments become flags. */
export const podEntries: Parser = (text) => {
  const all = yamlEntries(text).filter(({ key }) => key.startsWith('spec.') && !key.endsWith('.name'))
  const main = /^spec\.containers\.[^.]+\./.exec(
    all.find(({ key }) => key.startsWith('spec.containers.'))?.key ?? '',
  )?.[0]
  const named = all.map((entry) => ({
    ...entry,
    key:
      main && entry.key.startsWith(main)
        ? entry.key.slice(main.length)
        : entry.key.replace(/^spec\.(?!securityContext)/, ''),
  }))
  return named.flatMap((entry, at): Entry[] => {
    if (!/^(command|args)\.\d+$/.test(entry.key)) return [entry]
    if (entry.key === 'command.0' && !entry.value.startsWith('-')) return [{ ...entry, key: 'command' }]
    if (!entry.value.startsWith('-'))
      return /^--?[^=]+$/.test(named[at - 1]?.value ?? '')
        ? []
        : [{ ...entry, key: entry.value.replace(/=.*/s, '').slice(0, 60) }]
    const next = /^(command|args)\./.test(named[at + 1]?.key ?? '') ? named[at + 1]?.value : undefined
    const isSplit = !entry.value.includes('=') && next?.startsWith('-') === false
    const [flag] = flagsOf({ args: [entry.value, ...(isSplit ? [next] : [])] })
    return flag
      ? [
          {
            ...entry,
            key: `--${flag.name}`,
            value: flag.value,
            syntax: entry.syntax && !isSplit ? 'item' : undefined,
          },
        ]
      : []
  })
}

/** The cluster and the user of the current context. */
export const kubeconfigEntries: Parser = (text) => {
  const all = yamlEntries(text)
  const valueAt = (key: string): string | undefined => all.find((one) => one.key === key)?.value
  const context = `contexts.${valueAt('current-context')}.context`
  const prefixes = ['cluster', 'user'].map((part) => `${part}s.${valueAt(`${context}.${part}`)}.${part}.`)
  return all.flatMap((entry) => {
    const key = prefixes.flatMap((prefix) =>
      entry.key.startsWith(prefix) ? entry.key.slice(prefix.length) : [],
    )[0]
    return key &&
      /^(server|proxy-url|tls-server-name|certificate-authority|client-(certificate|key))(-data)?$/.test(key)
      ? { ...entry, key }
      : []
  })
}

const tomlTable = /^\s*\[+([^\]]+)\]+\s*(#.*)?$/
const tomlPair = /^\s*([\w."'-]+)\s*=\s*(.*?)\s*$/

/** Enough of TOML for containerd's file. Its own parser judges the syntax. */
export const tomlEntries: Parser = (text) => {
  const [found, texts]: [Entry[], string[]] = [[], text.split('\n')]
  let table = ''
  for (let at = 0; at < texts.length && found.length < maxEntries; at++) {
    const line = at + 1
    const [, name, given = ''] = tomlPair.exec(texts[at] ?? '') ?? []
    table = tomlTable.exec(texts[at] ?? '')?.[1]?.replace(/$/, '.') ?? table
    let value = given
    while (value.startsWith('[') && !value.includes(']') && at + 1 < texts.length)
      value += texts[++at]?.trim()
    const [, , quoted, plain] = /^(?:(["'])(.*?)\1|(.*?))\s*(?:#.*)?$/.exec(value) ?? []
    const key = `${table}${name}`.replaceAll(/["']/g, '')
    if (name)
      found.push({
        key,
        value: quoted ?? plain?.replaceAll("'", '"') ?? '',
        syntax: 'toml',
        line,
        lines: [line, at + 1],
      })
  }
  return found
}

const isActive = (line: string): boolean => !/^\s*[#;]/.test(line)

/** The flags in any line of a unit or an environment file. */
const wordEntries = (line: string, at: number): Entry[] =>
  flagsOf({
    args: wordsIn(
      line
        .replace(/\\\s*$/, '')
        .replaceAll(/^\s*\w+=|["']/g, ' ')
        .replaceAll(/(^|\s)\w+=(?=-)/g, ' '),
    ),
  })
    .filter(({ name }) => /^\w[\w-]*$/.test(name))
    .map(({ name, value }) => ({ key: `--${name}`, value, syntax: 'word', line: at + 1 }))

/** A unit, a drop-in or an environment file. A command is reduced to its program, and a variable goes by its name. */
export const unitEntries: Parser = (text) =>
  text.split('\n').flatMap((line, at, texts): Entry[] => {
    if (!isActive(line)) return []
    const [, name, given = ''] =
      (/\\\s*$/.test(texts[at - 1] ?? '') ? null : /^\s*(\w+)\s*=\s*(.*?)\s*$/.exec(line)) ?? []
    const flags = /^Exec(?!Start$)/.test(name ?? '') ? [] : wordEntries(line, at)
    const own = {
      syntax: 'unit',
      line: at + 1,
      lines: /\\\s*$/.test(line) ? undefined : [at + 1, at + 1],
    } satisfies Partial<Entry>
    if (!name || !given) return flags
    if (name.startsWith('Exec'))
      return [{ ...own, key: name, value: wordsIn(given)[0]?.replace(/^[+!:@]+/, '') ?? '' }, ...flags]
    if (flags.length > 0 && given.includes('--')) return flags
    if (name !== 'Environment') return [{ ...own, key: name, value: given.replace(/^"(.*)"$/, '$1') }]
    return wordsIn(given).map((word) => ({
      ...own,
      key: word.replace(/=.*/s, ''),
      value: word.replace(/^[^=]*=/, ''),
    }))
  })
