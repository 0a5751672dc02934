import type { Machine } from '../../core/inventory.ts'
import type { NodeSettings } from '../kubeadm/former-nodes.ts'
import { hasSettings } from './user-settings.ts'

/** A cloud does not say which new machine replaces which old one, so this decides it. Pure. */

/** What a machine leaves to its replacement. Without labels and taints, it says that nothing is to be moved. */
export interface Vacancy extends NodeSettings {
  group: string
  zone: string
  /** The group's machines that are not its replacement. */
  peers: string[]
  /** RFC 3339. */
  savedAt: string
}

export interface KnownNode {
  /** RFC 3339. */
  createdAt: string
  /** The machine whose labels and taints it has got. */
  replaces: string | undefined
}

export type Member = Pick<Machine, 'id' | 'group' | 'zone' | 'state'>

export interface Fleet {
  machines: readonly Member[]
  nodes: ReadonlyMap<string, KnownNode>
  /** By the machine that leaves. */
  vacancies: ReadonlyMap<string, Vacancy>
}

/** The machine that already has this one's labels and taints. */
export const heirOf = ({ machines, nodes }: Fleet, id: string): string | undefined =>
  machines.find((one) => nodes.get(one.id)?.replaces === id)?.id

export const isListed = ({ machines }: Pick<Fleet, 'machines'>, id: string): boolean =>
  machines.some((one) => one.id === id)

/** A machine that has no Node yet is the newest. */
function newestFirst({ nodes }: Fleet, machines: readonly Member[]): Member[] {
  const createdAt = ({ id }: Member): string => nodes.get(id)?.createdAt ?? '9999'
  return machines.toSorted((one, other) => createdAt(other).localeCompare(createdAt(one)))
}

/** A machine in the same zone is worth waiting for, because it can attach the same volumes. */
export function candidatesFor(fleet: Fleet, id: string, { group, zone, peers }: Vacancy): Member[] {
  const { machines, nodes, vacancies } = fleet
  const isFree = ({ id: other }: Member): boolean => {
    const replaced = nodes.get(other)?.replaces
    return other !== id && !vacancies.has(other) && (!replaced || isListed(fleet, replaced))
  }
  const rank = (one: Member): number => 2 * Number(one.zone === zone) + Number(nodes.has(one.id))
  const own = machines.filter((one) => one.group === group && one.state !== 'stopped')
  return newestFirst(
    fleet,
    own.filter((one) => !peers.includes(one.id) && isFree(one)),
  ).sort((one, other) => rank(other) - rank(one))
}

/** The vacancies whose machines are gone, and whose labels and taints no machine has yet. */
const openVacancies = (fleet: Fleet): [string, Vacancy][] =>
  [...fleet.vacancies].filter(([id, one]) => hasSettings(one) && !isListed(fleet, id) && !heirOf(fleet, id))

/** The replacement of each machine that is gone, if it has started. It may have no Node yet. */
export function matchVacancies(fleet: Fleet): Map<string, string> {
  const matched = new Map<string, string>()
  for (const needsZone of [true, false])
    for (const [id, vacancy] of openVacancies(fleet)) {
      const taken = [...matched.values()]
      const found = candidatesFor(fleet, id, vacancy).find(
        (one) =>
          !taken.includes(one.id) &&
          !fleet.nodes.get(one.id)?.replaces &&
          (!needsZone || one.zone === vacancy.zone),
      )
      if (found && !matched.has(id)) matched.set(id, found.id)
    }
  return matched
}

export interface Surge {
  /** The group's declared size. */
  size: number
  /** How many more machines the plan starts first. */
  surge: number
  /** All machines that the plan replaces. */
  leaving: readonly string[]
}

/**
 * The machines of its group that cannot be this one's replacement: all but the surge machines that are still free. It
 * counts what exists now, so an interrupted command finds the same ones.
 */
export function peersOf(fleet: Fleet, { id, group }: Member, { size, surge, leaving }: Surge): string[] {
  const { machines, nodes } = fleet
  const others = machines.filter((one) => one.group === group && one.id !== id)
  const matched = matchVacancies(fleet)
  const unmatched = openVacancies(fleet).filter(([gone, one]) => one.group === group && !matched.has(gone))
  // A machine that stays after all, because its drain was reverted, frees its replacement.
  const isHandedOver = (other: string): boolean => leaving.includes(other) && !!heirOf(fleet, other)
  const serving = others.filter((one) => one.state !== 'stopped' && !isHandedOver(one.id))
  const isFree = (one: Member): boolean => {
    const replaced = nodes.get(one.id)?.replaces
    if (replaced) return isListed(fleet, replaced) && !leaving.includes(replaced)
    return ![...matched.values()].includes(one.id)
  }
  const count = Math.max(0, Math.min(surge, 1 + serving.length + unmatched.length - size))
  const spares = newestFirst(fleet, serving.filter(isFree)).slice(0, count)
  return others.flatMap((one) => (spares.includes(one) ? [] : one.id))
}

/** A group that has all its machines for this long after one was lost has shrunk. */
const keepMs = 3600_000

/**
 * The records that are no longer needed. One stays while its Node exists, or the Node would be recorded again.
 * @param sizes the declared size of each group
 */
export function closedVacancies(fleet: Fleet, sizes: ReadonlyMap<string, number>, nowMs: number): string[] {
  const { machines, nodes, vacancies } = fleet
  const open = new Map(openVacancies(fleet))
  const isComplete = (group: string): boolean => {
    const own = machines.filter((one) => one.group === group)
    return own.length >= (sizes.get(group) ?? 0) && own.every(({ id }) => nodes.has(id))
  }
  return [...vacancies].flatMap(([id, { group, savedAt }]) => {
    const isOld = nowMs - Date.parse(savedAt) > keepMs
    if (isListed(fleet, id)) return isOld ? id : []
    return (open.has(id) ? isOld && isComplete(group) : !nodes.has(id)) ? id : []
  })
}
