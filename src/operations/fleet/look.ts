import { isDeepStrictEqual } from 'node:util'
import { messageOf } from '../../common/errors.ts'
import { isKubeReason, type KubeApi } from '../../controlplane/api.ts'
import {
  hubPaths,
  type PlacedApp,
  placedApps,
  type Registered,
  registeredMembers,
} from '../../fleet/engine-api.ts'
import { hubPrograms } from '../../fleet/hub-objects.ts'
import { apiThrough, type MemberAccess, readAccesses } from '../../fleet/member-access.ts'
import type { SeenFleet } from '../../fleet/plan.ts'
import type { DeclaredFleet } from '../../fleet/records.ts'
import { installedDigest, programsOf } from './hub.ts'
import { lookAtNetwork } from './network.ts'
import type { Reached, Site } from './site.ts'

/** Empty if there is no hub, or it has no engine yet. */
export async function lookAtHub(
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

/** Changes nothing. */
export async function lookAtFleet(site: Site, fleet: DeclaredFleet): Promise<SeenFleet> {
  const hub = site.reached.get(fleet.hub)?.api
  const [{ members, apps }, accesses, { recorded, wanted, isComplete }, programs] = await Promise.all([
    lookAtHub(hub),
    hub && readAccesses(hub),
    lookAtNetwork(site, fleet),
    programsOf(site.operation),
  ])
  const registered = members.map(async ({ name, isDrained }) => {
    const known = await hub?.get<{ status?: { ready?: boolean } }>(`${hubPaths.members}/${name}`)
    const access = known?.status?.ready ? accesses?.get(name) : undefined
    return { name, isDrained, accessFault: await accessFault(access, site.reached.get(name)) }
  })
  return {
    silent: site.silent,
    isNetworkOpen: recorded?.hub === wanted.hub && isDeepStrictEqual(recorded.peers, wanted.peers),
    isFrontDoorCurrent: isComplete && isDeepStrictEqual(recorded?.doors ?? [], wanted.doors),
    isEngineCurrent: (hub && (await installedDigest(hub))) === hubPrograms(fleet, programs).digest,
    registered: await Promise.all(registered),
    apps: new Map(apps.map(({ name, digest }) => [name, digest])),
  }
}

async function accessFault(
  access: MemberAccess | undefined,
  member: Reached | undefined,
): Promise<string | undefined> {
  if (!access) return 'its registration was interrupted'
  if (!member) return undefined
  if (access.server !== member.server || access.caPem !== member.caPem)
    return 'its endpoint or its CA has changed'
  const api = apiThrough(access, 10_000)
  return api
    .get('/api/v1/namespaces/kube-system')
    .then(
      () => undefined,
      (error: unknown) => `the hub’s token does not work: ${messageOf(error)}`,
    )
    .finally(api.close)
}
