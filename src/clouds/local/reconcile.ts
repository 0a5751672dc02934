import { emptiestZone } from '../../core/plan/zones.ts'
import type { BalancerTarget } from '../../kube/balancer/render.ts'
import type { Death, LocalCluster, LocalGroup, LocalMachine } from './types.ts'

/**
 * Decides what the local cloud does next for one cluster. Pure: no clock, no randomness, no access to the host.
 *
 * A group maintains its size: a failed machine is terminated and replaced, as in any cloud. The exception is a reboot
 * of the host, detected by a bridge that is on record but no longer exists. The machines themselves did not fail, so
 * they all restart on their own disks.
 */
export interface LocalObservation {
  cluster: LocalCluster
  machines: readonly ObservedMachine[]
  /** False if the record has a network and the host does not. */
  networkThere: boolean
  /** The masters it currently uses; undefined if there is no endpoint. */
  balancer?: { alive: boolean; targets: readonly BalancerTarget[] }
  /** Milliseconds since 1970. */
  now: number
}

export interface ObservedMachine {
  machine: LocalMachine
  alive: boolean
  /** An action on it is in progress. */
  busy?: 'starting' | 'stopping' | 'removing'
}

export type Action =
  /** The host was rebooted: record that these machines restart, then restore the network. */
  | { action: 'recover-network'; restart: string[] }
  | { action: 'start-machine'; group: string; zone: string }
  /** With the same disk and ID. */
  | { action: 'restart-machine'; machine: string }
  /** Stop a machine whose record is already marked for restart. */
  | { action: 'stop-for-restart'; machine: string }
  /** The machine failed. Make sure that all its processes have exited, then remove it. */
  | { action: 'remove-dead'; machine: string }
  | { action: 'terminate-machine'; machine: string; reason: string }
  | { action: 'set-targets'; targets: BalancerTarget[] }
  /** It died, or the host was rebooted. */
  | { action: 'start-balancer' }
  /** Back off until `until`, because the group's machines keep failing right after they start. */
  | { action: 'wait'; group: string; until: number; reason: string }

/** Only machines that fail within this time after boot count towards the group's back-off. */
const quickDeathMs = 20_000
const deathWindowMs = 10 * 60_000
const maxQuickDeaths = 5
const maxBackOffMs = 60_000

/** The actions that can begin now. Those on busy machines wait for the next pass. */
export function reconcile(observed: LocalObservation): Action[] {
  const { cluster, machines } = observed
  if (cluster.network && !observed.networkThere) {
    const restart = machines.filter(({ machine }) => !machine.doomed).map(({ machine }) => machine.id)
    return [{ action: 'recover-network', restart }]
  }
  const actions: Action[] = []
  const groups = Object.values(cluster.groups)
  const surplus = new Map(groups.flatMap((group) => surplusOf(group, machines)))
  for (const one of machines) {
    if (one.busy) continue
    const group = cluster.groups[one.machine.group]
    const action = surplus.get(one.machine.id) ?? nextForMachine(one, group, observed.now)
    if (action) actions.push(action)
  }
  for (const group of groups) actions.push(...startMissing(group, observed))
  const targets = wantedTargets(machines)
  if (observed.balancer?.alive === false) actions.push({ action: 'start-balancer' })
  else if (observed.balancer && !sameTargets(targets, observed.balancer.targets)) {
    actions.push({ action: 'set-targets', targets })
  }
  return actions
}

function nextForMachine(
  observed: ObservedMachine,
  group: LocalGroup | undefined,
  now: number,
): Action | undefined {
  const { machine, alive } = observed
  if (!group)
    return { action: 'terminate-machine', machine: machine.id, reason: `group ${machine.group} is gone` }
  if (machine.doomed) return { action: 'terminate-machine', machine: machine.id, reason: machine.doomed }
  if (machine.restart && alive) return { action: 'stop-for-restart', machine: machine.id }
  if (machine.restart) {
    const wait = backOff(group, now)
    return wait ?? { action: 'restart-machine', machine: machine.id }
  }
  return alive ? undefined : { action: 'remove-dead', machine: machine.id }
}

function startMissing(group: LocalGroup, observed: LocalObservation): Action[] {
  const all = observed.machines.filter(({ machine }) => machine.group === group.name)
  const kept = all.filter(isKept)
  // A master's group never has two machines at a time. Until the old one's processes have exited, it may still hold the
  // seat's volumes.
  const proven = all.filter(({ busy }) => busy !== 'removing')
  const standing = group.role === 'master' ? proven.length : kept.length
  const missing = group.size - standing
  if (missing <= 0) return []
  const wait = backOff(group, observed.now)
  if (wait) return [wait]
  const zones = kept.map(({ machine }) => machine.zone)
  const actions: Action[] = []
  for (let count = 0; count < missing; count++) {
    const zone = emptiestZone(group.zones, zones)
    if (zone === undefined) return actions
    zones.push(zone)
    actions.push({ action: 'start-machine', group: group.name, zone })
  }
  return actions
}

/** Counts towards the group's size: it is running, starting, or will start again. */
const isKept = ({ machine, alive, busy }: ObservedMachine): boolean => {
  if (machine.doomed) return false
  return machine.restart !== undefined || busy === 'starting' || (alive && busy === undefined)
}

/**
 * Machines with outdated settings are removed first, so that a rolling update can shrink the group.
 * Then the newest, because the oldest are known to be stable and do the most work.
 */
function surplusOf(group: LocalGroup, machines: readonly ObservedMachine[]): [id: string, action: Action][] {
  const kept = machines.filter((observed) => observed.machine.group === group.name && isKept(observed))
  const settings = JSON.stringify(group.userData)
  const isCurrent = ({ made }: LocalMachine): number =>
    Number(made === undefined || JSON.stringify(made.userData) === settings)
  const lastNeededFirst = kept
    .map(({ machine }) => machine)
    .sort(
      (one, other) =>
        isCurrent(one) - isCurrent(other) ||
        other.bootedAt.localeCompare(one.bootedAt) ||
        other.id.localeCompare(one.id),
    )
  const reason = `group ${group.name} has ${group.size} machines`
  return lastNeededFirst
    .slice(0, Math.max(0, kept.length - group.size))
    .map(({ id }) => [id, { action: 'terminate-machine', machine: id, reason }])
}

function wantedTargets(machines: readonly ObservedMachine[]): BalancerTarget[] {
  return machines
    .filter((observed) => observed.machine.role === 'master' && !observed.machine.drained && isKept(observed))
    .map(({ machine }) => ({ name: machine.id, address: machine.address }))
}

/** In any order. A machine may come back with another address. */
function sameTargets(some: readonly BalancerTarget[], others: readonly BalancerTarget[]): boolean {
  const words = (targets: readonly BalancerTarget[]) =>
    targets.map(({ name, address }) => `${name}@${address}`)
  return words(some).sort().join() === words(others).sort().join()
}

/** The first replacements start immediately; later ones back off exponentially. */
function backOff(group: LocalGroup, now: number): (Action & { action: 'wait' }) | undefined {
  const quick = quickDeaths(group.deaths ?? [], now)
  const last = quick.at(-1)
  if (!last) return undefined
  const delayMs =
    quick.length >= maxQuickDeaths ? maxBackOffMs : quick.length < 2 ? 0 : 1_000 * 2 ** (quick.length - 2)
  const until = Date.parse(last.at) + delayMs
  if (now >= until) return undefined
  const why = last.reason ? `; last error: ${last.reason}` : ''
  const reason = `${quick.length} machines in group ${group.name} failed within ${quickDeathMs / 1000} s of starting${why}`
  return { action: 'wait', group: group.name, until, reason }
}

/** Ignores timestamps in the future, which were recorded before the clock was set back. */
const quickDeaths = (deaths: readonly Death[], now: number): Death[] =>
  deaths.filter(({ livedMs, at }) => {
    const agoMs = now - Date.parse(at)
    return livedMs < quickDeathMs && agoMs >= 0 && agoMs < deathWindowMs
  })

/** The deaths to keep in the record, including a new one. */
export function withDeath(deaths: readonly Death[] = [], death: Death): Death[] {
  return [...deaths, death].slice(-maxQuickDeaths)
}
