import { messageOf } from '../../base/errors.ts'
import { isKubeReason, type KubeApi } from '../../kube/api/api.ts'
import { valueAt } from '../../spec/value-at.ts'
import { ownItems } from './diff.ts'
import { lacksFieldOwners } from './field-owners.ts'
import {
  type AnyObject,
  apiVersionOf,
  groupOf,
  type Item,
  isDefaultAccount,
  isOfPod,
  nameOf,
  pathOf,
  type Resource,
  typeOf,
  unfinished,
} from './objects.ts'
import { type Contents, getExact } from './read-namespace.ts'
import type { RestoreFacts, Step } from './step.ts'

/** Looks for a needed object in the plan, the cluster and the snapshot. */

export interface Sources {
  sides: { past: { api: KubeApi }; live: KubeApi }
  past: Contents
  live: Pick<Contents, 'resources' | 'unreadable'>
  facts: RestoreFacts
}

export interface Found {
  /** As it will be after the restore, or as the snapshot has it. */
  object?: AnyObject | undefined
  /**
   * Unset if the cluster will have it.
   * `restorable`: the snapshot has it, but the plan does not.
   * `missing`: it cannot be restored from this snapshot.
   * `unknown`: the cluster could not be asked, or it may appear later.
   */
  state?: 'restorable' | 'missing' | 'unknown'
  reason?: string
}

/** Whether it exists, and no earlier restore has left it incomplete. */
export const isSettled = (live: AnyObject | undefined): boolean =>
  !!live &&
  !live.metadata.deletionTimestamp &&
  !live.metadata.annotations?.[unfinished] &&
  !lacksFieldOwners(live)

export const afterRestore = ({ action, object, live }: Step): AnyObject | undefined => {
  if (action === 'skip') return undefined
  return ['keep', 'finish'].includes(action) && !live?.metadata.deletionTimestamp ? live : object
}

export const keyOf = ({ object, namespace = '' }: Item): string => `${namespace}/${nameOf(object)}`

const neither = 'neither the cluster nor this backup has it'

/** Returns a function that looks up each object once. */
export function finder(sources: Sources, steps: readonly Step[]): (target: Item) => Promise<Found> {
  const { past, live, facts } = sources
  const planned = new Map(steps.map((step) => [keyOf({ ...step.item, object: step.object }), step]))
  const restorable = new Map(ownItems(past).map(({ object }) => [nameOf(object), object]))
  const cache = new Map<string, Found>()

  function inNamespace({ object }: Item): Found {
    const name = nameOf(object)
    const [now, then] = [facts.live.get(name), restorable.get(name)]
    const whyUnreadable = ({ unreadable }: Sources['live']) =>
      unreadable.find(({ type }) => [typeOf(object), groupOf(object.apiVersion)].includes(type))?.reason
    // Kubernetes creates this one in every namespace.
    if (name === 'configmap/kube-root-ca.crt') return {}
    if (now && !now.metadata.deletionTimestamp && (!then || isSettled(now))) return { object: now }
    if (whyUnreadable(live))
      return { state: 'unknown', reason: `it cannot be checked: ${whyUnreadable(live)}` }
    if (then) return { object: then, state: 'restorable' }
    if (isDefaultAccount(object)) return {}
    // The Secrets Store CSI driver, for example, creates a Secret when a pod mounts its volume.
    if (past.items.some((one) => nameOf(one.object) === name && isOfPod(one.object)))
      return { state: 'unknown', reason: 'it belonged to a pod, so it has to be created with the new pods' }
    const reason = whyUnreadable(past)
      ? `the cluster does not have it, and the backup's cannot be read: ${whyUnreadable(past)}`
      : `${neither}. Create it, or restore it from an earlier backup with --object ${name} and no BACKUP`
    return { state: 'missing', reason }
  }

  async function lookUp(target: Item): Promise<Found> {
    const step = planned.get(keyOf(target))
    // A step's own obstacle already fails the restore.
    if (step && (step.action !== 'skip' || step.obstacle)) return { object: afterRestore(step) }
    if (step) return { state: 'missing', reason: 'it is skipped' }
    // A PVC's step reports a volume that is gone.
    if (typeOf(target.object) === 'persistentvolume') {
      const volume = facts.volumes.get(target.object.metadata.name)
      return { object: volume && { ...target.object, ...volume } }
    }
    if (target.resource.isNamespaced && !target.namespace) return inNamespace(target)
    return findOutside(sources, target).catch((error: unknown) => ({
      state: 'unknown',
      reason: `it cannot be checked: ${messageOf(error)}`,
    }))
  }

  return async (target) => {
    const found = cache.get(keyOf(target)) ?? (await lookUp(target))
    cache.set(keyOf(target), found)
    return found
  }
}

async function findOutside({ sides, live }: Sources, target: Item): Promise<Found> {
  const { resource, object, namespace } = target
  // The cluster may serve another version than the snapshot.
  const served: Resource =
    live.resources.find(({ group, kind }) => group === resource.group && kind === resource.kind) ?? resource
  const now = await sides.live.tryGet<AnyObject>(
    pathOf({ ...target, object: { ...object, apiVersion: apiVersionOf(served) } }, ''),
  )
  if (now && !now.metadata.deletionTimestamp) return { object: now }
  const missing = (reason: string): Found => ({ state: 'missing', reason })
  if (namespace && !(await isActive(sides.live, namespace)))
    return missing(`its namespace is gone. Restore that with --namespace ${namespace}`)
  let then: AnyObject | undefined
  try {
    then = await getExact(sides.past.api, pathOf(target, ''))
  } catch (error) {
    if (!isKubeReason(error, 'NotFound'))
      return missing(`the cluster does not have it, and the backup's cannot be read: ${messageOf(error)}`)
  }
  if (then && !then.metadata.deletionTimestamp) return { object: then, state: 'restorable' }
  if (resource.kind === 'StorageClass' && (await hasFreeVolume(sides.live, object.metadata.name))) return {}
  return missing(`${neither}. Create it, or use an earlier backup`)
}

export async function isActive(api: KubeApi, namespace: string): Promise<boolean> {
  const found = await api.tryGet(`/api/v1/namespaces/${namespace}`)
  return !!found && !found.metadata?.deletionTimestamp
}

/** Static PVs are matched by their class name, which needs no StorageClass object. */
async function hasFreeVolume(api: KubeApi, className: string): Promise<boolean> {
  let isFound = false
  await api.each<AnyObject>('/api/v1/persistentvolumes', ({ spec }) => {
    isFound ||= spec?.['storageClassName'] === className && !valueAt(spec, ['claimRef', 'uid'])
  })
  return isFound
}
