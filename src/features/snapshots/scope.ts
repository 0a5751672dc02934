import { HoldfastError } from '../../base/errors.ts'
import { type AnyObject, type Item, isClaim, nameOf, templateOfClaim, typeOf } from './objects.ts'
import { type Contents, typeOfResource } from './read-namespace.ts'

/** Which objects of a namespace a restore covers. Pure. */

/** This snapshot lacks what was requested, but another one may have it. */
export class NotInSnapshotError extends HoldfastError {
  declare readonly code: 'object-not-found' | 'namespace-terminating'
}

export const notInSnapshot = (what: string): HoldfastError =>
  new NotInSnapshotError('object-not-found', `The snapshot has no ${what}`, {
    remedy: 'List its contents with `holdfast backup kubectl BACKUP -- get …`, or try an older backup.',
  })

/** Converts kubectl notation, such as `deploy/shop` or `widgets.example.com/one`, to the form that `nameOf` returns. */
export function resolveName({ resources }: Contents, word: string): string {
  const [, given = '', name] = /^([^/]+)\/(.+)$/.exec(word) ?? []
  const type = given.toLowerCase()
  const resource = resources.find(
    ({ names, group, isNamespaced }) =>
      isNamespaced && names.some((one) => type === one || type === `${one}.${group}`),
  )
  if (!resource) throw notInSnapshot(`${word}. Use TYPE/NAME, such as secret/db`)
  return `${typeOfResource(resource)}/${name}`
}

/** Whether a controller would replace it if it were missing: with an empty PVC, or with a newly issued certificate. */
const isNeededBy = (user: AnyObject, object: AnyObject): boolean =>
  typeOf(user) === 'certificate.cert-manager.io'
    ? nameOf(object) === `secret/${user.spec?.['secretName']}`
    : isClaim(object) && templateOfClaim(user, object.metadata.name) !== undefined

/** The specified objects, with everything that they own, the PVCs of StatefulSets and the Secrets of Certificates. */
export function withDependents(items: readonly Item[], names: readonly string[]): Item[] {
  const chosen = new Set(
    names.map((name) => {
      const item = items.find(({ object }) => nameOf(object) === name)
      if (!item) throw notInSnapshot(`${name} that could be restored`)
      return item
    }),
  )
  // Iterating over a Set also visits the items added during the loop.
  for (const { object: owner } of chosen) {
    const isOwned = ({ object }: Item): boolean =>
      isNeededBy(owner, object) ||
      (object.metadata.ownerReferences ?? []).some(({ uid }) => uid === owner.metadata.uid)
    for (const item of items.filter(isOwned)) chosen.add(item)
  }
  return [...chosen]
}
