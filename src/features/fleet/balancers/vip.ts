import { isDeepStrictEqual } from 'node:util'
import { error, warning } from '../../../base/errors.ts'
import { warn } from '../../../base/events.ts'
import type { Host } from '../../../base/exec/host.ts'
import { structFormat } from '../../../base/format.ts'
import { listOf, objectWith, optional, string, struct } from '../../../base/shape.ts'
import { remoteSoftware } from '../../../clouds/software.ts'
import { connectTo } from '../../../clouds/ssh.ts'
import {
  type FleetBalancerHost,
  fleetBalancerUnits,
  isCurrentOn,
  observeFleetBalancerHost,
  startFleetBalancer,
  stopFleetBalancer,
} from '../../../control-plane/kubeadm/balancer/fleet-balancer.ts'
import { softwareOfHosts } from '../../../control-plane/kubeadm/connect/agents.ts'
import { vipError } from '../../../control-plane/kubeadm/preflight/balancer.ts'
import { prerequisiteProblems } from '../../../control-plane/kubeadm/preflight/prerequisites.ts'
import { firstFrontPort, fleetFrontendShape } from '../../../kube/balancer/fleet-balancer.ts'
import type { Operation } from '../../../operations/operation.ts'
import { andList } from '../../../spec/nearest.ts'
import type { HostSpec } from '../../../spec/types.ts'
import { keys } from '../../../state/store/keys.ts'
import { readRecord } from '../../../state/store/store.ts'
import { readTraits } from '../operations/session.ts'
import type { DeclaredFleet } from '../records.ts'
import { vipCandidates } from '../traits.ts'
import { desiredFrontends, exposedOf, type FleetBalancer } from './balancer.ts'

/** The keepalived priorities allow for this many hosts. */
const maxHosts = 7
/** A host removed while it was down is sent VRRP advertisements for this long, so that it does not claim the VIP. */
const forgetAfterMs = 7 * 86_400_000

type VipHost = ReturnType<typeof vipHostShape>
const vipHostShape = struct({
  member: string,
  /** Kept here, because its cluster may leave the fleet. */
  host: objectWith<HostSpec>({ name: string, address: string }),
  /** Its own address in the VIP's subnet. */
  own: string,
  /** Set if it should no longer run the load balancer, but was unreachable. RFC 3339. */
  leftAt: optional(string),
})

/** The hosts that may be running the load balancer, and its last configuration. */
const recordFormat = structFormat({ keepers: listOf(vipHostShape), doors: listOf(fleetFrontendShape) })

interface Visited extends VipHost {
  ssh: Host
  /** Undefined if it is unreachable. */
  observed: FleetBalancerHost | undefined
}

const isSame = (one: Omit<VipHost, 'own'>) => (other: VipHost) =>
  one.member === other.member && one.host.name === other.host.name

const asRecorded = (some: readonly Visited[]): VipHost[] =>
  some.map(({ member, host, own, leftAt }) => ({ member, host, own, leftAt }))

/**
 * Observes each member's first two declared masters and its spares, if they are in the VIP's subnet. An unreachable host keeps its record.
 * @param isQuick hosts that were removed while they were down are neither contacted nor forgotten
 */
async function visitHosts(operation: Operation, fleet: DeclaredFleet, isQuick = false) {
  const key = keys.frontDoor(fleet.name)
  const recorded = (await readRecord(operation.store, key, recordFormat)) ?? { keepers: [], doors: [] }
  const traits = await readTraits(operation, [fleet])
  const candidates = vipCandidates(fleet.members, traits).slice(0, maxHosts)
  const visit = async ({ member, host, leftAt }: Omit<VipHost, 'own'>): Promise<Visited> => {
    const ssh = connectTo(host, operation)
    const observed =
      isQuick && leftAt
        ? undefined
        : await observeFleetBalancerHost(ssh, fleet.address ?? '').catch(() => undefined)
    const own = observed ? observed.own?.address : recorded.keepers.find(isSame({ member, host }))?.own
    return { member, host, own: own ?? '', ssh, observed }
  }
  const others = recorded.keepers.filter((one) => !candidates.some((candidate) => isSame(candidate)(one)))
  const visited = await Promise.all([...candidates, ...others].map(visit))
  const usable = visited.slice(0, candidates.length).filter(({ own }) => own !== '')
  const staying = exposedOf(fleet).length > 0 ? usable : []
  const leaving = visited.flatMap((one) => {
    const { own = '', leftAt = new Date().toISOString() } = recorded.keepers.find(isSame(one)) ?? {}
    // Another member may have the same host by now.
    const isGone = own === '' || staying.some((other) => other === one || other.own === own)
    return isGone || (!isQuick && !one.observed && Date.now() - Date.parse(leftAt) > forgetAfterMs)
      ? []
      : { ...one, own, leftAt }
  })
  const away = leaving.filter(({ observed }) => !observed)
  return { key, recorded, usable, staying, leaving, away, hosts: [...staying, ...away].map(({ own }) => own) }
}

const namesOf = (some: readonly VipHost[]): string => andList(some.map(({ host }) => host.name))

/** HAProxy and keepalived on the member clusters' masters and spares. It routes to their node ports. */
export const vipBalancer: FleetBalancer = {
  async check({ operation }, fleet) {
    const { recorded, usable } = await visitHosts(operation, fleet)
    const [{ address = '' }, [first]] = [fleet, usable]
    const remedy =
      'Choose an unused address in a subnet shared by the masters of several member clusters on existing hosts.'
    if (!first) return [error('load balancer', `no reachable master is in the subnet of ${address}`, remedy)]
    const problem = recorded.keepers.length === 0 && (await vipError(first.ssh, address))
    if (problem) return [error('load balancer', `${address} ${problem} ${first.host.name}`, remedy)]
    const starting = usable.filter(({ observed }) => observed && observed.haproxy === undefined)
    const unmet = (
      await Promise.all(starting.map(({ ssh }) => prerequisiteProblems(ssh, { needsNft: false })))
    ).flat()
    if (unmet.length > 0) return unmet
    if (usable.some(({ member }) => member !== first.member)) return []
    return [warning('load balancer', `${address} would go down with ${first.member}`, remedy)]
  },

  /** Prefers the Service's own port, if it is free. */
  async choosePort(operation, fleet, port, taken) {
    const listening = (await visitHosts(operation, fleet)).usable.flatMap(
      ({ observed }) => observed?.listening ?? [],
    )
    const isFree = (one: number): boolean =>
      !taken.includes(one) && !['0.0.0.0', '*', '[::]'].some((any) => listening.includes(`${any}:${one}`))
    let other = firstFrontPort
    while (!isFree(other)) other++
    return isFree(port) ? port : other
  },

  async observe(session, fleet, isQuick) {
    const { recorded, staying, leaving, hosts } = await visitHosts(session.operation, fleet, isQuick)
    const { doors, isComplete } = await desiredFrontends(session, fleet, recorded.doors)
    const door = { address: fleet.address ?? '', hosts, doors }
    const isCurrent =
      leaving.every(({ observed }) => !observed) &&
      isDeepStrictEqual(recorded.doors, doors) &&
      staying.every(({ observed }) => !observed || isCurrentOn(observed, door))
    const [holders, unreachable] = [
      staying.filter(({ observed }) => observed?.hasAddress),
      staying.filter(({ observed }) => !observed),
    ]
    const problems = [
      holders.length > 1 &&
        `${namesOf(holders)} hold ${door.address} at the same time. Allow VRRP (IP protocol 112) between them`,
      doors.length > 0 && holders.length === 0 && `no reachable host holds ${door.address}`,
      unreachable.length > 0 && `no response from ${namesOf(unreachable)}`,
    ]
    return { isComplete, isCurrent, problems: problems.filter((problem) => problem !== false) }
  },

  async set(session, fleet) {
    const { store, home, report, stop } = session.operation
    const { key, recorded, staying, leaving, away, hosts } = await visitHosts(session.operation, fleet)
    const { doors } = await desiredFrontends(session, fleet, recorded.doors)
    const door = { address: fleet.address ?? '', hosts, doors }
    const software = softwareOfHosts(remoteSoftware({ cache: home.cache, report, stop }))
    // The record is written first, so that whatever an interrupted command has started is found again.
    await store.put(key, recordFormat.write({ keepers: asRecorded([...staying, ...leaving]), doors }))
    for (const { ssh, observed } of staying)
      if (observed && !isCurrentOn(observed, door)) await startFleetBalancer(ssh, software, observed, door)
    for (const { ssh, observed } of leaving) {
      const message = `${ssh.name} is unreachable, and may claim ${door.address} if it comes back online. If it does, run \`systemctl disable --now ${fleetBalancerUnits.join(' ')}\` on it.`
      if (observed) await stopFleetBalancer(ssh)
      else warn(report, message)
    }
    if (doors.length === 0) await store.delete(key)
    else await store.put(key, recordFormat.write({ keepers: asRecorded([...staying, ...away]), doors }))
  },
}
