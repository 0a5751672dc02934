import { deflateRawSync, inflateRawSync } from 'node:zlib'
import { z } from 'zod'
import { InvalidInputError } from '../../../base/errors.ts'
import { rookGroup } from '../../../kube/api/ceph.ts'
import { dropNulls } from '../../../kube/api/go-json.ts'
import type { Pod } from '../../../kube/api/objects.ts'
import { isDaemonSetPod } from '../../../kube/kubeadm/pod-clients.ts'
import { routeKinds } from '../../../kube/scheduling/routes.ts'
import { inspectorRole } from '../role.ts'
import { chooseCopy, type Document } from './copies.ts'
import type { DocumentHandler } from './documents.ts'
import type { Reading } from './ledger.ts'

/** The objects of a dump that an inspection may ask for. */
export interface Dump {
  /** By plural name. */
  resources: Map<string, Resource>
  /** Why a file could not be read in full, by its name. */
  damage: Map<string, string>
  /** The newest timestamp, which stands for the time of the dump. */
  atMs: number
  bytes: number
  /** The nodes that run its pods, and whether one of those is a system pod that not every node has, such as DNS. */
  podNodes: Map<string, boolean>
  documents: Document[]
  /** Documents that have the same object. */
  overlaps: [Document, Document][]
}

interface Resource {
  /** Compressed, by `NAMESPACE/NAME`. */
  objects: Map<string, Uint8Array>
  /** Where each was found. */
  origins: Map<string, Document>
  /** The namespaces that were dumped, and whether as a list. Cluster-scoped objects are in ''. */
  namespaces: Map<string, boolean>
}

/** Stands for a list that was made with `--all-namespaces`. */
export const allNamespaces = '*'
const clusterScoped = /^(nodes|namespaces|apiservices|persistentvolumes|csi\w+|\w+webhookconfigurations)$/
const maxBytes = 100e6
const bytesPerEntry = 300

const { rules } = inspectorRole({ exec: false }) as {
  rules: { apiGroups?: string[]; resources?: string[] }[]
}
/** The API group of each resource that is kept. */
const groups = new Map([
  ['namespaces', ''],
  ...rules.flatMap(({ apiGroups = [], resources = [] }) =>
    resources.map((one) => [one, apiGroups[0]] as const),
  ),
])

/** kubectl fails for a resource that the cluster does not serve. */
const builtIn = [...groups.keys()].filter(
  (one) => groups.get(one) !== rookGroup && !routeKinds.some(({ resource }) => resource === one),
)

export const dumpCommand = `kubectl get ${builtIn.join()} -A -o json --show-managed-fields > dump.json`

export const emptyDump = (): Dump => ({
  resources: new Map(),
  damage: new Map(),
  atMs: 0,
  bytes: 0,
  podNodes: new Map(),
  documents: [],
  overlaps: [],
})

export const unpack = <T>(packed: Uint8Array): T =>
  JSON.parse(inflateRawSync(packed, { chunkSize: 4000 }).toString())

const pluralOf = (kind: string): string =>
  kind
    .toLowerCase()
    .replace(/ss$/, 'sse')
    .replace(/([^aeiou])y$/, '$1ie')
    .replace(/s?$/, 's')

/** Undefined if it is not needed. Custom resources reuse kinds such as Node and Service. */
function resourceOf(kind: string, apiVersion: unknown): string | undefined {
  const resource = pluralOf(kind)
  const group = typeof apiVersion === 'string' && apiVersion ? apiVersion.replace(/\/?[^/]*$/, '') : undefined
  return groups.has(resource) && (group === undefined || group === groups.get(resource))
    ? resource
    : undefined
}

const fieldsOf = (value: unknown): Record<string, unknown> => Object(value)

/** The items of a typed list have no kind, and some tools save them without the list. */
function kindOf({ kind, spec, status, involvedObject }: Record<string, unknown>): string | undefined {
  if (kind) return String(kind)
  if (involvedObject) return 'Event'
  if (fieldsOf(status)['nodeInfo']) return 'Node'
  return fieldsOf(spec)['containers'] ? 'Pod' : undefined
}

/** Bundles also contain the files that were applied, and a workload without pods would seem to be down. */
const isManifest = ({ apiVersion, metadata, status }: Record<string, unknown>): boolean =>
  apiVersion === 'apps/v1' &&
  Object.keys(fieldsOf(status)).length === 0 &&
  !fieldsOf(metadata)['uid'] &&
  !fieldsOf(metadata)['creationTimestamp']

const strings = z.record(z.string(), z.string()).optional()
const anyObject = z.object({
  metadata: z.object({
    name: z.string(),
    namespace: z.string().default(''),
    labels: strings,
  }),
})
/** Without its status, an object is a manifest or was cut short, and would seem to be down. */
const shapes: Record<string, z.ZodType<z.infer<typeof anyObject>>> = {
  nodes: anyObject.extend({
    status: z.object({ nodeInfo: z.object({ kubeletVersion: z.string() }).optional() }),
  }),
  pods: anyObject.extend({ spec: z.object({ containers: z.array(z.object({})) }), status: z.object({}) }),
}

const timestamps =
  /"(?:creationTimestamp|lastHeartbeatTime|lastTransitionTime|renewTime|startedAt)":"([^"]+)"/g

interface Entry {
  /** Undefined until the kind of its list is known. */
  resource: string | undefined
  namespace: string
  name: string
  packed: Uint8Array
}

/** Undefined if the object is malformed. */
function entryOf(
  dump: Dump,
  object: Record<string, unknown>,
  resource: string | undefined,
): Entry | undefined {
  const metadata = (shapes[resource ?? ''] ?? anyObject).safeParse(object).data?.metadata
  if (!metadata) return undefined
  if (!object['data']) fieldsOf(object['metadata'])['managedFields'] = undefined
  if (resource === 'pods' && fieldsOf(object['status'])['phase'] === 'Running') {
    const node = structuredClone(String(fieldsOf(object['spec'])['nodeName'] ?? ''))
    const isSystem = /^(kube-system$|openshift-)/.test(metadata.namespace) && !isDaemonSetPod(object as Pod)
    dump.podNodes.set(node, isSystem || !!dump.podNodes.get(node))
  }
  const text = JSON.stringify(object)
  for (const [, time = ''] of text.matchAll(timestamps))
    dump.atMs = Math.max(dump.atMs, Date.parse(time) || 0)
  const packed = new Uint8Array(deflateRawSync(text, { level: 1, chunkSize: 2048 }))
  dump.bytes += packed.length + bytesPerEntry
  if (dump.bytes > maxBytes)
    throw new InvalidInputError(
      `The dump is too large: its objects exceed ${maxBytes / 1e6} MB even when compressed`,
      [],
      'Dump the ConfigMaps of kube-system and kube-public only, or inspect the cluster with a kubeconfig.',
    )
  // Strings from the YAML parser are slices, which would keep the whole file in memory.
  const { namespace, name } = structuredClone(metadata)
  return { resource, namespace, name, packed }
}

function resourceIn({ resources }: Dump, name: string): Resource {
  const resource = resources.get(name) ?? { objects: new Map(), origins: new Map(), namespaces: new Map() }
  resources.set(name, resource)
  return resource
}

function store(dump: Dump, entries: readonly Entry[], document: Document): void {
  const spansNamespaces = new Set(entries.map(({ namespace }) => namespace).filter(Boolean)).size > 1
  for (const { resource, namespace, name, packed } of entries) {
    if (!resource) continue
    const { objects, origins, namespaces } = resourceIn(dump, resource)
    const key = `${namespace}/${name}`
    const [kept, origin] = [objects.get(key), origins.get(key)]
    const choice =
      kept && origin
        ? chooseCopy(
            `${resource}/${key}`,
            { document: origin, object: unpack(kept) },
            { document, object: unpack(packed) },
          )
        : 'found'
    if (origin && choice === 'both') dump.overlaps.push([origin, document])
    if (choice === 'found') {
      objects.set(key, packed)
      origins.set(key, document)
    }
    document.keys.push(`${resource}/${key}`)
    namespaces.set(namespace, document.isList || !!namespaces.get(namespace))
    if (spansNamespaces) namespaces.set(allNamespaces, true)
  }
  if (document.keys.length > 0) dump.documents.push(document)
}

/**
 * Adds a file's documents to the dump, and notes in `reading` what it met. Part of a list would understate
 * redundancy, so it is discarded.
 */
export function fileHandler(dump: Dump, reading: Reading): DocumentHandler {
  const file = reading.name
  const onDamage = (reason: string): void => {
    reading.damage ??= reason
  }
  let index = 0
  let entries: Entry[] = []
  const incomplete = new Set<string | undefined>()
  /** An empty list does not name its namespace, but the objects before it or the file's path do. */
  let current = file
    .replace(/(\.\w+)?(\.(gz|xz|zst))?$/, '')
    .split('/')
    .slice(-3)
  const stem = current.at(-1) ?? ''

  function item(value: unknown): void {
    const object = dropNulls(fieldsOf(value))
    // `jq --slurp` makes a list of lists.
    if (Array.isArray(value) || Array.isArray(object['items'])) return void end(value)
    // Sonobuoy writes no file for an empty list, but records each query.
    const queried =
      typeof object['queryobj'] === 'string' && !object['error'] && resourceOf(object['queryobj'], undefined)
    if (queried) resourceIn(dump, queried).namespaces.set(String(object['namespace'] ?? ''), true)
    const kind = kindOf(object)
    reading.hasObjects ||= !!kind || !!object['metadata']
    if (kind === 'Status') onDamage('it has an error message from the API')
    if (/^(Table|PartialObjectMetadata)$/.test(kind ?? '')) onDamage('it has only summaries of objects')
    if (isManifest(object)) return
    const resource = kind && resourceOf(kind, object['apiVersion'])
    if (kind ? !resource : !object['metadata']) return
    const entry = entryOf(dump, object, resource)
    if (entry?.namespace) current = [entry.namespace]
    if (entry) entries.push(entry)
    else incomplete.add(resource)
    if (!entry && kind) onDamage(`it has an incomplete or invalid ${kind}`)
  }
  function finish(isList: boolean, ofList?: string): void {
    const whole = entries.filter(({ resource }) => !incomplete.has(resource))
    store(
      dump,
      whole.map((entry) => ({ ...entry, resource: entry.resource ?? ofList })),
      { file, index: index++, isList, keys: [] },
    )
    entries = []
    incomplete.clear()
  }
  function fail(reason: string): void {
    incomplete.add(entries.at(-1)?.resource)
    finish(true)
    onDamage(reason)
  }
  function end(rest: unknown): void {
    const { kind, apiVersion, items, metadata } = fieldsOf(rest)
    const isList = Array.isArray(rest) || items !== undefined
    reading.hasDocuments = true
    reading.hasObjects ||= items !== undefined && (!!kind || !!metadata)
    for (const one of isList ? [Array.isArray(rest) ? rest : (items ?? [])].flat() : [rest]) item(one)
    const ofList = isList ? resourceOf(String(kind).replace(/List$/, ''), apiVersion) : undefined
    if (fieldsOf(metadata)['continue'] && (entries.length > 0 || ofList || kind === 'List'))
      return void fail('it has only one page of a list')
    // A must-gather names the file of an empty `List` after its resource.
    const ofEmpty = ofList ?? (isList && groups.has(stem) ? stem : undefined)
    if (ofEmpty && entries.length + incomplete.size === 0)
      for (const namespace of clusterScoped.test(ofEmpty) ? [''] : current)
        resourceIn(dump, ofEmpty).namespaces.set(namespace, true)
    finish(isList, ofList)
  }
  function wants(kind: string): boolean {
    reading.hasObjects = true
    return groups.has(pluralOf(kind)) || /^(Status|Table|PartialObjectMetadata)$/.test(kind)
  }
  return { wants, item, end, fail, skip: onDamage }
}
