import { messageOf } from '../../base/errors.ts'
import { asStep, type Report, warn } from '../../base/events.ts'
import { type ApiTarget, apiClient, apiTarget } from './api-client.ts'
import { evaluateApplication, startClients } from './application.ts'
import { isKill } from './catalog.ts'
import { nowMs } from './clock.ts'
import { type ConsistencyClients, startConsistencyClients } from './consistency/consistency.ts'
import { type DrillContext, type DrillMoment, type DrillRequest, timingOf } from './drill.ts'
import { type Clients, type Episode, type EpisodeResult, runEpisode, waitForProbe } from './episode.ts'
import { type Measured, type Outcome, outcomeOf } from './judge.ts'
import { createNamespace, type LoadGenerator, newNamespace, startLoadGenerator } from './load-generator.ts'
import { keepObserving, observeAndReport, untilSteady } from './observe.ts'
import { measureCapacity, paceFor } from './pace.ts'
import { shownUrl, startProbe } from './probe.ts'
import { deleteNamespace, type MasterReadBack, readBack } from './readback.ts'
import { isRefusal, nextEpisode, refuseIfDegraded, refuseIfStorageIsDegraded } from './schedule.ts'
import { type Sample, sampleOf } from './timeline.ts'
import { verdict } from './verdict.ts'

/** Enough for the longest drill at the usual rate. */
const maxRequests = 40_000

/**
 * Injects faults while independent clients use the cluster, waits for full recovery, reads everything back through
 * each master and evaluates the result.
 *
 * @throws HoldfastError `drill-refused` if the fault could break quorum, or `drill-not-steady` if writes fail
 * beforehand; neither harms anything. `drill-stopped` after an abort.
 */
export async function runDrill(given: DrillContext, request: DrillRequest, report: Report): Promise<Outcome> {
  await refuseIfDegraded(given, request)
  await refuseIfStorageIsDegraded(given, request)
  const { kubeconfig, namespace = newNamespace() } = given
  const target = await apiTarget(kubeconfig)
  // A dry run, so that a drill without a victim is refused before anything is created.
  await chooseEpisode(given, { ...request, random: undefined }, target)
  const cleanUps: (() => Promise<unknown>)[] = []
  try {
    const probe = given.probe && (await startProbe(given.probe, maxRequests))
    if (probe) cleanUps.push(probe.stop)
    await createNamespace(apiClient(target), namespace)
    cleanUps.push(() => deleteNamespace(target, namespace))
    const timing = timingOf(given)
    const capacity = await (given.measureCapacity ?? measureCapacity)(target, namespace)
    const pace = paceFor(capacity, timing.ratePerSecond)
    const { ratePerSecond } = pace
    const slowdown = timing.ratePerSecond / ratePerSecond
    const application =
      given.application === undefined ? undefined : startClients(given.application, slowdown)
    if (application) cleanUps.push(application.stop)
    const samples: Sample[] = []
    let lostEntries: number | undefined
    const watch = (moment: DrillMoment): void => {
      samples.push(sampleOf(moment.observation))
      const clients = application && { application: { load: application.snapshot(), lost: lostEntries } }
      given.watch?.({ ...moment, ...clients })
    }
    const context = { ...given, watch }
    const load = await startLoadGenerator({ kubeconfig, ratePerSecond, maxRequests, namespace })
    cleanUps.push(load.stop)
    const { consistency } = context
    const slowed = consistency && { ...consistency, pauseMs: consistency.pauseMs * slowdown }
    const checked = slowed && (await startConsistencyClients(target, namespace, slowed))
    if (checked) cleanUps.push(() => checked.stop([]))

    await asStep(report, 'drill-steady', `Warm up with ${ratePerSecond} writes a second`, () =>
      untilSteady(context, load, Math.ceil(timing.steadyWrites / slowdown)),
    )
    const injected = await runEpisodes(context, request, { load, probe }, target, report)
    const faultMs = injected[0].fault.atMs
    const [writes, probed, applicationReport] = await Promise.all([
      load.stop(),
      probe?.stop(),
      application && evaluateApplication(given.application ?? '', application, faultMs),
    ])
    if (applicationReport?.verdict.unread.length === 0) lostEntries = applicationReport.verdict.lost.length
    const found = await verifyWrites(context, load, checked, target, report)
    const result = verdict({ ...writes, faultMs, readBack: found.read })
    const last = injected.at(-1) ?? injected[0]
    const { observation } = await observeAndReport(context, load, {
      phase: 'done',
      fault: last.fault,
      lost: result.lost.length,
    })
    const measured: Measured = {
      injected,
      pace,
      writes,
      verdict: result,
      samples,
      after: observation,
      ...found.checked,
    }
    if (applicationReport) measured.application = applicationReport
    if (probed && given.probe) measured.probe = { url: shownUrl(given.probe), ...probed }
    return outcomeOf(context.cluster, request, measured)
  } finally {
    for (const cleanUp of cleanUps.reverse())
      await cleanUp().catch((error: unknown) => warn(report, messageOf(error)))
  }
}

async function chooseEpisode(
  context: DrillContext,
  request: DrillRequest,
  target: ApiTarget,
): Promise<Episode> {
  const { cloud, cluster, observer, lossesOn, spared = target.host } = context
  const mayKill = request.drill === 'random' || isKill(request.drill)
  const losses = mayKill ? await lossesOn?.((await cloud.observe(cluster)).machines) : undefined
  // Finding the losses may take seconds, so the leader is observed afterwards.
  return nextEpisode({ ...context, losses }, request, await observer.observe(), spared)
}

/** Runs one fault or, with `random`, one at a time until time runs out or the cluster fails to heal. */
async function runEpisodes(
  context: DrillContext,
  request: DrillRequest,
  clients: Clients,
  target: ApiTarget,
  report: Report,
): Promise<[EpisodeResult, ...EpisodeResult[]]> {
  const { afterwardsMs, atLeastMs } = timingOf(context)
  const one = async (): Promise<EpisodeResult> => {
    const injected = await runEpisode(context, clients, await chooseEpisode(context, request, target), report)
    const { fault } = injected
    const rest = Math.max(afterwardsMs, fault.kills ? fault.atMs + atLeastMs - nowMs() : 0)
    await keepObserving(context, clients.load, { phase: 'recovered', fault }, rest)
    return (await waitForProbe(context, clients, injected, report))
      ? injected
      : { ...injected, isProbeDown: true }
  }
  if (request.drill !== 'random') return [await one()]
  const endMs = nowMs() + (request.forMs ?? 0)
  const all: EpisodeResult[] = []
  const mayGoOn = (last: EpisodeResult): boolean =>
    nowMs() < endMs && !last.stoppedEarly && !last.missing && !last.isProbeDown
  for (let last: EpisodeResult | undefined, refusals = 0; !last || mayGoOn(last); last = all.at(-1)) {
    // A machine may refuse a fault, and the cluster may briefly appear degraded.
    const allowed = last ? refuseIfStorageIsDegraded(context, request) : Promise.resolve()
    await allowed.then(one).then(
      (injected) => all.push(injected),
      async (error: unknown) => {
        if (!isRefusal(error) || (all.length === 0 && ++refusals > 10)) throw error
        report({ type: 'note', message: messageOf(error) })
        await keepObserving(context, clients.load, { phase: 'recovered' }, afterwardsMs)
      },
    )
  }
  return all as [EpisodeResult, ...EpisodeResult[]]
}

async function verifyWrites(
  { cloud, cluster, observer }: DrillContext,
  load: LoadGenerator,
  clients: ConsistencyClients | undefined,
  target: ApiTarget,
  report: Report,
): Promise<{ read: MasterReadBack[]; checked: Pick<Measured, 'consistency' | 'history'> }> {
  const checked = clients
    ? await asStep(report, 'drill-history', 'Check the history and the watches', () =>
        clients.stop(load.snapshot().records),
      )
    : {}
  const read = await asStep(
    report,
    'drill-read-back',
    'Read every write back through each master',
    async () => {
      const masters = (await cloud.observe(cluster)).machines.filter(({ role }) => role === 'master')
      const read: MasterReadBack[] = []
      for (const master of masters) {
        const own = await observer.ownApiserver(master).catch((error: unknown) => {
          read.push({ master: master.id, error: messageOf(error) })
        })
        if (own) read.push(...(await readBack(target, [{ name: master.id, ...own }], load.namespace)))
      }
      return read
    },
  )
  return { read, checked }
}
