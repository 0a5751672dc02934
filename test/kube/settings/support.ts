import { stringify } from 'yaml'
import { loadDeclaration } from '../../../src/spec/load.ts'

const document = (kind: string, metadata: object, spec: object) =>
  stringify({ apiVersion: 'holdfast.dev/v1', kind, metadata, spec })

/** A local cluster `try` with one master and the group `nodes`. */
export const fileWith = (spec: object, ofNodes: object = {}): string =>
  [
    document('Cluster', { name: 'try' }, spec),
    document('InstanceGroup', { name: 'master-a', cluster: 'try' }, { role: 'master', zones: ['a'] }),
    document('InstanceGroup', { name: 'nodes', cluster: 'try' }, { role: 'node', zones: ['a'], ...ofNodes }),
  ].join('---\n')

export const load = (spec: object, ofNodes?: object, file = '/team/cluster.yaml') =>
  loadDeclaration([{ text: fileWith(spec, ofNodes), file }])

export function declared(spec: object, ofNodes?: object, file?: string) {
  const { declaration, problems } = load(spec, ofNodes, file)
  if (!declaration) throw new Error(JSON.stringify(problems))
  return declaration
}
