import { HoldfastError, InvalidInputError, type Problem } from '../../base/errors.ts'
import { fixedFieldProblems, secondNetworkProblems } from '../../core/plan/fixed-fields.ts'
import { upgradeProblems } from '../../core/plan/versions.ts'
import { changedUuidProblems } from '../../spec/aws.ts'
import { kubeProxyChangeProblems } from '../../spec/charts/validate.ts'
import { assignSeats } from '../../spec/defaults.ts'
import { diffDeclarations } from '../../spec/difference.ts'
import { namesOf, type Source } from '../../spec/input.ts'
import { located, unfitDocuments } from '../../spec/load.ts'
import { declaredGroups, hostGroups } from '../../spec/master-groups.ts'
import { type ParseOptions, parseDocuments } from '../../spec/parse.ts'
import { recycleBinChangeWarnings } from '../../spec/recycle-bin.ts'
import type { ClusterSpec, Declaration, InstanceGroupSpec } from '../../spec/types.ts'
import { sortProblems, validateDeclaration } from '../../spec/validate.ts'
import { writeCluster, writeGroup } from '../../spec/write.ts'
import {
  cannotRename,
  type Declared,
  nameMismatch,
  readDeclared,
  refuseUnfinishedDeletion,
  requireCluster,
} from '../../state/declared.ts'
import { keys } from '../../state/store/keys.ts'
import { StoreConflictError } from '../../state/store/store.ts'
import { journaledKinds, journalled } from '../journal.ts'
import { withOperationLock } from '../lock.ts'
import { type Operation, revisionsOf } from '../operation.ts'

interface ReplaceInput extends Pick<ParseOptions, 'importer'> {
  sources: readonly Source[]
  /** The cluster that was named on the command line. */
  cluster: string | undefined
  /** The input is that cluster's spec, from `holdfast edit`. */
  edited?: boolean
  /** Accepts a file that reverts changes that this workstation has fetched. */
  force?: boolean | undefined
  /** The cluster's document when the editor opened. */
  original?: ClusterSpec | undefined
}

/**
 * Replaces the documents in the input and keeps the others. A document is only written if no one else has changed it.
 * @returns the cluster's name, and the warnings about the input
 * @throws InvalidInputError with all problems in the input; HoldfastError `declaration-conflict`.
 */
export async function replaceDeclared(
  operation: Operation,
  input: ReplaceInput,
): Promise<{ cluster: string; problems: Problem[] }> {
  const { sources } = input
  const [file, options] = [namesOf(sources), { importer: input.importer, isTemporary: input.edited }]
  const parsed = parseDocuments(sources, options)
  throwOnErrors(parsed.problems, file)
  const cluster = clusterOf(parsed.documents, input)
  const given = parsed.documents.find((document) => document.kind === 'Cluster')
  if (given?.spec.hosts && !(await operation.store.get(keys.clusterSpec(cluster))))
    await (await import('../hosts/sync.ts')).fetchCluster(operation, given)
  // A lock is a record in the store, so it must not be created for a cluster that does not exist.
  await requireCluster(operation.store, cluster)
  const replace = async (): Promise<{ cluster: string; problems: Problem[] }> => {
    const declared = await readDeclared(operation.store, cluster)
    // If a file omits the version, CIDRs, egress, UUID, healing or recycle bin, they stay the same.
    const present = declared.declaration.cluster.spec
    // Earlier releases reject the field, so an edit can remove a disabled recycle bin.
    const { recycleBin, ...withoutBin } = present
    const kept = input.edited && recycleBin?.enabled === false ? withoutBin : present
    const { documents } = parseDocuments(sources, { ...options, present: kept })
    const wanted = merge(declared.declaration, documents)
    const unfit = located(parsed, unfitDocuments(wanted.cluster, documents))
    throwOnErrors(unfit, file)
    throwOnErrors(validateDeclaration(wanted), file)
    const { cloud: kind } = declared.declaration.cluster.spec
    const inventory = await (await operation.cloud(kind)).observe(cluster)
    if (inventory.network || inventory.volumes.length > 0)
      throwOnErrors(changedUuidProblems(declared.declaration.cluster, wanted.cluster), file)
    // Before anything is created, everything may change.
    if (inventory.network) {
      throwOnErrors(
        [
          ...fixedFieldProblems(declared.declaration.cluster, wanted.cluster),
          ...kubeProxyChangeProblems(declared.declaration.cluster, wanted.cluster),
          ...upgradeProblems(wanted.cluster.spec.kubernetesVersion, inventory),
        ],
        file,
      )
    }
    const second = secondNetworkProblems(declared.declaration.cluster, wanted.cluster)
    const stored = declared.declaration.cluster
    const revisions = await revisionsOf(operation, stored)
    // Holdfast creates no network on existing hosts, so the inventory does not show whether the cluster exists.
    const exists = async (): Promise<boolean> =>
      (await revisions?.isApplied(cluster)) ||
      (await journaledKinds(operation.store, cluster)).includes('update')
    if (second.length > 0 && (await exists())) throwOnErrors(second, file)
    if (input.original && writeCluster(input.original) !== writeCluster(stored))
      throw changedMeanwhile(cluster, ` Your version is in ${file}.`)
    if (!input.edited) await revisions?.acceptFile(stored, wanted.cluster, input.force ?? false)
    await writeDeclared(operation, declared, wanted)
    return {
      cluster,
      problems: [...parsed.problems, ...unfit, ...recycleBinChangeWarnings(present, wanted.cluster.spec)],
    }
  }
  // The input may predate another operator's change. Fetching that change first would hide the conflict.
  return withOperationLock(operation, cluster, replace, { spec: 'ignore' })
}

/**
 * Writes changed documents, each by compare-and-swap. The caller holds the operation lock.
 * @returns whether anything changed.
 */
export async function writeDeclared(
  operation: Operation,
  declared: Declared,
  wanted: Declaration,
): Promise<boolean> {
  const { store } = operation
  const cluster = wanted.cluster.metadata.name
  const changed = new Set(
    diffDeclarations(declared.declaration, wanted).map(
      ({ path }) => /^groups\[([^\]]+)\]/.exec(path)?.[1] ?? '',
    ),
  )
  if (changed.size === 0) return false
  await refuseUnfinishedDeletion(store, cluster)
  await (await revisionsOf(operation, wanted.cluster))?.beforeEdit(cluster, declared.declaration.cluster)
  const put = (key: string, text: string) => {
    const revision = declared.revisions[key]
    return store.put(key, text, revision === undefined ? { ifAbsent: true } : { ifRevision: revision })
  }
  await journalled(store, cluster, 'replace', async () => {
    for (const group of declaredGroups(wanted)) {
      const { name } = group.metadata
      if (changed.has(name)) await put(keys.group(cluster, name), writeGroup(group))
    }
    const kept = new Set(wanted.groups.map(({ metadata }) => keys.group(cluster, metadata.name)))
    for (const { metadata } of declared.declaration.groups) {
      const key = keys.group(cluster, metadata.name)
      const revision = declared.revisions[key]
      if (!kept.has(key) && revision !== undefined) await store.delete(key, { ifRevision: revision })
    }
    if (changed.has('')) await put(keys.clusterSpec(cluster), writeCluster(wanted.cluster))
  }).catch((error: unknown) => {
    throw error instanceof StoreConflictError ? changedMeanwhile(cluster) : error
  })
  return true
}

const changedMeanwhile = (cluster: string, kept = ''): HoldfastError =>
  new HoldfastError('declaration-conflict', `Someone else changed ${cluster} at the same time`, {
    remedy: `Check \`holdfast get cluster ${cluster} -o yaml\`, and repeat your change.${kept}`,
  })

function merge(existing: Declaration, documents: readonly (ClusterSpec | InstanceGroupSpec)[]): Declaration {
  let { cluster } = existing
  const groups = [...existing.groups]
  for (const document of documents) {
    if (document.kind === 'Cluster') {
      cluster = document
      continue
    }
    const at = groups.findIndex((group) => group.metadata.name === document.metadata.name)
    const before = groups[at]
    if (!before) groups.push(document)
    // If a file omits the seat, it stays the same.
    else groups[at] = document.spec.seat === undefined ? withSeat(document, before.spec.seat) : document
  }
  const { hosts } = cluster.spec
  return { cluster, groups: assignSeats(hosts ? hostGroups(cluster.metadata.name, hosts) : groups) }
}

const withSeat = (group: InstanceGroupSpec, seat: string | undefined): InstanceGroupSpec =>
  seat === undefined ? group : { ...group, spec: { ...group.spec, seat } }

function clusterOf(
  documents: readonly (ClusterSpec | InstanceGroupSpec)[],
  { sources, cluster, edited }: ReplaceInput,
): string {
  const file = namesOf(sources)
  const names = new Set(
    documents.map((document) =>
      document.kind === 'Cluster' ? document.metadata.name : document.metadata.cluster,
    ),
  )
  const [only = cluster] = names
  if (only === undefined || names.size > 1) {
    throw new InvalidInputError(
      `${file} contains several clusters: ${[...names].join(', ')}`,
      [],
      edited ? cannotRename : 'Use one file per cluster.',
    )
  }
  const titles = documents.map(({ kind, metadata }) => `${kind} ${metadata.name}`)
  const repeated = titles.find((title, at) => titles.indexOf(title) < at)
  if (repeated)
    throw new InvalidInputError(
      `${file} defines ${repeated} twice`,
      [],
      'Keep one of them. Nothing was changed.',
    )
  if (cluster !== undefined && cluster !== only) throw nameMismatch(file, only, cluster, edited)
  return only
}

function throwOnErrors(problems: readonly Problem[], file: string): void {
  if (sortProblems(problems).errors.length === 0) return
  throw new InvalidInputError(`${file} cannot be used`, [...problems], 'Nothing was changed.')
}
