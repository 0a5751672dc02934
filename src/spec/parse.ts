import { dirname, resolve } from 'node:path'
import type { z } from 'zod'
import { error, type Problem } from '../base/errors.ts'
import { isObject } from '../base/shape.ts'
import { expandHome } from '../base/system/home.ts'
import { clusterWithDefaults, type DefaultsContext, groupWithDefaults } from './defaults.ts'
import type { Source } from './input.ts'
import { nearest } from './nearest.ts'
import { networkingChoice } from './networking.ts'
import { clusterSchema, instanceGroupSchema } from './schema.ts'
import { kindOf, schemaProblems, withoutInvalidFields } from './schema-problems.ts'
import { normalizeSettings } from './settings/normalize.ts'
import { API_VERSION, type ClusterSpec, type InstanceGroupSpec, type Role } from './types.ts'
import { valueAt } from './value-at.ts'
import { type Path, type Position, readYaml, type YamlDocument } from './yaml-source.ts'

export type SpecDocument = ClusterSpec | InstanceGroupSpec

export interface ParsedFile {
  /** Every readable document, with defaults. If there is an error, use them only to look for further problems. */
  documents: SpecDocument[]
  problems: Problem[]
  /** Whether `documents` is complete, so that the documents can be validated together. */
  complete: boolean
  /** The position of a path of `documents[index]` in the file. */
  locate(index: number, path: readonly (string | number)[]): Position
}

/** Translates the files of other tools. */
export interface Importer {
  /** Undefined unless the file has a format other than YAML. */
  read(source: Source): ReturnType<typeof readYaml> | undefined
  isForeign(document: YamlDocument): boolean
  /** Holdfast's own documents are passed through unchanged. */
  translate(documents: readonly YamlDocument[], context: ImportContext): Translation
}

export interface ImportContext extends Pick<DefaultsContext, 'present'> {
  /** The documents describe the whole cluster. Otherwise more groups may already be stored. */
  isWhole?: boolean | undefined
}

/** Documents in Holdfast's format, which still have to pass its schema. */
export interface Translation {
  documents: YamlDocument[]
  problems: Problem[]
}

export interface ParseOptions extends DefaultsContext, ImportContext {
  /** Without one, only Holdfast's own documents are read. */
  importer?: Importer | undefined
  /** Relative paths resolve against the working directory, because the file is temporary. */
  isTemporary?: boolean | undefined
}

/** Reads Cluster and InstanceGroup documents, and reports all problems together. Never throws. */
export function parseDocuments(sources: readonly Source[], options: ParseOptions = {}): ParsedFile {
  const { importer } = options
  const files = sources.map((source) => importer?.read(source) ?? readYaml(source))
  const broken = files.flatMap(({ problems }) => problems)
  const start = { file: sources[0]?.file ?? '', line: 1, column: 1 }
  const given = files.flatMap(({ documents }) => documents).flatMap(unwrapped)
  if (given.length === 0 && broken.length === 0) {
    const remedy =
      'Add a Cluster and its InstanceGroups; `holdfast create cluster NAME --dry-run` prints an example.'
    broken.push({ ...error('', 'the file is empty', remedy), ...start })
  }
  // After a syntax error, skip other tools' documents: translating them would report the unreadable part as missing.
  const usable = broken.length > 0 ? given.filter((one) => !importer?.isForeign(one)) : given
  const translated = importer?.translate(usable, options) ?? { documents: usable, problems: [] }
  const read = translated.documents.map((document) => parseOne(document, options))
  const kept = read.flatMap(({ spec }, index) =>
    spec ? [{ spec, source: translated.documents[index] }] : [],
  )
  const problems = [...broken, ...translated.problems, ...read.flatMap((one) => one.problems)]
  return {
    documents: kept.map((one) => one.spec),
    problems: inOrder(problems),
    complete: broken.length === 0 && kept.length > 0 && kept.length === read.length,
    locate: (index, path) => kept[index]?.source?.locate(path) ?? start,
  }
}

/** `get clusters` prints a list of clusters with their groups, and kubectl prints a `List`. */
function unwrapped(document: YamlDocument): YamlDocument[] {
  const { value, locate, spellingOf } = document
  const part = (...prefix: Path): YamlDocument => ({
    value: valueAt(value, prefix),
    locate: (path, keyOf) => locate([...prefix, ...path], keyOf),
    spellingOf: (path) => spellingOf?.([...prefix, ...path]),
  })
  if (isObject(value) && value.kind === 'List' && Array.isArray(value.items))
    return value.items.map((_, at) => part('items', at))
  const isWhole = (item: unknown): item is Record<string, unknown> =>
    isObject(item) && ('cluster' in item || 'metadata' in item)
  if (!Array.isArray(value) || value.length === 0 || !value.every(isWhole)) return [document]
  return value.flatMap(({ cluster, groups }, at) =>
    isObject(cluster) && Array.isArray(groups)
      ? [part(at, 'cluster'), ...groups.map((_, index) => part(at, 'groups', index))]
      : [part(at)],
  )
}

/** Sorted by their position. Files keep the order of their first problems. */
export function inOrder(problems: readonly Problem[]): Problem[] {
  const byPosition = (a: Problem, b: Problem): number =>
    (a.line ?? 0) - (b.line ?? 0) || (a.column ?? 0) - (b.column ?? 0)
  return [...Map.groupBy(problems, ({ file }) => file).values()].flatMap((some) => some.sort(byPosition))
}

const kinds = ['Cluster', 'InstanceGroup'] as const

function parseOne(
  document: YamlDocument,
  context: ParseOptions,
): { spec?: SpecDocument; problems: Problem[] } {
  const { value } = document
  const problem = (path: string[], message: string, remedy: string): Problem => ({
    severity: 'error',
    path: path.join('.'),
    message,
    remedy,
    ...document.locate(path),
  })
  if (!isObject(value))
    return {
      problems: [
        problem(
          [],
          `the document must be a mapping of fields, but is ${kindOf(value)}`,
          'Begin with `kind: Cluster`.',
        ),
      ],
    }
  const other = otherDocument(value)
  if (other) return { problems: [problem(['kind'], other.message, other.remedy)] }
  const kind = kinds.find((known) => known === value.kind)
  if (!kind) {
    const given = value.kind
    if (given === undefined)
      return {
        problems: [problem(['kind'], 'kind is missing', 'Add kind: Cluster or kind: InstanceGroup.')],
      }
    const meant = typeof given === 'string' ? nearest(given, kinds) : undefined
    const remedy = meant ? `Did you mean ${meant}?` : 'Use Cluster or InstanceGroup.'
    return { problems: [problem(['kind'], `kind cannot be ${kindOf(given)}`, remedy)] }
  }
  const problems: Problem[] = []
  const version = value.apiVersion
  if (version !== undefined && version !== API_VERSION) {
    problems.push(problem(['apiVersion'], `apiVersion cannot be ${kindOf(version)}`, `Use ${API_VERSION}.`))
    value.apiVersion = API_VERSION
  }
  const file = context.isTemporary ? '' : document.locate([]).file
  normalizeSettings(value.spec, file, (path) => document.spellingOf?.(['spec', ...path]))
  if (kind === 'Cluster') {
    problems.push(...normalizeNetworking(value, problem))
    normalizeRoles(value)
    keepPowerOptions(document)
    resolveFolders(value, file)
    return read(clusterSchema, (input) => clusterWithDefaults(input, context), document, problems)
  }
  return read(instanceGroupSchema, groupWithDefaults, document, problems)
}

/** A Kubernetes or third-party document that cannot be imported. Changing its kind or version would not help. */
function otherDocument({
  apiVersion,
  kind,
}: Record<string, unknown>): Record<'message' | 'remedy', string> | undefined {
  if (typeof apiVersion !== 'string' || typeof kind !== 'string' || apiVersion.startsWith('holdfast'))
    return undefined
  const message = `${kind} (${apiVersion}) cannot be imported`
  if (/^kops[./]/.test(apiVersion))
    return { message, remedy: 'Use the output of `kops get NAME -o yaml`, which is v1alpha2.' }
  if (apiVersion.startsWith('k0s.k0sproject.io/'))
    return { message, remedy: "Move this document into `spec.k0s.config` of k0sctl's Cluster." }
  if (nearest(kind, kinds)) return undefined
  if (/(\.config|^apiserver|^audit)\.k8s\.io\//.test(apiVersion))
    return {
      message,
      remedy: "Move it to its own file, and reference that in `files` and in its component's `extraArgs`.",
    }
  return {
    message: `this ${kind} is a Kubernetes object, not part of the cluster spec`,
    remedy: 'Move it to another file, and use `holdfast kubectl apply -f` once the cluster is running.',
  }
}

/** Translates kops names before validation, because the schema accepts only ours. */
function normalizeNetworking(
  value: Record<string, unknown>,
  problem: (path: string[], message: string, remedy: string) => Problem,
): Problem[] {
  const spec = value.spec
  const networking = isObject(spec) ? spec.networking : undefined
  const word = isObject(networking) ? networking.kind : undefined
  if (!isObject(networking) || typeof word !== 'string') return []
  const choice = networkingChoice(word)
  networking.kind = 'kind' in choice ? choice.kind : 'cni'
  const notice = 'kind' in choice ? choice.warning : choice.error
  if (!notice) return []
  const found = problem(['spec', 'networking', 'kind'], notice.message, notice.remedy)
  return ['kind' in choice ? { ...found, severity: 'warning' } : found]
}

const otherRoles: Record<string, Role> = { 'control-plane': 'master', worker: 'node' }

/** Hosts accept the same role aliases as groups. */
function normalizeRoles(value: unknown): void {
  const hosts = valueAt(value, ['spec', 'hosts'])
  for (const host of Array.isArray(hosts) ? hosts.filter(isObject) : [])
    if (typeof host.role === 'string' && Object.hasOwn(otherRoles, host.role))
      host.role = otherRoles[host.role]
}

/** A fence agent gets its options verbatim: outlet 1.10 is not outlet 1.1. */
function keepPowerOptions({ value, spellingOf }: YamlDocument): void {
  const hosts = valueAt(value, ['spec', 'hosts'])
  for (const index of Array.isArray(hosts) ? hosts.keys() : []) {
    const path = ['spec', 'hosts', index, 'power', 'options']
    const options = valueAt(value, path)
    if (!isObject(options)) continue
    for (const [name, option] of Object.entries(options)) {
      const written = typeof option === 'number' ? spellingOf?.([...path, name]) : undefined
      if (written !== undefined && written !== String(option)) options[name] = written
    }
  }
}

/** Chart directories are relative to the file, like references. */
function resolveFolders(value: unknown, file: string): void {
  const charts = valueAt(value, ['spec', 'charts'])
  for (const chart of Array.isArray(charts) ? charts.filter(isObject) : [])
    if (typeof chart.folder === 'string' && chart.folder !== '')
      chart.folder = resolve(dirname(file), expandHome(chart.folder))
}

function read<Input>(
  schema: z.ZodType<Input>,
  complete: (input: Input) => SpecDocument,
  document: YamlDocument,
  problems: Problem[],
): { spec?: SpecDocument; problems: Problem[] } {
  const first = schema.safeParse(document.value)
  if (first.success) return { spec: complete(first.data), problems }
  const all = [...problems, ...schemaProblems(first.error, schema, document)]
  // Check the remaining fields too, so that the user sees all problems at once.
  const second = schema.safeParse(withoutInvalidFields(document.value, first.error, schema))
  return second.success ? { spec: complete(second.data), problems: all } : { problems: all }
}
