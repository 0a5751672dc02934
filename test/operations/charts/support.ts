import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { stringify } from 'yaml'
import { loadDeclaration } from '../../../src/spec/load.ts'

const head = (kind: string, metadata: object) => ({ apiVersion: 'holdfast.dev/v1', kind, metadata })

/** The cluster `try` with one master, and these groups of workers. */
export function declarationText(spec: object, workers: Record<string, object> = {}, name = 'try'): string {
  const zones = 'zones' in spec ? spec.zones : ['a']
  const groups = { master: { role: 'master' }, ...workers }
  return [
    { ...head('Cluster', { name }), spec },
    ...Object.entries(groups).map(([group, own]) => ({
      ...head('InstanceGroup', { name: group, cluster: name }),
      spec: { role: 'node', zones, ...own },
    })),
  ]
    .map((document) => stringify(document, { compat: 'yaml-1.1' }))
    .join('---\n')
}

export const load = (...given: Parameters<typeof declarationText>) =>
  loadDeclaration([{ text: declarationText(...given), file: '/team/cluster.yaml' }])

export function declared(...given: Parameters<typeof declarationText>) {
  const { declaration, problems } = load(...given)
  if (!declaration) throw new Error(problems.map(({ message }) => message).join('; '))
  return declaration
}

/** @param templates by file name */
export function writeChart(folder: string, templates: Record<string, string>, version = '1.0.0'): string {
  const files = {
    'Chart.yaml': `apiVersion: v2\nname: app\nversion: ${version}\n`,
    ...Object.fromEntries(Object.entries(templates).map(([name, text]) => [`templates/${name}`, text])),
  }
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true })
    writeFileSync(join(folder, name), text)
  }
  return folder
}
