import type { Machine, Volume } from '../clouds/cloud.ts'
import { HoldfastError } from '../common/errors.ts'
import { until } from '../common/until.ts'
import { type DrillContext, timingOf } from './drill.ts'
import { wantedMasters } from './look.ts'
import type { Observation } from './observation.ts'
import { lacksOnlyLeases, mayLoseMore, missingStrength } from './strength.ts'

export interface Victim {
  machine: Machine
  /** The seat whose volumes it has. */
  seat?: string
  volumes: Volume[]
  /** The leader of etcd `main` when the victim was chosen. */
  leader: string
}

/**
 * Refuses a kill that could cost the quorum or would measure nothing.
 * @throws HoldfastError `drill-refused`, with what is not at full strength
 */
export async function refuseWhenWeak(context: DrillContext): Promise<void> {
  if (context.force) return
  const { leasesTimeoutMs, observeEveryMs } = timingOf(context)
  const strong = async (isLast: boolean): Promise<Observation | undefined> => {
    const observation = await context.observer.observe()
    const expected = { masters: wantedMasters(observation) }
    const missing = missingStrength(observation, expected)
    if (missing.length === 0) return observation
    if (lacksOnlyLeases(observation, expected) && !isLast) return undefined
    throw refusal(context, `it is not at full strength (${missing.join('; ')})`)
  }
  refuseTooFew(
    context,
    (await until(strong, { timeoutMs: leasesTimeoutMs, everyMs: observeEveryMs })) as Observation,
  )
}

function refuseTooFew(context: DrillContext, observation: Observation): void {
  if ((mayLoseMore(observation) ?? 0) >= 1) return
  const masters = observation.inventory.machines.filter(({ role }) => role === 'master').length
  if (masters < 3) throw refusal(context, 'a drill needs at least three', 'Declare three masters')
  throw refusal(context, 'losing any master would lose the quorum')
}

const refusal = (
  { cluster }: DrillContext,
  reason: string,
  remedy = `Wait with \`holdfast validate cluster ${cluster} --wait 5m\``,
) =>
  new HoldfastError('drill-refused', `Refusing to kill a master of ${cluster}: ${reason}`, {
    remedy: `${remedy}, or use --force.`,
  })

/**
 * Chooses the machine to kill by the current leaders: either the leader of etcd `main`, or a master that leads
 * neither etcd cluster. If there is no such master, one that does not lead `main`.
 * @throws HoldfastError `drill-no-victim`, or `drill-refused` if a master was lost since the drill began
 */
export async function chooseVictim(context: DrillContext, which: 'leader' | 'follower'): Promise<Victim> {
  const observation = await context.observer.observe()
  const { inventory, etcd } = observation
  const leader = etcd.main?.leaderMachine
  const masters = inventory.machines
    .filter((machine) => machine.role === 'master' && machine.state === 'running')
    .sort((a, b) => a.id.localeCompare(b.id))
  const followers = masters.filter((machine) => machine.id !== leader)
  const machine =
    which === 'leader'
      ? masters.find((candidate) => candidate.id === leader)
      : (followers.find((candidate) => candidate.id !== etcd.events?.leaderMachine) ?? followers[0])
  if (!leader || !machine) {
    const why = leader ? `there is no ${which}` : 'no master says that it leads etcd main'
    throw new HoldfastError('drill-no-victim', `No master of ${context.cluster} can be chosen: ${why}`, {
      remedy: `Check \`holdfast validate cluster ${context.cluster}\` and try again.`,
    })
  }
  if (!context.force) refuseTooFew(context, observation)
  const volumes = inventory.volumes.filter((volume) => volume.attachedTo === machine.id)
  const seat = volumes[0]?.seat
  return { machine, ...(seat ? { seat } : {}), volumes, leader }
}
