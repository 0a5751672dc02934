import { messageOf } from '../../base/errors.ts'
import type { StoredObject } from '../../kube/etcd/snapshot-index.ts'
import { type Backup, byAge } from '../../state/backups/backup.ts'
import { matchIn, type Search, skipped, withIndexes } from './find-backup.ts'
import type { Item } from './objects.ts'

/** Finds the objects of a namespace that were deleted before a backup was taken, and the backups that have them. */

export interface Deleted {
  /** Newest first. Each object is listed once, with the newest backup that was read and has it. */
  backups: { backup: Backup; objects: string[] }[]
  /** The backups that may have more, but were unreadable or beyond the limits. */
  unchecked: Backup[]
}

export interface DeletedSearch extends Search {
  /** Downloads the snapshot. */
  listObjects(backup: Backup): Promise<StoredObject[]>
}

/** No download starts after either limit. */
const maxBytes = 1e9
const maxSearchMs = 30_000

/** Kubernetes' `SpecialDefaultResourcePrefixes`. */
const plurals: Record<string, string> = {
  controllers: 'replicationcontrollers',
  ingress: 'ingresses',
  'services/endpoints': 'endpoints',
  'services/specs': 'services',
}

/** These come and go in a healthy namespace. */
const routine =
  /^(events|leases|leasecandidates|podcertificaterequests|endpoints|endpointslices)\/|^secrets\/sh\.helm\.release\.|^configmaps\/kube-root-ca\.crt$|^serviceaccounts\/default$/

/** In a notation that `--object` accepts, such as `deployments/shop` or `widgets.example.com/one`. */
const storedName = ({ resource, name }: StoredObject): string =>
  `${plurals[resource] ?? resource.replace(/^(.*)\/(.*)$/, '$2.$1')}/${name}`

const knownName = ({ resource: { plural, group, isCustom }, object }: Item): string =>
  `${isCustom ? `${plural}.${group}` : plural}/${object.metadata.name}`

/** The 1st, 2nd, 4th, 8th and so on, and the last, come first. A search that stops early has then sampled every age. */
function spreadOut(backups: readonly Backup[]): Backup[] {
  const first = backups.filter((_, at) => Number.isInteger(Math.log2(at + 1)) || at === backups.length - 1)
  return [...new Set([...first, ...backups])]
}

/**
 * An index has only digests, so this downloads the earlier backups that have the namespace, within limits.
 * @param known the objects in the chosen backup or in the cluster
 */
export async function findDeleted(
  search: DeletedSearch,
  chosen: Backup,
  known: readonly Item[],
): Promise<Deleted> {
  const earlier = search.backups.filter((one) => one.etcd === 'main' && byAge(chosen, one) < 0).sort(byAge)
  const candidates: Backup[] = []
  for await (const { backup, stored } of withIndexes(search, earlier))
    if (!stored || matchIn(stored, search)) candidates.push(backup)
  const seen = new Set(known.map(knownName))
  const contents = new Map<Backup, string[]>()
  const deadlineMs = performance.now() + maxSearchMs
  let bytes = 0
  for (const backup of spreadOut(candidates)) {
    if (bytes > maxBytes || performance.now() > deadlineMs || search.stop.aborted) break
    bytes += backup.sizeBytes
    const objects = await search
      .listObjects(backup)
      .catch((error: unknown) => skipped(search, backup, messageOf(error)))
    // An object with an owner was deleted by its owner, or with it.
    const names = objects?.filter(({ hasOwner }) => !hasOwner).map(storedName)
    if (names)
      contents.set(
        backup,
        names.filter((name) => !seen.has(name) && !routine.test(name)),
      )
  }
  const backups = candidates.flatMap((backup) => {
    const objects = (contents.get(backup) ?? []).filter((name) => !seen.has(name)).sort()
    for (const name of objects) seen.add(name)
    return objects.length > 0 ? [{ backup, objects }] : []
  })
  return { backups, unchecked: candidates.filter((backup) => !contents.has(backup)) }
}
