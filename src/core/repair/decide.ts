import { repairAfterMs } from '../../spec/repair.ts'
import { ETCD_NAMES, type EtcdName, type InstanceGroupSpec, type Role } from '../../spec/types.ts'
import { dataLoss, describeLoss, type Loss } from '../plan/data-loss.ts'
import type { ComponentName } from '../quorum/components.ts'
import { hasQuorum } from '../quorum/majority.ts'
import { type Clocks, recoveredMs } from './clocks.ts'
import { hasJoined, isBroken, isNodeDown, isOnPurpose, type MachineObservation, problemOf } from './health.ts'
import { predecessorsOf, type RepairHistory, replacementsOf } from './history.ts'

/** What the coordinating master gathers once a machine has been unhealthy for a while. */
export interface Circumstances {
  groups: ReadonlyMap<string, Pick<InstanceGroupSpec['spec'], 'role' | 'size' | 'rawDisks' | 'repair'>>
  /** Why the API's view of nodes is unreliable at the moment. */
  apiTrouble?: string | undefined
  /** Why no worker can join at the moment. */
  joinTrouble?: string | undefined
  /** What an operator is doing to the cluster, or has not finished. */
  operation?: string | undefined
  /** By machine: components that were stopped on purpose. */
  stopped: ReadonlyMap<string, readonly ComponentName[]>
  /** By machine: an external cause that keeps its node from becoming Ready, such as a webhook. */
  obstacles: ReadonlyMap<string, string>
  /** Machines that are blocked by a failed webhook and whose kubelet is unreachable. They may run its pods. */
  silent: ReadonlySet<string>
  /** By machine: what `dataLoss` finds in the cluster's objects. Missing until the workloads process has read them. */
  losses: ReadonlyMap<string, readonly Loss[]>
  /** `serving`: the machines whose members respond and have quorum. */
  etcd: Record<EtcdName, { voters: number; serving: readonly string[] }>
}

export interface Situation extends Circumstances {
  /** The coordinating master. */
  self: string
  machines: readonly MachineObservation[]
  clocks: Clocks
  history: RepairHistory
  /** How long a machine of this cloud may take to start or to restart. */
  bootMs: number
}

export type Repair = 'restart' | 'replace'

export type Verdict = { machine: MachineObservation; problem: string } & (
  | { do: Repair }
  /** The coordinating master never repairs itself. A healthy one takes over. */
  | { do: 'hand-over' }
  /** Its timeout is counting down. */
  | { do: 'wait'; next: Repair; inMs: number }
  /** Its timeout is counting down, but other machines are repaired first. */
  | { do: 'queue'; reason: string }
  /** Its timeout is suspended, and starts over when the reason is gone. */
  | { do: 'leave'; reason: string }
)

/** If this many machines in a row were unhealthy, the next one will be too. */
const maxRounds = 3
const handOverMs = 15_000

/** Decides what happens to each unhealthy machine. docs/reference/repair.md has the rules. */
export function decideRepairs(situation: Situation): Verdict[] {
  const verdicts = situation.machines.flatMap((machine): Verdict[] => {
    const problem = problemOf(machine)
    if (problem === undefined) return []
    const reason =
      whyNever(situation, machine) ?? whyNotNow(situation, machine) ?? whyDataUnknown(situation, machine)
    if (reason !== undefined) return [{ machine, problem, do: 'leave', reason }]
    return [{ machine, problem, ...nextStep(situation, machine) }]
  })
  const queued = new Set([...beyondLimit(situation, 'master'), ...beyondLimit(situation, 'node')])
  return verdicts.map((verdict) => {
    const { machine, problem } = verdict
    if (!queued.has(machine.id) || verdict.do === 'leave' || verdict.do === 'hand-over') return verdict
    const reason =
      machine.role === 'master'
        ? 'masters are repaired one at a time'
        : `workers are repaired ${limitOf(situation, 'node')} at a time`
    return { machine, problem, do: 'queue', reason }
  })
}

function nextStep(
  situation: Situation,
  machine: MachineObservation,
): { do: Repair | 'hand-over' } | { do: 'wait'; next: Repair; inMs: number } {
  if (machine.id === situation.self && countedMs(situation, machine) >= handOverMs) return { do: 'hand-over' }
  const next = nextRepair(situation, machine)
  const inMs = remainingMs(situation, machine)
  return inMs > 0 ? { do: 'wait', next, inMs } : { do: next }
}

/** A step is repeated if the cloud may not have received it. */
function nextRepair({ history }: Situation, { id }: MachineObservation): Repair {
  const step = history.machines[id]
  return step === 'restarted' || step === 'replacing' ? 'replace' : 'restart'
}

const countedMs = ({ clocks }: Situation, { id }: MachineObservation): number =>
  clocks.get(id)?.countedMs ?? 0

const isNewOrRestarted = ({ history }: Situation, machine: MachineObservation): boolean =>
  !hasJoined(machine) || history.machines[machine.id] !== undefined

/** A master's Node is Ready before its agent reports any component, so looking healthy proves little at first. */
function mayBeBooting(situation: Situation, machine: MachineObservation): boolean {
  const { stageMs = 0, healthyMs = 0 } = situation.clocks.get(machine.id) ?? {}
  return isNewOrRestarted(situation, machine) && stageMs < situation.bootMs && healthyMs < recoveredMs
}

function remainingMs(situation: Situation, machine: MachineObservation): number {
  const { groups, history, bootMs } = situation
  const graceMs = isNewOrRestarted(situation, machine) ? bootMs : 0
  const timeoutMs = Math.max(repairAfterMs(groups.get(machine.group) ?? {}), graceMs)
  const backOff = nextRepair(situation, machine) === 'replace' ? 2 ** predecessorsOf(history, machine) : 1
  return timeoutMs * backOff - countedMs(situation, machine)
}

/** Reasons that may persist until an operator acts. Such a machine does not block the queue. */
function whyNever(situation: Situation, machine: MachineObservation): string | undefined {
  const group = situation.groups.get(machine.group)
  if (!group) return `its group ${machine.group} is not declared`
  if (group.repair?.enabled === false) return `repairs are disabled in group ${machine.group}`
  const stopped = situation.stopped.get(machine.id) ?? []
  if (isOnPurpose(machine, stopped)) return `an operator stopped ${stopped.join(', ')}`
  if (nextRepair(situation, machine) === 'restart') return undefined
  const lost = lostWith(situation, machine).filter(({ kind }) => kind !== 'unknown')
  if (lost.some(({ kind }) => kind === 'protected'))
    return `a restart did not help, and group ${machine.group} does not allow replacements`
  if (lost.length > 0) return `a restart did not help, and a replacement would delete ${describeLoss(lost)}`
  const outage = whyOutage(machine, expectedNodes(situation), (one) => isDown(situation, one))
  if (outage) return whyNotNow(situation, machine) ?? `${outage}, so it is not replaced`
  const rounds = replacementsOf(situation.history, machine.group)?.rounds ?? 0
  if (rounds < maxRounds || situation.history.machines[machine.id] === 'replacing') return undefined
  return `${maxRounds} replacements in a row did not help its group; find the cause, then run \`holdfast delete instance\``
}

/** The data that a replacement would lose, unless the group explicitly allows replacements. */
function lostWith({ groups, losses }: Situation, machine: MachineObservation): Loss[] {
  const group = groups.get(machine.group)
  if (group?.repair?.replace) return []
  const inCluster = losses.get(machine.id)
  const data = inCluster
    ? { volumes: [], pods: [], daemons: [] }
    : { unknown: "the coordinating master's workloads process has not responded" }
  return [...dataLoss({ machine, group, data }), ...(inCluster ?? [])]
}

/** Such a machine keeps its place in the queue, because the response usually arrives within seconds. */
function whyDataUnknown(situation: Situation, machine: MachineObservation): string | undefined {
  const lost = nextRepair(situation, machine) === 'replace' ? lostWith(situation, machine) : []
  return lost.length > 0 ? `a replacement would delete ${describeLoss(lost)}` : undefined
}

/** Reasons to think that the machine is not the cause, or that the cluster cannot spare it. */
function whyNotNow(situation: Situation, machine: MachineObservation): string | undefined {
  if (machine.state !== 'running') return 'the cloud is starting or stopping it'
  const masters = ofRole(situation, 'master')
  if (machine.role === 'master' && masters.length === 1) return 'it is the only master'
  const outside = situation.operation ?? situation.apiTrouble
  if (outside !== undefined) return outside
  // Such a webhook makes all nodes flap, and blocks its own pod from being rescheduled. Only a restart recovers it.
  if (maybeServesWebhook(situation, machine))
    return machine.role === 'master' ? whyNoQuorum(situation, machine) : undefined
  if (situation.obstacles.has(machine.id)) return situation.obstacles.get(machine.id)
  if (masters.every(isBroken)) return 'no master is healthy, so the control plane is the likely cause'
  if (machine.role === 'master') return whyNoQuorum(situation, machine)
  // A restart needs no join, and may recover the webhook that blocks joins.
  const needsJoin = machine.node === 'missing' || nextRepair(situation, machine) === 'replace'
  return whySharedCause(situation) ?? (needsJoin ? situation.joinTrouble : undefined)
}

const maybeServesWebhook = (situation: Situation, machine: MachineObservation): boolean =>
  situation.silent.has(machine.id) &&
  nextRepair(situation, machine) === 'restart' &&
  !areMost(situation.silent.size, ofRole(situation, machine.role).length)

/** More than two thirds, and at least two. */
const areMost = (some: number, all: number): boolean => some >= 2 && 3 * some > 2 * all

function whyNoQuorum({ etcd }: Situation, { id }: MachineObservation): string | undefined {
  const weak = ETCD_NAMES.find((name) => {
    const { voters, serving } = etcd[name]
    return !hasQuorum(voters, serving.filter((other) => other !== id).length)
  })
  return weak && `the other masters have no quorum in etcd ${weak}`
}

const expectedNodes = ({ machines, stopped }: Situation): MachineObservation[] =>
  machines.filter((one) => one.state === 'running' && !isOnPurpose(one, stopped.get(one.id) ?? []))

/** Nodes that flap are seldom down in the same observation. */
const isDown = ({ clocks }: Situation, machine: MachineObservation): boolean =>
  isNodeDown(machine) || (clocks.get(machine.id)?.brokenMs ?? 0) > 0

function whySharedCause(situation: Situation): string | undefined {
  const workers = expectedNodes(situation).filter(({ role }) => role === 'node')
  const down = workers.filter((one) => isDown(situation, one)).length
  if (!areMost(down, workers.length)) return undefined
  return `${down} of ${workers.length} workers are down, so the network or the API is the likely cause`
}

const ofRole = ({ machines }: Situation, role: Role): MachineObservation[] =>
  machines.filter((machine) => machine.role === role)

/** One master, or a third of the workers but at least one. */
function limitOf(situation: Situation, role: Role): number {
  if (role === 'master') return 1
  const existing = ofRole(situation, role).filter(({ id }) => situation.history.machines[id] !== 'replacing')
  return Math.max(1, Math.floor(existing.length / 3))
}

/**
 * Unhealthy machines form a queue, and only its head is repaired. A repair keeps its place until the machine or its
 * replacement is healthy, even if the replacement does not exist yet.
 */
function beyondLimit(situation: Situation, role: Role): string[] {
  const { history, obstacles } = situation
  const rank = (machine: MachineObservation): number => {
    const step = history.machines[machine.id]
    if (step !== undefined) return step === 'replacing' ? -1 : 0
    const isJoining = role === 'master' && !hasJoined(machine) && !obstacles.has(machine.id)
    return isJoining || predecessorsOf(history, machine) > 0 ? 1 : 2
  }
  const hasPlace = (machine: MachineObservation): boolean => {
    // It may look healthy until the cloud terminates it.
    if (role === 'master' && history.machines[machine.id] === 'replacing') return true
    const needsTime = isBroken(machine) || (role === 'master' && mayBeBooting(situation, machine))
    if (!needsTime || whyNever(situation, machine) !== undefined) return false
    // A master that is needed for quorum must not block the repair that it is waiting for.
    if (role === 'master' && whyNoQuorum(situation, machine) !== undefined) return false
    return rank(machine) < 2 || whyNotNow(situation, machine) === undefined
  }
  const queue = ofRole(situation, role)
    .filter(hasPlace)
    .map((machine) => ({ id: machine.id, rank: rank(machine), inMs: remainingMs(situation, machine) }))
    .sort((one, other) => one.rank - other.rank || one.inMs - other.inMs || (one.id < other.id ? -1 : 1))
  return queue.slice(Math.max(0, limitOf(situation, role) - missingOf(situation, role))).map(({ id }) => id)
}

/** Terminated machines that the cloud has yet to replace. The declared size may not have been applied yet. */
function missingOf(situation: Situation, role: Role): number {
  if (role === 'master') return Math.max(0, situation.etcd.main.voters - ofRole(situation, role).length)
  return [...situation.groups]
    .filter(([, group]) => group.role === role)
    .map(([name, { size }]) => {
      const had = Math.min(size, replacementsOf(situation.history, name)?.before.length ?? 0)
      return Math.max(0, had - situation.machines.filter(({ group }) => group === name).length)
    })
    .reduce((sum, count) => sum + count, 0)
}

/**
 * Why this machine is probably part of a zone or group outage. A replacement would not fix a partition or a bad
 * rollout, and would destroy the data on its disk.
 * @param machines those that should be ready nodes
 * @param isDown whether a worker is down, or was a moment ago
 */
function whyOutage(
  machine: MachineObservation,
  machines: readonly MachineObservation[],
  isDown: (worker: MachineObservation) => boolean,
): string | undefined {
  const { zone, group, role } = machine
  const inZone = machines.filter((one) => one.zone === zone)
  const isOut = (one: MachineObservation): boolean => (one.role === 'master' ? isNodeDown(one) : isDown(one))
  if (inZone.length >= 2 && inZone.every(isOut)) return `all machines in zone ${zone} are down`
  if (role === 'master') return undefined
  const workersOf = (place: string, some: readonly MachineObservation[]): string | undefined => {
    const workers = some.filter((one) => one.role === 'node')
    const down = workers.filter(isDown).length
    const isShared = down >= 2 && 3 * down >= 2 * workers.length
    return isShared ? `${down} of ${workers.length} workers in ${place} are down` : undefined
  }
  const inGroup = machines.filter((one) => one.group === group)
  return workersOf(`zone ${zone}`, inZone) ?? workersOf(`group ${group}`, inGroup)
}
