import { HoldfastError, InvalidInputError } from '../../../base/errors.ts'
import { asStep, type Progress, warn } from '../../../base/events.ts'
import { lostData, refuseLosses } from '../../../core/plan/consent.ts'
import { dataLoss, describeLoss, type Loss } from '../../../core/plan/data-loss.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import { namespacesWithClaims, objectGetter, readDependentClaims } from '../../../kube/api/live-objects.ts'
import type { Operation } from '../../../operations/operation.ts'
import { andList } from '../../../spec/nearest.ts'
import { keys } from '../../../state/store/keys.ts'
import { deleteObject, pathOf, resourceOf } from '../apply-object.ts'
import { baseProfile, hubPaths, marks, workloadProfile } from '../engine-api.ts'
import { appOnHub } from '../hub-objects.ts'
import { appRecordPath } from '../hub-records.ts'
import { isBase, namespaceOf } from '../manifest.ts'
import { revokeHubAccess } from '../member-access.ts'
import { dependantsOf } from '../read-app.ts'
import { type App, type DeclaredFleet, readFleet, writeFleet } from '../records.ts'
import { closeFleetBalancer, setFleetBalancer } from './balancer.ts'
import { clearHub, isTaken, waitOn } from './hub.ts'
import { closeNetwork } from './network.ts'
import { reach, type Session, withFleetLock, withSession } from './session.ts'

function appToDelete({ name: fleet, apps }: DeclaredFleet, name: string): App {
  const app = apps.find((one) => one.name === name)
  if (!app)
    throw new InvalidInputError(
      `${fleet} has no application "${name}"`,
      [],
      `See \`holdfast fleet apps --fleet ${fleet}\`.`,
    )
  const dependants = dependantsOf(app, apps)
  if (dependants.length === 0) return app
  throw new InvalidInputError(
    `The namespaces or CRDs of ${name} are still used by ${andList(dependants)}`,
    [],
    'Delete those applications first.',
  )
}

/** The data that `deleteApp` deletes, on any member. */
export async function dataOfApp(operation: Operation, fleetName: string, name: string): Promise<string[]> {
  const fleet = await readFleet(operation.store, fleetName)
  const app = appToDelete(fleet, name)
  return withSession(operation, [fleet], (session) => dataOnMembers(session, fleet, app))
}

async function dataOnMembers({ reached }: Session, { members }: DeclaredFleet, app: App): Promise<string[]> {
  const found = members.map((member): Loss[] | Promise<Loss[]> => {
    const api = reached.get(member)?.api
    return api ? dataOn(api, app) : [{ kind: 'unknown', name: `${member} is unreachable` }]
  })
  return [...new Set((await Promise.all(found)).flat().map((loss) => describeLoss([loss])))]
}

/** Judges the live objects. The application's own namespace counts only if it has PVCs. */
async function dataOn(api: KubeApi, app: App): Promise<Loss[]> {
  const named = app.objects.map((one) => ({
    ...one,
    metadata: { ...one.metadata, namespace: namespaceOf(one) },
  }))
  const live = await Promise.all(named.map(objectGetter(api)))
  const withClaims = await namespacesWithClaims(api)
  const objects = live.filter((one) => one !== undefined)
  return dataLoss({ objects, claims: await readDependentClaims(api) }).filter(
    ({ kind, name }) => kind !== 'namespace' || withClaims.has(name),
  )
}

/** @throws HoldfastError `fleet-not-ready` while a member is down, because the engine would wait for it forever */
export function deleteApp(operation: Operation, fleetName: string, name: string): Promise<void> {
  return withFleetLock(operation, fleetName, async () => {
    const fleet = await readFleet(operation.store, fleetName)
    const app = appToDelete(fleet, name)
    await withSession(operation, [fleet], async (session) => {
      const unreachable = [...session.silent.keys()]
      if (unreachable.length > 0) {
        throw new HoldfastError(
          'fleet-not-ready',
          `${name} cannot be deleted, because ${andList(unreachable)} did not respond`,
          {
            remedy: `Wait, or remove a failed member with \`holdfast fleet update ${fleetName} --members LIST --yes\`.`,
          },
        )
      }
      const data = await dataOnMembers(session, fleet, app)
      refuseLosses(
        operation,
        data.map((lost) => lostData(`app ${name}`, `this deletes ${lost}`)),
      )
      await asStep(operation.report, 'delete-app', `Delete ${name} from every member`, async (progress) => {
        await removeFromHub(session, fleet, app, progress)
        await deleteBase(session, fleet, app)
        await setFleetBalancer(session, { ...fleet, apps: fleet.apps.filter((one) => one !== app) }, progress)
      })
    })
    await writeFleet(operation.store, { ...fleet, apps: fleet.apps.filter((one) => one !== app) })
  })
}

/** The engine removes the workloads, and leaves the base. */
async function removeFromHub(
  session: Session,
  fleet: DeclaredFleet,
  app: App,
  progress: Progress,
): Promise<void> {
  const { api } = reach(session, fleet.hub)
  const profiles = [workloadProfile, baseProfile].map((named) => `${hubPaths.profiles}/${named(app.name)}`)
  for (const path of profiles) await api.delete(path)
  const isLeft = async (): Promise<boolean> =>
    (await Promise.all(profiles.map((path) => api.tryGet(path)))).some(Boolean)
  await waitOn(
    session,
    fleet,
    async () => ((await isLeft()) ? 'the engine is removing its instances' : undefined),
    progress,
  )
  for (const object of appOnHub(fleet, app, []).objects) await deleteObject(api, object)
  await api.delete(appRecordPath(app.name))
}

async function deleteBase(session: Session, { members }: DeclaredFleet, app: App): Promise<void> {
  for (const { api } of members.map((member) => reach(session, member))) {
    for (const object of app.objects.filter(isBase)) {
      const resource = await resourceOf(api, object)
      const path = resource && pathOf(object, resource)
      if (path && (await api.tryGet(path))?.metadata?.labels?.[marks.app] === app.name) await api.delete(path)
    }
  }
}

/** Keeps the clusters, and leaves applications running where they are. Skips clusters that are down. */
export function deleteFleet(operation: Operation, name: string): Promise<void> {
  const { store, report } = operation
  return withFleetLock(operation, name, async () => {
    const fleet = await readFleet(store, name)
    await withSession(operation, [fleet], async (session) => {
      const hub = session.reached.get(fleet.hub)
      if (hub && !(await isTaken(hub.api, name)))
        await asStep(report, 'clear-hub', `Remove the engine from ${fleet.hub}`, (progress) =>
          clearHub(session, fleet, progress),
        )
      for (const member of fleet.members) {
        const api = session.reached.get(member)?.api
        if (api) await revokeHubAccess(api, name)
      }
      await closeFleetBalancer(session, fleet)
      for (const cluster of session.silent.keys())
        warn(
          report,
          `${cluster} is unreachable, so the fleet's objects remain on it. docs/reference/fleets.md lists them.`,
        )
    })
    await closeNetwork(operation, fleet)
    const last = keys.fleetSpec(name)
    for (const key of await store.list(`${keys.fleet(name)}/`))
      if (key !== last && key !== keys.lock(keys.fleet(name), 'operation')) await store.delete(key)
    await store.delete(last)
  })
}
