import { error, HoldfastError, InvalidInputError } from '../../../base/errors.ts'
import { printable } from '../../../base/printable.ts'
import type { ClusterSpec, HostSpec } from '../../../spec/types.ts'
import { specFile } from '../host/paths.ts'
import { type Revision, type SpecCache, writeRevision } from '../host/revision.ts'
import { clusterIn } from '../host/settings.ts'
import type { HostCopy } from './copies.ts'
import { describeChange, type FieldChange, loginFields, specChanges, withoutLogin } from './fields.ts'

/** Decides which copy of the spec is the cluster's, and what becomes of a workstation's own. Pure. */

export const isSameRevision = (one: Revision | undefined, other: Revision | undefined): boolean =>
  one === other || (!!one && !!other && writeRevision(one) === writeRevision(other))

export const describeRevision = ({ revision, author }: Revision): string =>
  printable(revision > 0 ? `revision ${revision}, by ${author}` : `the spec applied by ${author}`)

/**
 * Separates this cluster's hosts from those of another one. The cluster is identified by the CA of the hosts that have
 * the known lineage, or else of the most hosts. Files on a host without a CA are left over from a cluster that was
 * reset, unless they have the known lineage: a new cluster gets its spec before its CA.
 */
export function sortCopies(
  copies: readonly HostCopy[],
  base: Revision | undefined,
): { own: HostCopy[]; foreign: HostCopy[] } {
  const isKnown = ({ revision }: HostCopy): boolean => !!revision && revision.lineage === base?.lineage
  const joined = copies.filter(({ identity }) => identity.length > 0)
  const [peers = []] = joined
    .map(({ identity }) => joined.filter((other) => other.identity.some((one) => identity.includes(one))))
    .sort(
      (one, other) => other.filter(isKnown).length - one.filter(isKnown).length || other.length - one.length,
    )
  return {
    own: copies.filter((copy) => (joined.includes(copy) ? peers.includes(copy) : isKnown(copy))),
    foreign: joined.filter((copy) => !peers.includes(copy)),
  }
}

export const foreignHostsError = (
  cluster: string,
  foreign: readonly HostCopy[],
  remedy = `Fix the address with \`holdfast edit cluster ${cluster}\`. If the host is lost, use one that does not resolve, such as lost.invalid.`,
): InvalidInputError =>
  new InvalidInputError(
    `Not every master and spare of ${cluster} belongs to the same cluster`,
    foreign.map(({ host }) =>
      error(host, `the host at the address of ${host} is a node in another cluster`, remedy),
    ),
    'Nothing was changed.',
  )

export const newestCopy = (copies: readonly HostCopy[]): HostCopy | undefined =>
  copies
    .filter(({ revision }) => revision)
    .sort((one, other) => (other.revision?.revision ?? 0) - (one.revision?.revision ?? 0))[0]

/** Why the newest copy cannot be trusted. A lower revision is normal: that host was offline during a change. */
export function copiesError(cluster: string, copies: readonly HostCopy[]): HoldfastError | undefined {
  const { host: best, revision: newest } = newestCopy(copies) ?? {}
  const isRival = ({ revision }: HostCopy): boolean =>
    !!revision &&
    (revision.lineage !== newest?.lineage ||
      (revision.revision === newest.revision && !isSameRevision(revision, newest)))
  const rival = copies.find(isRival)
  if (rival?.revision && newest) {
    const lines = [
      `${best} and ${rival.host} have conflicting copies of the spec of ${cluster}:`,
      ...copies.flatMap(({ host, revision }) => (revision ? `  ${host}: ${describeRevision(revision)}` : [])),
      ...listed(`From ${best} to ${rival.host}:`, specChanges(clusterIn(newest), clusterIn(rival.revision))),
    ]
    return new HoldfastError('spec-diverged', lines.join('\n'), {
      remedy: `Nothing was changed. Choose one with \`holdfast host sync ${cluster} --from HOST\`.`,
    })
  }
  const damaged = copies.flatMap(({ host, revision, sha256, settings }) =>
    !revision && (sha256 || settings?.spec) ? `${sha256 ? 'corrupt' : 'missing'} on ${host}` : [],
  )
  if (damaged.length === 0) return undefined
  return new HoldfastError('record-broken', `The spec of ${cluster} (${specFile}) is ${damaged.join(', ')}`, {
    remedy: `Nothing was changed. Replace it with \`holdfast host sync ${cluster} --from ${best ?? workstation}\`.`,
  })
}

/** The source of `host sync --from` that stands for the last revision that this workstation saw. */
export const workstation = 'workstation'

/** Whether the hosts' newest revision is the base, or a later one. Before revision 1, only the name can tell. */
export function descendsFrom(newest: Revision | undefined, base: Revision): boolean {
  if (base.revision === 0) return !newest || clusterIn(newest).metadata.name === clusterIn(base).metadata.name
  return newest?.lineage === base.lineage && (newest.revision > base.revision || isSameRevision(newest, base))
}

export function unrelatedError(cluster: string, newest: Revision | undefined, base: Revision): HoldfastError {
  const found = newest
    ? `cluster ${printable(clusterIn(newest).metadata.name)} at ${describeRevision(newest)}`
    : 'no cluster spec'
  const known = base.revision > 0 ? `, but this workstation last saw ${describeRevision(base)}` : ''
  const reset = newest
    ? `\`holdfast host sync ${cluster}\``
    : `\`holdfast host adopt\` again, or \`holdfast host sync ${cluster}\` if its API is down`
  return new HoldfastError('spec-diverged', `The reachable hosts of ${cluster} have ${found}${known}`, {
    remedy:
      newest?.lineage === base.lineage && base.revision > 0
        ? `Nothing was changed. Start the other masters. If the hosts were rolled back, run ${reset} to accept their copy, or add \`--from ${workstation}\` to overwrite it.`
        : `Nothing was changed. Check that their addresses do not point to another cluster. After \`host release\`, \`--undo\` or \`restore\`, run ${reset}.`,
  })
}

/**
 * A three-way comparison. The workstation's spec is replaced if the operator has not changed it, and kept if it already
 * has every change that the cluster got. Changes are never merged, because two valid ones can add up to a harmful one.
 * @param base undefined if it is unknown which side has changed
 * @throws HoldfastError `declaration-conflict`
 */
export function chooseSpec(
  ours: ClusterSpec,
  base: Revision | undefined,
  newest: Revision,
): 'ours' | 'theirs' {
  const [theirs, common] = [clusterIn(newest), clusterIn(base ?? newest)]
  const [own, others] = [specChanges(common, ours), specChanges(common, theirs)]
  if (own.length === 0) return 'theirs'
  const differing = new Set(specChanges(theirs, ours).map(({ path }) => path))
  if (base && !others.some(({ path }) => differing.has(path))) return 'ours'
  const { name } = ours.metadata
  const lines = [
    `The local spec for ${name} has diverged from the cluster's, which is ${describeRevision(newest)}.`,
    ...listed('Changed in the cluster:', others, newest.authors),
    ...listed(base ? 'Changed locally:' : 'Applying it would change:', own),
  ]
  throw new HoldfastError('declaration-conflict', lines.join('\n'), {
    remedy: `The cluster was not changed. Run \`holdfast host sync ${name}\` to get its spec and save yours to a file. Then reapply your change.`,
  })
}

/**
 * Any command may have fetched a change that the operator's own file does not have yet.
 * @throws HoldfastError `declaration-conflict` if the file sets a field back to its value before such a change
 */
export function refuseStaleFile(
  present: ClusterSpec,
  file: ClusterSpec,
  { base, supersededFields }: SpecCache,
): void {
  const reverted = specChanges(present, file).filter(({ path, to = '' }) =>
    supersededFields?.[path]?.includes(to),
  )
  if (reverted.length === 0) return
  const { name } = present.metadata
  const lines = listed(
    `The file would revert changes that another operator made to ${name}:`,
    reverted,
    base?.authors,
  )
  throw new HoldfastError('declaration-conflict', lines.join('\n'), {
    remedy: `Nothing was changed. Update the file from \`holdfast get cluster ${name} -o yaml\`. To revert those changes, add --force.`,
  })
}

/** @throws HoldfastError `declaration-conflict` unless `unseen` is empty */
export function refuseUnseenChanges(
  name: string,
  unseen: readonly FieldChange[],
  { authors }: Revision,
): void {
  if (unseen.length === 0) return
  const lines = listed(`The file would override changes to ${name} that it does not have:`, unseen, authors)
  throw new HoldfastError('declaration-conflict', lines.join('\n'), {
    remedy: `The cluster was not changed. Run \`holdfast host sync ${name}\`, and repeat your change on the output of \`holdfast get cluster ${name} -o yaml\`. To override those changes, pass the file to \`holdfast replace --force\`.`,
  })
}

const listed = (
  title: string,
  changes: readonly FieldChange[],
  authors?: Record<string, string>,
): string[] =>
  changes.length > 0 ? [title, ...changes.map((change) => `  ${describeChange(change, authors)}`)] : []

/**
 * Another operator's hosts with this workstation's logins. For a host that is new here, each login field is translated
 * through a host that both know: if their key for it is also their key for host-a, it gets our key for host-a.
 */
export function withOwnLogins(theirs: readonly HostSpec[], ours: readonly HostSpec[]): HostSpec[] {
  const own = new Map(ours.map((host) => [host.name, host]))
  return theirs.map((host) => {
    const login = loginFields.map((field) => {
      const like = [host, ...theirs].find((one) => own.has(one.name) && one[field] === host[field])
      return [field, (own.get(like?.name ?? '') ?? host)[field]]
    })
    return {
      ...withoutLogin(host),
      ...Object.fromEntries(login.filter(([, value]) => value)),
    }
  })
}
