import { ports } from '../common/constants.ts'
import { HoldfastError, messageOf } from '../common/errors.ts'
import { asStep, type Report } from '../common/events.ts'
import { apiTarget } from './api-client.ts'
import { type ApplicationReport, harmTo, startClients, whatClientsNoticed } from './application.ts'
import { chooseVictim, refuseWhenWeak, type Victim } from './choose-victim.ts'
import { nowMs } from './clock.ts'
import { type Drill, type DrillContext, type DrillMoment, type DrillReport, timingOf } from './drill.ts'
import { waitForStrength } from './heal.ts'
import { look, lookOn, untilSteady } from './look.ts'
import { loseVolumes } from './lose-volumes.ts'
import { deleteNamespace, type MasterReadBack, readBack } from './readback.ts'
import { type Bounds, judge, verdict } from './verdict.ts'
import { startWorkload, type Workload } from './workload.ts'

export interface KillMasterOptions {
  /** `leader` is the current leader of etcd `main`. */
  which: 'leader' | 'follower'
  /** Also delete the seat's volumes before its successor can attach them. */
  loseVolumes?: boolean
}

/** The limits for a single kill. The bench has stricter limits for the median of several. */
export const killMasterBounds = (options: KillMasterOptions): Bounds => ({
  ...(options.which === 'leader' ? { longestGapMs: 3000 } : { failedFraction: 0.01, failedAfterWindow: 0 }),
  fullStrengthMs: options.loseVolumes ? 40_000 : 30_000,
})

/**
 * Kills a master's machine while an independent client writes, waits for full strength, reads everything back through
 * each master and judges the result.
 *
 * @throws HoldfastError `drill-refused` if the kill could cost the quorum, or `drill-not-steady` if writes fail
 * beforehand; neither harms anything. `drill-stopped` after an abort.
 */
export async function killMaster(
  context: DrillContext,
  options: KillMasterOptions,
  report: Report,
): Promise<DrillReport> {
  await refuseWhenWeak(context)
  const { application: url } = context
  if (url === undefined) return killAndMeasure(context, options, report)
  const clients = startClients(url)
  let lost: number | undefined
  const watch = (moment: DrillMoment): void =>
    context.watch?.({
      ...moment,
      application: { workload: clients.snapshot(), lost },
    })
  return killAndMeasure({ ...context, watch }, options, report, async (faultMs) => {
    const noticed = await whatClientsNoticed(url, clients, faultMs)
    if (noticed.verdict.unread.length === 0) lost = noticed.verdict.lost.length
    return noticed
  }).finally(clients.stop)
}

async function killAndMeasure(
  context: DrillContext,
  options: KillMasterOptions,
  report: Report,
  readApplication?: (faultMs: number) => Promise<ApplicationReport>,
): Promise<DrillReport> {
  const { kubeconfig, kubeconfigContext: name } = context
  const target = await apiTarget(kubeconfig, name)
  const { ratePerSecond, afterwardsMs, atLeastMs } = timingOf(context)
  const workload = await startWorkload({ kubeconfig, ratePerSecond, ...(name ? { context: name } : {}) })
  try {
    await asStep(report, 'drill-steady', `Write ${ratePerSecond} times a second until it is steady`, () =>
      untilSteady(context, workload),
    )
    const victim = await chooseVictim(context, options.which)
    if (victim.machine.address === target.host) throw writesToVictim(victim.machine.id)
    const title = `Kill the machine ${victim.machine.id}, ${options.which} of etcd main`
    const fault = { machine: victim.machine.id, atMs: nowMs(), title }
    await asStep(report, 'drill-kill', title, () => kill(context, victim, options, report))
    const replaced = { machine: victim.machine, sinceMs: fault.atMs }
    const healed = await asStep(report, 'drill-heal', 'Full strength again', (progress) =>
      waitForStrength(context, workload, fault, replaced, progress),
    )
    const rest = Math.max(afterwardsMs, fault.atMs + atLeastMs - nowMs())
    await lookOn(context, workload, { phase: 'whole again', fault }, rest)
    const [result, application] = await Promise.all([workload.stop(), readApplication?.(fault.atMs)])
    const read = await asStep(report, 'drill-read-back', 'Read every write back through each master', () =>
      readThroughMasters(context, workload, target),
    )
    const seen = verdict({
      records: result.records,
      endedMs: result.endedMs,
      faultMs: fault.atMs,
      readBack: read,
    })
    await look(context, workload, { phase: 'done', fault, lost: seen.lost.length }, { replaced })
    const bounds = context.bounds ?? killMasterBounds(options)
    const { reasons } = judge(seen, bounds, healed.fullStrengthMs)
    if (application) reasons.push(...harmTo(application.verdict))
    return {
      drill: 'kill-master',
      cluster: context.cluster,
      machine: victim.machine.id,
      ...(victim.seat ? { seat: victim.seat } : {}),
      zone: victim.machine.zone,
      leaderBefore: victim.leader,
      faultAt: new Date(fault.atMs).toISOString(),
      ...healed,
      verdict: seen,
      ...(application ? { application } : {}),
      bounds,
      judgement: { passed: reasons.length === 0, reasons },
    }
  } finally {
    const { namespace } = await workload.stop()
    await deleteNamespace(target, namespace).catch((error: unknown) =>
      report({ type: 'warning', message: messageOf(error) }),
    )
  }
}

/** See `pastVictim` in `src/operations/cluster/drill.ts`. */
const writesToVictim = (machine: string) =>
  new HoldfastError('drill-no-victim', `${machine} was not killed, because the drill's client writes to it`, {
    remedy: 'If there are other masters, run the drill again.',
  })

async function kill(
  context: DrillContext,
  victim: Victim,
  options: KillMasterOptions,
  report: Report,
): Promise<void> {
  await context.cloud.power(victim.machine.id, 'kill')
  if (options.loseVolumes) await loseVolumes(context.cloud, context.cluster, victim.volumes, report)
}

async function readThroughMasters(
  context: DrillContext,
  workload: Workload,
  target: Awaited<ReturnType<typeof apiTarget>>,
): Promise<MasterReadBack[]> {
  const { machines } = await context.cloud.observe(context.cluster)
  const masters = machines.filter((machine) => machine.role === 'master')
  return readBack(
    target,
    masters.map(({ id, address }) => ({ name: id, address, port: ports.apiserver })),
    workload.namespace,
  )
}

export const killMasterDrill: Drill<KillMasterOptions> = {
  name: 'kill-master',
  summary: "Kills a master's machine, the etcd leader's or a follower's, with its volumes or without",
  run: killMaster,
}
