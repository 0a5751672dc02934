import type { Importer, Translation } from '../../spec/parse.ts'
import { valueAt } from '../../spec/value-at.ts'
import type { YamlDocument } from '../../spec/yaml-source.ts'
import { readIniInventory } from './ansible-ini.ts'
import type { TranslateOptions } from './fields.ts'
import { fromK0sctl } from './k0sctl.ts'
import { fromKind } from './kind.ts'
import { fromKops } from './kops.ts'
import { fromKubeadm } from './kubeadm.ts'
import { fromKubespray, isInventory } from './kubespray.ts'

interface Format {
  has(value: unknown): boolean
  translate(documents: readonly YamlDocument[], options: TranslateOptions): Translation
}

const inGroup =
  (pattern: RegExp): Format['has'] =>
  (value) => {
    const version = valueAt(value, ['apiVersion'])
    return typeof version === 'string' && pattern.test(version)
  }

const oneByOne =
  (from: (document: YamlDocument, options: TranslateOptions) => Translation): Format['translate'] =>
  (documents, options) =>
    joined(documents.map((document) => from(document, options)))

const formats: readonly Format[] = [
  { has: inGroup(/^kops(\.k8s\.io)?\/v1alpha2$/), translate: fromKops },
  { has: inGroup(/^kind\.x-k8s\.io\//), translate: oneByOne(fromKind) },
  { has: inGroup(/^k0sctl\.k0sproject\.io\//), translate: oneByOne(fromK0sctl) },
  { has: inGroup(/^(kubeadm|kubelet\.config|kubeproxy\.config)\.k8s\.io\//), translate: fromKubeadm },
  { has: isInventory, translate: oneByOne(fromKubespray) },
]

const formatOf = ({ value }: YamlDocument): Format | undefined => formats.find(({ has }) => has(value))

/** Reads the files of kops, kind, k0sctl, kubeadm and Kubespray. Pure. */
export const importer = (options: Pick<TranslateOptions, 'ignore' | 'name'> = {}): Importer => ({
  read: readIniInventory,
  isForeign: (document) => formatOf(document) !== undefined,
  translate: (documents, context) => translate(documents, { ...context, ...options }),
})

const translate = (documents: readonly YamlDocument[], options: TranslateOptions): Translation =>
  joined(
    [...Map.groupBy(documents, formatOf)].map(([format, some]) =>
      format ? format.translate(some, options) : { documents: some, problems: [] },
    ),
  )

const joined = (parts: readonly Translation[]): Translation => ({
  documents: parts.flatMap(({ documents }) => documents),
  problems: parts.flatMap(({ problems }) => problems),
})
