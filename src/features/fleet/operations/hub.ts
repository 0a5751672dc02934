import { HoldfastError } from '../../../base/errors.ts'
import type { Progress } from '../../../base/events.ts'
import { retry, untilClear } from '../../../base/until.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import { ignoreKubeReason } from '../../../kube/api/api-transport.ts'
import { throwIfStopped } from '../../../operations/operation.ts'
import { applyObject, deleteObject } from '../apply-object.ts'
import { hubNamespace, hubPaths, marks } from '../engine-api.ts'
import { hubFoundation, hubPrograms } from '../hub-objects.ts'
import { observeInstance } from '../instances.ts'
import type { Manifest } from '../manifest.ts'
import type { Fleet } from '../records.ts'
import { forgetImages, loadImages, programsOf } from './hub-images.ts'
import { reach, type Session } from './session.ts'

/** Installs and removes the engine and the loop. */

const crdsPath = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions'
const programPaths = ['loop', 'engine'].map((name) => `${hubPaths.deployments}/${name}`)
const waitOptions = { timeoutMs: 180_000, everyMs: 500 }

export const installedDigest = async (hub: KubeApi): Promise<string | undefined> =>
  (await hub.tryGet(`${hubPaths.deployments}/engine`))?.metadata?.annotations?.[marks.digest]

/** Undefined if both the engine and the loop are running. */
export const whyNotRunning = async (hub: KubeApi): Promise<string | undefined> =>
  (await observeInstance(hub, programPaths)).problem

/** Whether the cluster has a Sveltos installation or our namespace, and it does not belong to this fleet. */
export async function isTaken(hub: KubeApi, fleet: string): Promise<boolean> {
  const paths = [`/api/v1/namespaces/${hubNamespace}`, `${crdsPath}/clusterprofiles.config.projectsveltos.io`]
  const found = await Promise.all(paths.map((path) => hub.tryGet(path)))
  return found.some((one) => one && one.metadata?.labels?.[marks.fleet] !== fleet)
}

export async function prepareHub(session: Session, fleet: Fleet): Promise<void> {
  const { api } = reach(session, fleet.hub)
  for (const crd of await loadImages(session, fleet))
    await applyObject(api, { ...crd, metadata: { ...crd.metadata, labels: { [marks.fleet]: fleet.name } } })
  for (const object of hubFoundation(fleet)) await applyObject(api, object)
  await retry(
    () => Promise.all([hubPaths.members, hubPaths.sets, hubPaths.profiles].map((path) => api.list(path))),
    waitOptions,
  )
}

export async function startEngine(session: Session, fleet: Fleet, progress: Progress): Promise<void> {
  const { api } = reach(session, fleet.hub)
  for (const object of hubPrograms(fleet, await programsOf(session, fleet)).objects)
    await applyObject(api, object)
  await waitOn(session, fleet, () => whyNotRunning(api), progress)
}

/** @throws HoldfastError `fleet-not-ready` with the last obstacle */
export async function waitOn(
  { operation }: Session,
  { hub }: Fleet,
  obstacle: () => Promise<string | undefined>,
  progress: Progress,
): Promise<void> {
  const poll = (): Promise<string | undefined> => {
    throwIfStopped(operation)
    return obstacle()
  }
  const reason = await untilClear(poll, { ...waitOptions, progress })
  if (reason === undefined) return
  throw new HoldfastError('fleet-not-ready', `Timed out waiting for the hub: ${reason}`, {
    remedy: `See \`holdfast --cluster ${hub} kubectl -n ${hubNamespace} logs deployment/engine\`, and rerun the command.`,
  })
}

export async function stopEngine(hub: KubeApi): Promise<void> {
  for (const path of programPaths) await hub.delete(path)
}

/** Stops the engine first, so that it removes nothing from the members. */
export async function clearHub(session: Session, fleet: Fleet, progress: Progress): Promise<void> {
  const { api } = reach(session, fleet.hub)
  await stopEngine(api)
  const hasAny = async (path: string, what: string): Promise<string | undefined> =>
    (await api.tryGet<{ items: unknown[] }>(path))?.items.length ? what : undefined
  await waitOn(
    session,
    fleet,
    () => hasAny(`/api/v1/namespaces/${hubNamespace}/pods`, 'the engine is still running'),
    progress,
  )
  const ownCrds = `${crdsPath}?labelSelector=${encodeURIComponent(`${marks.fleet}=${fleet.name}`)}`
  const { items: crds } = await api.list<Crd>(ownCrds)
  // All of them first: after an interruption, an engine would undeploy a deleted object that still has its finalizer.
  for (const crd of crds) await dropFinalizers(api, crd)
  // Deleting CRDs as a collection would leave their objects in etcd, and those return when the CRDs do.
  for (const { metadata } of crds) await api.delete(`${crdsPath}/${metadata.name}`)
  await forgetImages(session, fleet)
  for (const object of hubFoundation(fleet).toReversed()) await deleteObject(api, object)
  const left = async (): Promise<string | undefined> =>
    (await api.tryGet(`/api/v1/namespaces/${hubNamespace}`))
      ? 'its namespace is being deleted'
      : hasAny(ownCrds, 'its CRDs are being deleted')
  await waitOn(session, fleet, left, progress)
}

interface Crd {
  metadata: { name: string }
  spec: { group: string; names: { plural: string }; versions: { name: string; storage: boolean }[] }
}

async function dropFinalizers(hub: KubeApi, { spec }: Crd): Promise<void> {
  const group = `/apis/${spec.group}/${spec.versions.find(({ storage }) => storage)?.name}`
  const { items = [] } = (await hub.tryGet<{ items: Manifest[] }>(`${group}/${spec.names.plural}`)) ?? {}
  for (const { metadata } of items) {
    const namespace = metadata.namespace ? `/namespaces/${metadata.namespace}` : ''
    const path = `${group}${namespace}/${spec.names.plural}/${metadata.name}`
    await hub.patch(path, { metadata: { finalizers: null } }).catch(ignoreKubeReason('NotFound'))
  }
}
