import type { Door } from '../../balancer/front-door.ts'
import { peerRoute } from '../../clouds/local/machine/boot.ts'
import { ensureFrontDoor } from '../../clouds/local/network/front-door.ts'
import { type FleetNetwork, readFleetNetwork, writeFleetNetwork } from '../../clouds/local/records/fleets.ts'
import { until } from '../../common/until.ts'
import type { KubeApi } from '../../controlplane/api.ts'
import type { DeclaredFleet, Exposed } from '../../fleet/records.ts'
import type { Site } from './site.ts'

/** A fleet's ways on this host: from the hub to the members, and from the front door to their Services. */

const addressWaitMs = 90_000

async function addressOn(member: KubeApi, { namespace, service }: Exposed): Promise<string | undefined> {
  type Service = { status?: { loadBalancer?: { ingress?: { ip?: string }[] } } }
  const found = await member.tryGet<Service>(`/api/v1/namespaces/${namespace}/services/${service}`)
  return found?.status?.loadBalancer?.ingress?.[0]?.ip
}

/** A member that does not answer keeps its recorded addresses. `isComplete` is false while another has none for a Service. */
export async function lookAtNetwork(
  { operation, reached }: Site,
  { name, hub, members, apps }: DeclaredFleet,
): Promise<{ recorded: FleetNetwork | undefined; wanted: FleetNetwork; isComplete: boolean }> {
  const recorded = await readFleetNetwork(operation.home, name)
  const peers = members.flatMap((member) => {
    const url = URL.parse(reached.get(member)?.server ?? '')
    if (url) return { member, address: url.hostname, port: Number(url.port || 443) }
    return recorded?.peers.find((peer) => peer.member === member) ?? []
  })
  let isComplete = true
  const doors: Door[] = []
  for (const exposed of apps.flatMap((app) => app.exposed)) {
    const { frontPort, port } = exposed
    const former = recorded?.doors.find((door) => door.frontPort === frontPort)?.backends ?? []
    const backends: Door['backends'] = []
    for (const member of members) {
      const api = reached.get(member)?.api
      const address = api
        ? await addressOn(api, exposed)
        : former.find((one) => one.member === member)?.address
      if (address) backends.push({ member, address })
      else if (api) isComplete = false
    }
    doors.push({ frontPort, port, backends })
  }
  return { recorded, wanted: { hub, peers, doors }, isComplete }
}

export async function openNetwork(site: Site, fleet: DeclaredFleet): Promise<void> {
  const { recorded, wanted } = await lookAtNetwork(site, fleet)
  await writeFleetNetwork(site.operation.home, fleet.name, { ...wanted, doors: recorded?.doors ?? [] })
  const cloud = await site.operation.localCloud()
  await cloud.refreshNetwork(fleet.hub)
  // Machines without egress have no default route. Those that boot later get these routes then.
  const { machines, endpoint } = await cloud.observe(fleet.hub)
  for (const { id } of machines.filter(({ state }) => state === 'running'))
    for (const { address } of wanted.peers)
      await (await cloud.host(id)).run(peerRoute(address, endpoint?.address ?? ''))
}

export async function setFrontDoor(
  site: Site,
  fleet: DeclaredFleet,
  progress: (detail: string) => void,
): Promise<void> {
  const { home, report, stop } = site.operation
  const complete = async (isLast: boolean): Promise<boolean> => {
    const { wanted, isComplete } = await lookAtNetwork(site, fleet)
    progress('waiting until each member has an address for each Service')
    if (!isComplete && !isLast && !stop.aborted) return false
    await writeFleetNetwork(home, fleet.name, wanted)
    if (!isComplete)
      report({
        type: 'warning',
        message: `A member has no address for a Service yet. See \`holdfast validate fleet ${fleet.name}\`.`,
      })
    return true
  }
  await until(complete, { timeoutMs: addressWaitMs, everyMs: 500 })
  await ensureFrontDoor(home, fleet.name)
}
