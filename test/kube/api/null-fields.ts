import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

/* Sample objects from the type declarations of every kind in src/kube/api/objects.ts. */

const root = join(import.meta.dirname, '../../..')
const modules = join(root, 'node_modules')

/** The declaration file of each kind. */
export const kinds: [kind: string, file: string][] = [
  ...readFileSync(join(root, 'src/kube/api/objects.ts'), 'utf8').matchAll(
    /from '(kubernetes-models\/.*\/(\w+))'/g,
  ),
].map(([, path, kind]) => [kind, join(modules, `${path}.d.ts`)])

/**
 * An object with all fields, and one item in each list. Its lists and maps are `empty` if they are inside `depth` other
 * lists. @param empty null as Go writes it, or undefined
 */
export function sampleOf(file: string, depth: number, empty: null | undefined): unknown {
  const text = readFileSync(file, 'utf8').replaceAll(/\/\*[\s\S]*?\*\//g, '')
  const [, body] = /^export interface [^{]*\{\n([\s\S]*?)^\}/m.exec(text) ?? []
  if (body === undefined) return 'text'
  function sample(type: string, left: number): unknown {
    if (/^(Array<|\{)/.test(type) && left === 0) return empty
    if (type.startsWith('Array<')) return [sample(type.slice('Array<'.length), left - 1)]
    if (type.startsWith('{')) return { key: 'text' }
    const [, path] = new RegExp(`import \\{ ${/^\w+/.exec(type)} \\} from "(.*?)(\\.js)?"`).exec(text) ?? []
    if (path)
      return sampleOf(join(path.startsWith('.') ? dirname(file) : modules, `${path}.d.ts`), left, empty)
    return type.startsWith('number') ? 0 : type.startsWith('boolean') ? false : ''
  }
  const fields = [...body.matchAll(/^ {4}"(.+?)"\??: (.*)/gm)].map(([, name, type]) => [
    name,
    sample(type, depth),
  ])
  return Object.fromEntries(fields.filter(([, value]) => value !== undefined))
}
