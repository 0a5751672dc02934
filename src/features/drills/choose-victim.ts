import { createHash } from 'node:crypto'
import { HoldfastError } from '../../base/errors.ts'
import type { Machine } from '../../core/inventory.ts'
import { mayLose } from '../../core/quorum/majority.ts'
import { hostsZone } from '../../spec/types.ts'
import { type Drill, isKill, type Target } from './catalog.ts'
import type { Observation } from './observation.ts'
import { mayLoseMore } from './strength.ts'

/** Returns a number from 0 to 1. */
export type Random = () => number

/** Describes, for each machine, the data that a kill would delete. Machines without such data are omitted. */
export type Losses = ReadonlyMap<string, string>

export interface Choice {
  /** A machine, a zone, `leader` or `follower`. */
  on?: string
  /** If unset, the first candidate is chosen. */
  random?: Random
  /** The address that the drill's client writes to. The machine with this address is never targeted. */
  spared?: string
  /** Proceed even if the fault would break quorum. */
  force?: boolean
  /** Proceed even if the fault deletes data on the machine given in `on`, or etcd's only copy. */
  deletesData?: boolean | undefined
  losses?: Losses
}

export interface Victims {
  /** Masters come first. */
  hit: [Machine, ...Machine[]]
  others: Machine[]
  /** The etcd `main` leader when they were chosen. */
  leader: string
}

export const pick = <T>(items: readonly T[], random: Random | undefined): T | undefined =>
  items[Math.floor((random?.() ?? 0) * items.length)]

/**
 * Chooses the machines that a drill targets. Pure.
 * @throws HoldfastError `drill-no-victim`, or `drill-refused` if the fault would break quorum or lose data
 */
export function chooseVictims(
  cluster: string,
  drill: Drill,
  observation: Observation,
  choice: Choice,
): Victims {
  const masters = observation.inventory.machines.filter(({ role }) => role === 'master').length
  if (masters < 3 && !choice.force && drill.target !== 'worker' && drill.target !== 'masters')
    throw refusal(cluster, drill, 'a drill needs at least three masters', 'Declare three masters')
  if (masters === 1 && drill.fault === 'kill-with-volumes' && !choice.deletesData)
    throw new HoldfastError(
      'drill-refused',
      `Refusing to run ${drill.name} on ${cluster}: it loses etcd's only copy`,
      {
        remedy: 'To accept that loss, add --delete-data.',
      },
    )
  const leader = observation.etcd.main?.leaderMachine
  const validate = `Check \`holdfast validate cluster ${cluster}\` and try again.`
  if (!leader) throw noVictim(drill, 'no master reports itself as the etcd main leader', validate)
  // Sorted by group, so that a seed chooses the same seat again after its machine was replaced.
  const machines = observation.inventory.machines
    .filter(({ state }) => state === 'running')
    .sort((a, b) => `${a.role} ${a.group} ${a.id}`.localeCompare(`${b.role} ${b.group} ${b.id}`))
  if (!choice.force && drill.target === 'zone' && machines.every(({ zone }) => zone === hostsZone))
    throw refusal(
      cluster,
      drill,
      'drills treat all existing hosts as one zone',
      'Run `partition` on one master',
    )
  const all = candidates(drill, machines, observation, choice)
  if (all.length === 0) {
    const what = choice.on ? `${choice.on} is not a valid target` : `no ${drill.target} found`
    throw noVictim(drill, what, `See \`holdfast get machines ${cluster}\`.`)
  }
  const harmless = drill.target === 'masters'
  const allowed = all.filter((some) => harmless || !some.some(({ address }) => address === choice.spared))
  const [first, ...more] = pick(withoutLoss(cluster, drill, allowed, choice), choice.random) ?? []
  if (!first)
    throw noVictim(
      drill,
      "the drill's client writes to that machine",
      'If there are other masters, rerun the drill.',
    )
  const hit: Victims['hit'] = [first, ...more]
  if (!choice.force && !harmless) refuseLossOfQuorum(cluster, drill, observation, hit)
  return { hit, others: machines.filter((machine) => !hit.includes(machine)), leader }
}

/** @throws HoldfastError `drill-refused` if every candidate would lose data */
function withoutLoss(
  cluster: string,
  drill: Drill,
  all: Machine[][],
  { on, deletesData, losses }: Choice,
): Machine[][] {
  const isProtected = ({ id }: Machine): boolean =>
    isKill(drill) && losses?.has(id) === true && !(deletesData && on === id)
  const safe = all.filter((some) => !some.some(isProtected))
  const id = all.flat().find(isProtected)?.id
  if (safe.length > 0 || id === undefined) return safe
  const others = all.length > 1 ? ', and the other candidates have data too' : ''
  throw new HoldfastError(
    'drill-refused',
    `Refusing to run ${drill.name} on ${cluster}: killing ${id} loses ${losses?.get(id)}${others}`,
    {
      remedy: `To accept that loss, run \`holdfast drill run ${drill.name} --cluster ${cluster} --on ${id} --delete-data\`.`,
    },
  )
}

/** Each candidate is a set of machines that are targeted together. */
function candidates(
  drill: Drill,
  machines: readonly Machine[],
  { etcd }: Observation,
  { on, random, losses }: Choice,
): Machine[][] {
  const masters = machines.filter(({ role }) => role === 'master')
  const workers = machines.filter(({ role }) => role !== 'master')
  if (drill.target === 'masters') return on === undefined ? [masters] : []
  const leaders = masters.filter(({ id }) => id === etcd.main?.leaderMachine)
  const followers = masters.filter((machine) => !leaders.includes(machine))
  const quiet = followers.filter(({ id }) => id !== etcd.events?.leaderMachine && !losses?.has(id))
  const usual: Record<Exclude<Target, 'masters'>, Machine[]> = {
    leader: leaders,
    follower: random || quiet.length === 0 ? followers : quiet,
    worker: workers,
    zone: masters,
  }
  const possible =
    drill.target === 'worker'
      ? workers
      : drill.target === 'zone' || drill.name === 'hang-machine'
        ? machines
        : masters
  const named =
    on === 'leader' || on === 'follower'
      ? usual[on]
      : machines.filter(({ id, zone }) => id === on || zone === on)
  const chosen =
    on === undefined ? usual[drill.target] : named.filter((machine) => possible.includes(machine))
  if (drill.target !== 'zone') {
    const ofMasters = chosen.filter(({ role }) => role === 'master')
    return (ofMasters.length > 0 ? ofMasters : chosen).map((machine) => [machine])
  }
  return [...new Set(chosen.map(({ zone }) => zone))].map((name) =>
    machines.filter(({ zone }) => zone === name),
  )
}

function refuseLossOfQuorum(
  cluster: string,
  drill: Drill,
  observation: Observation,
  hit: readonly Machine[],
): void {
  const lost = hit.filter(({ role }) => role === 'master').length
  if (lost === 0 || (mayLoseMore(observation) ?? 0) >= lost) return
  const masters = observation.inventory.machines.filter(({ role }) => role === 'master').length
  if (mayLose(masters, masters) < lost)
    throw refusal(
      cluster,
      drill,
      `zone ${hit[0]?.zone} has ${lost} of ${masters} masters`,
      'Spread the masters over three zones',
    )
  throw refusal(cluster, drill, `losing ${lost === 1 ? 'any master' : `${lost} masters`} would break quorum`)
}

export const refusal = (
  cluster: string,
  { name }: Pick<Drill, 'name'>,
  reason: string,
  remedy = `Wait with \`holdfast validate cluster ${cluster} --wait 5m\``,
): HoldfastError =>
  new HoldfastError('drill-refused', `Refusing to run ${name} on ${cluster}: ${reason}`, {
    remedy: `${remedy}, or use --force.`,
  })

const noVictim = ({ name }: Drill, why: string, remedy: string): HoldfastError =>
  new HoldfastError('drill-no-victim', `Cannot choose a machine for ${name}: ${why}`, { remedy })

export function seededRandom(seed: number): Random {
  let drawn = 0
  return () => createHash('sha256').update(`${seed} ${drawn++}`).digest().readUInt32BE() / 2 ** 32
}
