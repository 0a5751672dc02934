import { sha256Of } from '../../../base/digest.ts'
import type { Export } from '../../../spec/stamps.ts'
import type { ClusterSpec } from '../../../spec/types.ts'
import type { Revision, SpecCache, SpecContent } from '../host/revision.ts'
import { clusterIn } from '../host/settings.ts'
import { type FieldChange, specChanges } from './fields.ts'

/**
 * What a revision says about earlier ones, for workstations that have not seen them, such as CI jobs. All of it is in
 * `authors`. Earlier releases keep that field whole, so their copy of a revision stays identical to the others. Pure.
 */

type Authors = Revision['authors']

const numberForm = /, revision (\d+)( or earlier)?$/
const numbered = (text: string, revision: number): string => `${text}, revision ${revision}`

/** The revision that last changed a field, or 0 if none has. Earlier releases recorded no number. */
function changedIn({ authors, revision }: Revision, path: string): number {
  const author = authors[path]
  return author === undefined ? 0 : Number(numberForm.exec(author)?.[1] ?? revision)
}

/** The entries that number the fields which the revision after `base` changes, and those that have no number yet. */
export function numberedAuthors(base: Revision, content: SpecContent, author: string): Authors {
  const unnumbered = Object.entries(base.authors).filter(
    ([path, text]) => !path.includes(' ') && !numberForm.test(text),
  )
  const changes = specChanges(clusterIn(base), clusterIn(content))
  return Object.fromEntries([
    ...unnumbered.map(([path, text]) => [path, `${numbered(text, base.revision)} or earlier`]),
    ...changes.map(({ path }) => [path, numbered(author, base.revision + 1)]),
  ])
}

/** A job cannot write to its file, so the hosts remember which revision that file was last equal to. */
const appliedFilePath = 'applied file'

export const appliedFile = ({ id }: Export, revision: number): Authors => ({
  [appliedFilePath]: numbered(id, revision),
})

export const lineageDigest = (lineage: string): string => sha256Of(lineage).slice(0, 8)

/** The newest revision that the file's author has seen. It is -1 for an export from another lineage. */
function seenBy({ id, from }: Export, newest: Revision): number {
  const exported = !from ? 0 : from.lineage === lineageDigest(newest.lineage) ? from.revision : -1
  const wasApplied = newest.authors[appliedFilePath]?.startsWith(`${id},`)
  return wasApplied ? Math.max(exported, changedIn(newest, appliedFilePath)) : exported
}

/**
 * The changes with which a file would override revisions that its author has not seen.
 * @param upTo the last revision to consider
 */
export function unseenChanges(
  newest: Revision,
  spec: ClusterSpec,
  file: Export,
  upTo = newest.revision,
): FieldChange[] {
  if (newest.revision === 0) return []
  return specChanges(clusterIn(newest), spec).filter(
    ({ path }) => changedIn(newest, path) > seenBy(file, newest) && changedIn(newest, path) <= upTo,
  )
}

/** The file of a CI job, if the content is still that file's. */
export function fileOf({ isFromFile, file }: SpecCache, content: SpecContent): Export | undefined {
  const isSame = file && specChanges(clusterIn(file), clusterIn(content)).length === 0
  return isFromFile && isSame ? file.export : undefined
}

/** Whether the hosts have changes that the file is not known to have. */
export const isBehind = (file: Export, newest: Revision): boolean =>
  Object.keys(newest.authors).some(
    (path) => !path.includes(' ') && changedIn(newest, path) > seenBy(file, newest),
  )

const formerValuesPrefix = 'former values of '
const keptFormerValues = 10

/** The checksums of referenced values that operators have replaced. An export does not show such a change. */
export const formerValues = ({ authors }: Revision): Record<string, string[]> =>
  Object.fromEntries(
    Object.entries(authors)
      .filter(([path, text]) => path.startsWith(formerValuesPrefix) && text)
      .map(([path, text]) => [path.slice(formerValuesPrefix.length), text.split(' ')]),
  )

/** The entries for the values of the revision after `base`. @param replaced the values to remember, if they change */
export function formerValueEntries(
  base: Revision,
  replaced: ReadonlyMap<string, string>,
  values: ReadonlyMap<string, string>,
): Authors {
  const known = formerValues(base)
  const entries = [...values].flatMap(([key, text]) => {
    const all = new Set([...(known[key] ?? []), sha256Of(replaced.get(key) ?? text)])
    const former = [...all].filter((sha256) => sha256 !== sha256Of(text)).slice(-keptFormerValues)
    return former.length > 0 || known[key] ? [[formerValuesPrefix + key, former.join(' ')]] : []
  })
  return Object.fromEntries(entries)
}
