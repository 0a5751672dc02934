import { isDeepStrictEqual as isSame } from 'node:util'
import { parseDocument } from 'yaml'
import { tryCall } from '../../base/errors.ts'
import { parseKubernetesYaml } from '../../base/kubernetes-yaml.ts'
import { isObject } from '../../base/shape.ts'
import { mergeFields } from '../../spec/settings/of-group.ts'
import { yamlText } from './manifest.ts'

/** Reads and changes a component's configuration that a ConfigMap holds as text. Pure. */

type Fields = Record<string, unknown>

/** Undefined unless the text is YAML with a kind such as `KubeProxyConfiguration`. */
export function configurationIn(text: unknown): Fields | undefined {
  const found = typeof text === 'string' ? tryCall(() => parseKubernetesYaml(text)) : undefined
  return isObject(found) && String(found['kind']).endsWith('Configuration') ? found : undefined
}

/** Changes the text so that it holds `wanted`. Comments and the order of fields are kept where possible. */
export function withConfiguration(text: string, wanted: Fields): string {
  const present = configurationIn(text)
  if (isSame(present, wanted)) return text
  const document = parseDocument(text, { version: '1.1' })
  function change(path: readonly string[], from: unknown, to: unknown): void {
    if (isSame(from, to)) return
    if (to === undefined) document.deleteIn(path)
    else if (!isObject(from) || !isObject(to)) document.setIn(path, document.createNode(to))
    else for (const name of Object.keys({ ...from, ...to })) change([...path, name], from[name], to[name])
  }
  const edited = tryCall(() => {
    change([], present, wanted)
    const written = document.toString({ indentSeq: false, lineWidth: 0 })
    return text.endsWith('\n') ? written : written.trimEnd()
  })
  // Aliases and duplicate keys can defeat an edit in place.
  return edited !== undefined && isSame(configurationIn(edited), wanted) ? edited : yamlText(wanted)
}

/** Sets the declared fields in a ConfigMap's data. @param declared by the key of each file */
export function withDeclared(data: Fields, declared: Record<string, Fields>): Fields {
  const files = Object.entries(data).map(([key, text]) => {
    const present = declared[key] && configurationIn(text)
    return [key, present ? withConfiguration(String(text), mergeFields(present, declared[key])) : text]
  })
  return Object.fromEntries(files)
}
