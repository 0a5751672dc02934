import { InvalidInputError, type Problem } from '../../base/errors.ts'
import { definitionOf } from '../../clouds/registry.ts'
import {
  fixedFieldProblems,
  fixedNetworkProblems,
  ignoredOnHostsProblems,
} from '../../core/plan/fixed-fields.ts'
import { upgradeProblems } from '../../core/plan/versions.ts'
import { changedUuidProblems } from '../../spec/aws.ts'
import { kubeProxyChangeProblems } from '../../spec/charts/validate.ts'
import { assignSeats } from '../../spec/defaults.ts'
import { diffDeclarations } from '../../spec/difference.ts'
import { namesOf, type Source } from '../../spec/input.ts'
import { located, unfitDocuments } from '../../spec/load.ts'
import { hostGroups } from '../../spec/master-groups.ts'
import { type ParseOptions, parseDocuments } from '../../spec/parse.ts'
import { recycleBinChangeWarnings } from '../../spec/recycle-bin.ts'
import { exportIn, titleOf } from '../../spec/stamps.ts'
import type { ClusterSpec, Declaration, InstanceGroupSpec } from '../../spec/types.ts'
import { sortProblems, validateDeclaration } from '../../spec/validate.ts'
import {
  cannotRename,
  type Declared,
  nameMismatch,
  readDeclared,
  refuseUnfinishedDeletion,
  requireCluster,
} from '../../state/declared.ts'
import { keys } from '../../state/store/keys.ts'
import { journaledKinds, openJournal, type ReplacedFrom } from '../journal.ts'
import { withOperationLock } from '../lock.ts'
import { type Operation, revisionsOf } from '../operation.ts'
import { refuseStaleEdit, refuseStaleExport } from './stale-input.ts'
import { storeSpec } from './store-spec.ts'

interface ReplaceInput extends Pick<ParseOptions, 'importer'> {
  sources: readonly Source[]
  /** The cluster that was named on the command line. */
  cluster: string | undefined
  /** Identifies the files on this computer. Standard input has none. */
  origin?: string
  /** For input from `holdfast edit`: the documents that the editor opened with. */
  edited?: readonly (ClusterSpec | InstanceGroupSpec)[]
  /** Accepts a file that reverts other operators' changes. */
  force?: boolean | undefined
}

/**
 * Replaces the documents in the input and keeps the others. Either all of them change, or none.
 * @returns the cluster's name, and the warnings about the input
 * @throws InvalidInputError with all problems in the input; HoldfastError `declaration-conflict`.
 */
export async function replaceDeclared(
  operation: Operation,
  input: ReplaceInput,
): Promise<{ cluster: string; problems: Problem[] }> {
  const { sources } = input
  const [file, options] = [namesOf(sources), { importer: input.importer, isTemporary: !!input.edited }]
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
    const { documents } = parseDocuments(sources, { ...options, present })
    const wanted = merge(declared.declaration, documents)
    const replacement = { stored: declared.declaration, wanted, given: documents }
    if (input.edited) refuseStaleEdit(operation.store, replacement, input.edited)
    const from = input.edited ? undefined : await refuseStaleExport(operation.store, replacement, input)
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
    const network = fixedNetworkProblems(declared.declaration.cluster, wanted.cluster)
    const stored = declared.declaration.cluster
    const revisions = await revisionsOf(operation, stored)
    // Holdfast creates no network on existing hosts, so the inventory does not show whether the cluster exists.
    const exists = async (): Promise<boolean> =>
      (await revisions?.isApplied(cluster)) ||
      (await journaledKinds(operation.store, cluster)).includes('update')
    if (network.length > 0 && (await exists())) throwOnErrors(network, file)
    if (stored.spec.hosts) {
      const facts = {
        exists: await exists(),
        defaultQuotaBytes: definitionOf(stored.spec).defaults.etcd.main.quotaBytes,
      }
      throwOnErrors(ignoredOnHostsProblems(stored, wanted.cluster, facts), file)
    }
    if (given && !input.edited)
      await revisions?.acceptFile(stored, wanted.cluster, input.force ?? false, exportIn(sources))
    await writeDeclared(operation, declared, wanted, from)
    return {
      cluster,
      problems: [...parsed.problems, ...unfit, ...recycleBinChangeWarnings(present, wanted.cluster.spec)],
    }
  }
  // The input may predate another operator's change. Fetching that change first would hide the conflict.
  return withOperationLock(operation, cluster, replace, { spec: 'ignore' })
}

/**
 * Replaces the spec that `declared` was read from. The caller holds the operation lock.
 * @returns whether anything changed.
 * @throws HoldfastError `declaration-conflict`
 */
export async function writeDeclared(
  operation: Operation,
  declared: Declared,
  wanted: Declaration,
  from?: ReplacedFrom,
): Promise<boolean> {
  const { store } = operation
  const cluster = wanted.cluster.metadata.name
  if (diffDeclarations(declared.declaration, wanted).length === 0) return false
  await refuseUnfinishedDeletion(store, cluster)
  await (await revisionsOf(operation, wanted.cluster))?.beforeEdit(cluster, declared.declaration.cluster)
  await storeSpec(operation, await openJournal(store, cluster, 'replace', from), declared.revisions, wanted)
  return true
}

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
  const titles = documents.map(titleOf)
  const repeated = titles.find((title, at) => titles.indexOf(title) < at)
  if (repeated)
    throw new InvalidInputError(
      `${file} defines ${repeated} twice`,
      [],
      'Keep one of them. Nothing was changed.',
    )
  if (cluster !== undefined && cluster !== only) throw nameMismatch(file, only, cluster, !!edited)
  return only
}

function throwOnErrors(problems: readonly Problem[], file: string): void {
  if (sortProblems(problems).errors.length === 0) return
  throw new InvalidInputError(`${file} cannot be used`, [...problems], 'Nothing was changed.')
}
