import { isDeepStrictEqual } from 'node:util'
import { messageOf } from '../../../base/errors.ts'
import { isKubeReason, type KubeApi, kubeApi } from '../../../kube/api/api.ts'
import { objectGetter, readDependentClaims } from '../../../kube/api/live-objects.ts'
import { type PlacedApp, placedApps, type Registered, registeredMembers } from '../engine-api.ts'
import { hubPrograms, versionOf } from '../hub-objects.ts'
import { type AppInstance, observeInstance, whyDrifted, withMissingObjects } from '../instances.ts'
import { namespaceOf, workloadPaths } from '../manifest.ts'
import { type MemberAccess, readAccesses } from '../member-access.ts'
import type { AppLocations } from '../pins.ts'
import type { ObservedFleet } from '../plan.ts'
import type { App, DeclaredFleet, Fleet } from '../records.ts'
import { whyPodsWait } from '../waiting-pods.ts'
import { isBalancerCurrent } from './balancer.ts'
import { installedDigest, whyNotRunning } from './hub.ts'
import { nodesWithoutImages, programsOf } from './hub-images.ts'
import { isNetworkOpen } from './network.ts'
import { isHubRestored } from './restored-hub.ts'
import type { Reached, Session } from './session.ts'

/** Empty if there is no hub, or it has no engine yet. */
export async function observeHub(
  hub: KubeApi | undefined,
): Promise<{ members: Registered[]; apps: PlacedApp[] }> {
  if (!hub) return { members: [], apps: [] }
  try {
    return { members: await registeredMembers(hub), apps: await placedApps(hub) }
  } catch (error) {
    if (!isKubeReason(error, 'NotFound')) throw error
    return { members: [], apps: [] }
  }
}

/** The application's instances on the reachable members. */
export async function instancesOf(
  { reached }: Session,
  { members }: Fleet,
  app: App,
): Promise<Map<string, AppInstance>> {
  const [workloads, version] = [workloadPaths(app.objects), versionOf(app)]
  const found = members.map(async (member): Promise<[string, AppInstance][]> => {
    const api = reached.get(member)?.api
    if (!api) return []
    const copy = await withMissingObjects(api, await observeInstance(api, workloads, version), app.objects)
    const cause = copy.isComplete && copy.problem && (await whyPodsWait(api, workloads))
    return [[member, cause ? { ...copy, problem: `${copy.problem}: ${cause}` } : copy]]
  })
  return new Map((await Promise.all(found)).flat())
}

async function driftedApps(
  session: Session,
  fleet: DeclaredFleet,
  placed: readonly PlacedApp[],
): Promise<Map<string, string>> {
  const drifted = new Map<string, string>()
  for (const app of fleet.apps) {
    const placement = placed.find(({ name }) => name === app.name)
    const why = placement && whyDrifted(placement, await instancesOf(session, fleet, app))
    if (why) drifted.set(app.name, why)
  }
  return drifted
}

/** Undefined if the hub is unreachable, or was restored from a backup. */
const trustedHub = async (session: Session, fleet: Fleet): Promise<KubeApi | undefined> =>
  (await isHubRestored(session.operation, fleet)) ? undefined : session.reached.get(fleet.hub)?.api

/** The reachable members that have an instance. */
export async function membersWith(
  { reached }: Session,
  members: readonly string[],
  app: App,
): Promise<string[]> {
  const found = members.map(async (name) => {
    const api = reached.get(name)?.api
    return api && (await observeInstance(api, workloadPaths(app.objects))).exists ? [name] : []
  })
  return (await Promise.all(found)).flat()
}

/** Owned PVCs on the reachable members. Any workload may have created some. */
async function ownedClaimsOn(
  { reached }: Session,
  members: readonly string[],
  apps: readonly App[],
): Promise<AppLocations['claims']> {
  const found = [...reached]
    .filter(([name]) => members.includes(name))
    .map(async ([name, { api }]) => [name, apps.length > 0 ? await readDependentClaims(api) : []] as const)
  return new Map(await Promise.all(found))
}

async function scaledOn(
  { reached }: Session,
  apps: readonly App[],
): Promise<NonNullable<AppLocations['scaled']>> {
  const declared = apps
    .flatMap(({ objects }) => objects.filter(({ kind }) => kind === 'StatefulSet'))
    .map((one) => ({ ...one, metadata: { ...one.metadata, namespace: namespaceOf(one) } }))
  const found = [...reached].map(async ([name, { api }]) => {
    const live = await Promise.all(declared.map(objectGetter(api)))
    return [name, live.filter((one) => one !== undefined)] as const
  })
  return new Map(await Promise.all(found))
}

/** Where the applications and their data are before a change from `former` to `wanted`. */
export async function observeAppLocations(
  session: Session,
  former: DeclaredFleet,
  wanted: DeclaredFleet,
): Promise<AppLocations> {
  const members = [...new Set([...former.members, ...wanted.members])]
  const { apps: placed } = await observeHub(await trustedHub(session, wanted))
  const found = wanted.apps.map(async (app) => {
    const placement = placed.find(({ name }) => name === app.name)
    const old = former.apps.find(({ name }) => name === app.name) ?? app
    return [
      app.name,
      { placement, running: placement ? [] : await membersWith(session, members, old) },
    ] as const
  })
  const changed = wanted.apps.filter(
    (app) => !former.apps.some(({ objects }) => isDeepStrictEqual(objects, app.objects)),
  )
  return {
    apps: new Map(await Promise.all(found)),
    claims: await ownedClaimsOn(session, members, former.apps),
    scaled: await scaledOn(session, changed),
  }
}

/** Changes nothing. */
export async function observeFleet(session: Session, fleet: DeclaredFleet): Promise<ObservedFleet> {
  const isRestored = await isHubRestored(session.operation, fleet)
  const hub = isRestored ? undefined : session.reached.get(fleet.hub)?.api
  const [{ members, apps }, accesses, isLoadBalancerCurrent] = await Promise.all([
    observeHub(hub),
    hub && readAccesses(hub),
    isBalancerCurrent(session, fleet),
  ])
  const registered = members.map(async ({ name, isDrained, isReady }) => {
    const access = isReady ? accesses?.get(name) : undefined
    return { name, isDrained, accessError: await accessError(access, session.reached.get(name)) }
  })
  const isEngineCurrent =
    hub !== undefined &&
    (await installedDigest(hub)) === hubPrograms(fleet, await programsOf(session, fleet)).digest &&
    (await nodesWithoutImages(session, fleet)).length === 0 &&
    // On a hub that is not local, the images may be gone, for example after a restore.
    (session.traits.get(fleet.hub)?.isLocal === true || (await whyNotRunning(hub)) === undefined)
  return {
    silent: session.silent,
    isNetworkOpen: await isNetworkOpen(session, fleet),
    isLoadBalancerCurrent,
    isEngineCurrent,
    isHubRestored: isRestored,
    registered: await Promise.all(registered),
    drifted: await driftedApps(session, fleet, apps),
    apps: new Map(apps.map(({ name, digest }) => [name, digest])),
  }
}

async function accessError(
  access: MemberAccess | undefined,
  member: Reached | undefined,
): Promise<string | undefined> {
  if (!access) return 'its registration was interrupted'
  if (!member) return undefined
  if (access.server !== member.server || access.caPem !== member.caPem)
    return 'its endpoint or its CA has changed'
  // The token is tested over the operator's connection, which may be a tunnel.
  const api = kubeApi({ ...member.route, token: access.token, timeoutMs: 10_000 })
  return api
    .get('/api/v1/namespaces/kube-system')
    .then(
      () => undefined,
      (error: unknown) => `the hub’s token does not work: ${messageOf(error)}`,
    )
    .finally(api.close)
}
