import { messageOf } from '../../base/errors.ts'
import { retry, until } from '../../base/until.ts'
import { isNamespaceUnprepared } from '../../kube/api/admission.ts'
import { isKubeReason, type KubeApi, KubeApiError } from '../../kube/api/api.ts'
import { ignoreKubeReason } from '../../kube/api/api-transport.ts'
import { changedFields } from './diff.ts'
import { restoreFieldOwners, restoreManager } from './field-owners.ts'
import {
  type AnyObject,
  collectionOf,
  groupOf,
  isClaim,
  isDefaultAccount,
  isFinishedJob,
  nameOfOwner,
  type OwnerReference,
  restoredFrom,
  typeOf,
  unfinished,
} from './objects.ts'
import { limitsClaims } from './plan-creation.ts'
import { getExact } from './read-namespace.ts'
import type { Outcome, Step } from './step.ts'
import { collectionIn, pathIn, type Target } from './target.ts'
import { adoptClaim } from './volumes.ts'

/** The `unfinished` annotation's value once the status is restored. From then on, the cluster owns the status. */
const lacksOwners = 'owners'

/** A new namespace, CRD or quota takes a moment to become usable. A quota also counts a deleted object for a moment. */
const settling = { timeoutMs: 15_000, everyMs: 250 }
const isSettling = (error: unknown, { action }: Step): boolean =>
  isKubeReason(error, 'NotFound') ||
  isNamespaceUnprepared(messageOf(error)) ||
  (action === 'replace' && messageOf(error).includes('exceeded quota'))

/** Writes one object, its status and its field managers. It can be repeated after a failure. */
export async function write(target: Target, step: Step, outcome: Outcome): Promise<void> {
  const { api } = target
  const path = pathIn(target, step)
  if (step.action === 'replace' && !isClaim(step.object)) await remove(api, path, step)
  if (step.action === 'overwrite') await overwrite(api, path, step)
  else if (step.action !== 'finish') await create(target, step, outcome)
  if (outcome.kept) return
  if (step.action !== 'overwrite' && step.object.metadata.annotations?.[unfinished] === 'true')
    await restoreStatus(api, path, step)
  await restoreFieldOwners(target, step, outcome)
}

const asRestore = { fieldManager: restoreManager }
const asRestoreQuery = `?fieldManager=${restoreManager}`

/** A change since the plan causes a conflict instead of being lost, unless it only concerns the status. */
async function overwrite(api: KubeApi, path: string, { object, live = object }: Step): Promise<void> {
  await api.replace(path + asRestoreQuery, object).catch(async (error: unknown) => {
    const now = isKubeReason(error, 'Conflict') && (await getExact(api, path))
    if (!now || changedFields(live, now).length > 0) throw error
    const { labels, annotations } = object.metadata
    await api.replace(path + asRestoreQuery, {
      ...object,
      metadata: { ...now.metadata, labels, annotations },
      status: now.status,
    })
  })
}

/** Orphans its dependents, which the garbage collector would otherwise delete. */
async function remove(api: KubeApi, path: string, { live }: Step): Promise<void> {
  const { uid, resourceVersion } = live?.metadata ?? {}
  const now = (await api.tryGet<AnyObject>(path))?.metadata
  // An earlier attempt may have deleted it.
  if (now?.uid === uid && !now?.deletionTimestamp)
    await api.delete(path, { preconditions: { uid, resourceVersion }, propagationPolicy: 'Orphan' })
  await until(async () => (await api.tryGet(path))?.metadata?.uid !== uid, settling)
}

async function create(target: Target, step: Step, outcome: Outcome): Promise<void> {
  const { object } = step
  const path = collectionIn(target, step) + asRestoreQuery
  try {
    await retry(
      () => target.api.create(path, object),
      settling,
      (error) => !isSettling(error, step),
    )
  } catch (error) {
    if (isKubeReason(error, 'AlreadyExists')) return keepExisting(target, step, outcome)
    const next = withoutRefused(object, error)
    if (!next) throw error
    await create(target, { ...step, object: next.object }, outcome)
    if (!outcome.kept) outcome.warnings.push(next.warning)
  }
}

/** Controllers such as istiod and Kyverno create objects in each new namespace. */
async function keepExisting(target: Target, step: Step, outcome: Outcome): Promise<void> {
  const path = pathIn(target, step)
  // Kubernetes creates the default ServiceAccount without its image pull secrets.
  if (isDefaultAccount(step.object)) return void (await target.api.patch(path, step.object, asRestore))
  const found = await target.api.get<AnyObject>(path)
  if (found.metadata.deletionTimestamp) throw new Error('it is still being deleted')
  if (step.volume) return adoptClaim(target, step, found)
  // An earlier attempt created it.
  if (found.metadata.annotations?.[restoredFrom] === step.item.object.metadata.uid) return
  const fields = changedFields(step.object, found)
  if (step.action === 'replace' && fields.length > 0)
    throw new Error('a controller recreated it with other values')
  outcome.kept = fields
}

/** Drops a Service's cluster IP or port if it is already allocated. The apiserver reports one at a time. Pure. */
export function withoutRefused(
  service: AnyObject,
  error: unknown,
): { object: AnyObject; warning: string } | undefined {
  if (typeOf(service) !== 'service' || !(error instanceof KubeApiError)) return undefined
  const object = structuredClone(service)
  const { spec = {} } = object
  const port = (spec['ports'] as Record<string, unknown>[] | undefined)?.[
    Number(/spec\.ports\[(\d+)\]\.nodePort/.exec(error.message)?.[1])
  ]
  const drop = (from: Record<string, unknown>, field: string, what: string) => {
    const warning = `its ${what} ${from[field]} is not available, so it gets a new one`
    from[field] = undefined
    return { object, warning }
  }
  if (port?.['nodePort']) return drop(port, 'nodePort', 'node port')
  if (/healthCheck ?NodePort/i.test(error.message) && spec['healthCheckNodePort'])
    return drop(spec, 'healthCheckNodePort', 'health check node port')
  if (!error.message.includes('spec.clusterIP') || !spec['clusterIP']) return undefined
  spec['clusterIPs'] = undefined
  return drop(spec, 'clusterIP', 'cluster IP')
}

/** Creating an object drops its status. Kubernetes recomputes it for built-in kinds, but would rerun a finished Job. */
async function restoreStatus(api: KubeApi, path: string, { item }: Step): Promise<void> {
  const { object: past, resource } = item
  if (!past.status) return
  const status = { ...past.status, observedGeneration: undefined }
  // A resource without a status subresource got its status when it was created.
  if (resource.isCustom)
    return void (await api.patch(`${path}/status`, { status }, asRestore).catch(ignoreKubeReason('NotFound')))
  if (!isFinishedJob(past)) return
  const live = await api.get<AnyObject>(path)
  const finished = isFinishedJob(live)
    ? live
    : await api.patch<AnyObject>(`${path}/status`, { status: withInterimCondition(status) }, asRestore)
  if (isFinishedJob(finished)) await api.patch(path, { spec: { suspend: past.spec?.['suspend'] } }, asRestore)
}

/** The apiserver requires an interim condition before the final one. Jobs from before Kubernetes 1.31 lack it. Pure. */
function withInterimCondition({ conditions = [], ...status }: NonNullable<AnyObject['status']>): object {
  const interim: Record<string, string> = { Complete: 'SuccessCriteriaMet', Failed: 'FailureTarget' }
  const missing = conditions.flatMap((one) => {
    const type = interim[one.type]
    return type && !conditions.some((other) => other.type === type) ? [{ ...one, type }] : []
  })
  return { ...status, conditions: [...missing, ...conditions] }
}

/**
 * Adds owner references, and a LimitRange's limits for PVCs. A missing owner is left for later, or
 * the garbage collector would delete the object.
 * @returns the missing owners
 */
export async function finish(target: Target, step: Step, outcome: Outcome): Promise<string[]> {
  const { api, resources } = target
  const namespace = step.item.namespace ?? target.namespace
  const former = step.item.object.metadata.ownerReferences ?? []
  // Its controller may have deleted it by now.
  const { metadata } = (await api.tryGet<AnyObject>(pathIn(target, step))) ?? {}
  if (!metadata) return []
  const missing: string[] = []
  const owners: OwnerReference[] = [...(metadata.ownerReferences ?? [])]
  for (const owner of former) {
    // A controller may have adopted it.
    if (owners.some((one) => nameOfOwner(one) === nameOfOwner(owner) || (one.controller && owner.controller)))
      continue
    const resource = resources.find(
      ({ group, kind }) => group === groupOf(owner.apiVersion) && kind === owner.kind,
    )
    const name = typeOf(owner) === 'namespace' ? namespace : owner.name
    const found =
      resource &&
      (await api.tryGet<AnyObject>(`${collectionOf(resource, namespace)}/${encodeURIComponent(name)}`))
    if (found?.metadata.uid && !found.metadata.deletionTimestamp)
      owners.push({ ...owner, name, uid: found.metadata.uid })
    else missing.push(nameOfOwner(owner))
  }
  const changes = {
    uid: metadata.uid,
    ownerReferences: owners,
    annotations: { [unfinished]: missing.length === 0 ? null : lacksOwners },
  }
  const lacksLimits = limitsClaims(step.item.object) && metadata.annotations?.[unfinished] !== lacksOwners
  await api.patch(
    pathIn(target, step),
    {
      metadata: changes,
      ...(lacksLimits && { spec: step.item.object.spec }),
    },
    asRestore,
  )
  await restoreFieldOwners(target, step, outcome)
  return missing
}
