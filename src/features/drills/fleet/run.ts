import { fleetVipUnit } from '../../../base/constants.ts'
import { HoldfastError, messageOf } from '../../../base/errors.ts'
import { asStep, type Progress, type Report, warn } from '../../../base/events.ts'
import { until, untilClear } from '../../../base/until.ts'
import { servingOn } from '../../fleet/status.ts'
import { nowMs, seconds, sleep } from '../clock.ts'
import { all } from '../episode.ts'
import type { MachineFault } from '../faults/fault.ts'
import { watchCpus } from '../heal.ts'
import type { Injector } from '../injector.ts'
import { acknowledged, type WriteRecord } from '../load-generator.ts'
import { shownUrl, startProbe } from '../probe.ts'
import { detectProtocol, startAddressClient } from './address-client.ts'
import { type FleetDrillReport, fleetReportOf, type Recorded, type TimedObservation } from './judge.ts'
import { type FleetObservation, gapLimitOf, graceMs, type KillPlan } from './plan.ts'
import { type FleetTimeline, fleetTimelineOf } from './timeline.ts'

interface FleetDrillContext {
  injector: Injector
  /** The member's machines, and all their addresses. */
  machines: string[]
  addresses: readonly string[]
  observe(): Promise<FleetObservation>
  /** Records which machines may have an active fault. */
  remember(machines: string[]): Promise<void>
  signal: AbortSignal
  probe: URL | undefined
  /** Tests shorten these. */
  timing?: typeof defaultTiming
}

const defaultTiming = {
  pollIntervalMs: 1000,
  returnWithinMs: 5 * 60_000,
  /** The pods of a removed instance terminate after its workload is deleted, so the clients continue for a while. */
  afterwardsMs: 5000,
}

type Held = Pick<Recorded, 'faultMs' | 'cutOffMs' | 'endedMs' | 'during' | 'stoppedEarly'>

/**
 * Partitions a member cluster under client load, waits for the fleet to recover, and evaluates the result.
 * @throws HoldfastError `drill-not-steady`, `drill-stopped`, `fault-failed`
 */
export async function partitionMember(
  context: FleetDrillContext,
  plan: KillPlan,
  report: Report,
): Promise<{ report: FleetDrillReport; timeline: FleetTimeline }> {
  const { machines, probe: url, signal, timing = defaultTiming } = context
  const waitMs = Math.max(timing.returnWithinMs, plan.bounds.fullStrengthMs)
  // Injecting and undoing may take two minutes each.
  const atMostMs = plan.forMs + waitMs + 10 * 60_000
  const clients = await asStep(report, 'drill-steady', 'Wait until every address responds steadily', () =>
    startFleetClients(plan, { url, atMostMs }, report),
  )
  try {
    stopWhenAsked(context, plan)
    const cpuBusy = watchCpus()
    const title = `Partition ${plan.member} for ${plan.forMs / 1000} s`
    const held = await asStep(report, 'drill-fault', title, (progress) =>
      hold(context, plan, clients, progress),
    )
    const healed = await asStep(report, 'drill-heal', 'Wait for full recovery', (progress) =>
      waitForRecovery(context, plan, { sinceMs: held.endedMs, waitMs }, progress),
    )
    await sleep(timing.afterwardsMs, signal)
    const recorded = { machines, ...held, ...healed, ...(await clients.stop()), cpuBusy: cpuBusy() }
    return { report: fleetReportOf(plan, recorded), timeline: fleetTimelineOf(plan, recorded) }
  } finally {
    await clients.stop()
  }
}

/** Injects the fault, observes the fleet and undoes the fault. */
async function hold(
  context: FleetDrillContext,
  plan: KillPlan,
  clients: FleetClients,
  progress: Progress,
): Promise<Held> {
  const { injector, machines, addresses, signal } = context
  // Pod IPs are not exempt, so forwarded traffic is dropped too.
  const fault: MachineFault = {
    kind: 'drop-packets',
    peers: { except: addresses },
    direction: 'both',
    silences: plan.sharedAddress && fleetVipUnit,
  }
  const over = new AbortController()
  await context.remember(machines)
  try {
    const began = await all(machines.map((id) => injector.start(id, { fault, forMs: plan.forMs })))
    const [faultMs, cutOffMs] = [Math.min(...began), Math.max(...began)]
    const during = observeInBackground(context, over.signal, progress)
    for (;;) {
      stopWhenAsked(context, plan)
      const held = { faultMs, cutOffMs, during }
      const atMs = nowMs()
      if (atMs >= faultMs + plan.forMs) return { ...held, endedMs: faultMs + plan.forMs }
      const stoppedEarly = whyToEndEarly(plan, {
        nowMs: atMs,
        faultMs,
        observations: during,
        ...clients.records(),
      })
      if (stoppedEarly) return { ...held, endedMs: atMs, stoppedEarly }
      await sleep(Math.min(250, faultMs + plan.forMs - atMs), signal)
    }
  } finally {
    over.abort()
    await all(machines.map((id) => injector.stop(id)))
    await context.remember([])
  }
}

/**
 * Observes in the background, because an observation waits for the unreachable member and must not delay the end of the
 * fault.
 * @returns a growing list
 */
function observeInBackground(
  { observe, timing = defaultTiming }: FleetDrillContext,
  over: AbortSignal,
  progress: Progress,
): TimedObservation[] {
  const observations: TimedObservation[] = []
  void (async () => {
    while (!over.aborted) {
      const observed = await observe().catch(() => undefined)
      if (observed && !over.aborted) {
        observations.push({ ...observed, atMs: nowMs() })
        progress(
          observed.apps.map((app) => `${app.name} on ${servingOn(app).join(', ') || 'no member'}`).join('; '),
        )
      }
      await sleep(timing.pollIntervalMs, over)
    }
  })()
  return observations
}

/** Waits for the checks that passed before the fault. */
async function waitForRecovery(
  context: FleetDrillContext,
  plan: KillPlan,
  { sinceMs, waitMs }: { sinceMs: number; waitMs: number },
  progress: Progress,
): Promise<Pick<Recorded, 'afterwards' | 'fullStrengthMs' | 'missing'>> {
  const { observe, signal, timing = defaultTiming } = context
  const excused = plan.before.checks.filter(({ ok }) => !ok).map(({ name }) => name)
  const afterwards: TimedObservation[] = []
  let missing: string[] = []
  const lacking = async (): Promise<string[]> => {
    const observed = await observe()
    afterwards.push({ ...observed, atMs: nowMs() })
    return observed.checks
      .filter(({ name, ok }) => !ok && !excused.includes(name))
      .map(({ title, reason }) => `${title}: ${reason}`)
  }
  const obstacle = async (): Promise<string | undefined> => {
    stopWhenAsked(context, plan)
    missing = await lacking().catch((error: unknown) => [messageOf(error)])
    return missing[0]
  }
  await untilClear(obstacle, { timeoutMs: waitMs, everyMs: timing.pollIntervalMs, wakeOn: signal, progress })
  return missing.length > 0
    ? { afterwards, missing }
    : { afterwards, fullStrengthMs: Math.round(nowMs() - sinceMs) }
}

function stopWhenAsked({ signal }: FleetDrillContext, { fleet }: KillPlan): void {
  if (!signal.aborted) return
  throw new HoldfastError('drill-stopped', 'The drill was interrupted, so it has no result', {
    remedy: `See whether the fleet has healed with \`holdfast fleet validate ${fleet} --wait 5m\`.`,
  })
}

/** One client for each address of a fleet, and one for the user's URL. */
interface FleetClients {
  records(): Pick<FleetSituation, 'clients' | 'probe'>
  /** Can be called more than once. */
  stop(): Promise<Pick<Recorded, 'clients' | 'probe'>>
}

const steadyRequests = 20
const steadyTimeoutMs = 15_000

/**
 * Returns once every client has had enough successful responses in a row.
 * @throws HoldfastError `drill-not-steady`
 */
async function startFleetClients(
  { fleet, before }: KillPlan,
  { url, atMostMs }: { url: URL | undefined; atMostMs: number },
  report: Report,
): Promise<FleetClients> {
  const found = await Promise.all(
    before.apps.flatMap(({ name: app, addresses }) =>
      addresses.map(async ({ address }) => ({ app, address, protocol: await detectProtocol(address) })),
    ),
  )
  for (const { app, address } of found.filter(({ protocol }) => !protocol))
    warn(
      report,
      `${app} is not measured at ${address}: it sends no greeting, and responds to neither TLS nor \`GET /\`. Use --probe.`,
    )
  // The probe sends five requests a second.
  const probe = url && (await startProbe(url, Math.ceil(atMostMs / 200)))
  const running = found.flatMap(({ app, address, protocol }) =>
    protocol ? { app, address, protocol, client: startAddressClient(address, protocol, atMostMs) } : [],
  )
  const clients: FleetClients = {
    records: () => ({
      clients: running.map(({ app, client }) => ({ app, records: client.snapshot().records })),
      probe: probe?.snapshot().records,
    }),
    async stop() {
      const [probed, ...results] = await Promise.all([
        probe?.stop(),
        ...running.map(async ({ client, ...about }) => ({ ...about, ...(await client.stop()) })),
      ])
      return { clients: results, probe: url && probed && { url: shownUrl(url), ...probed } }
    },
  }
  const unsteady = () => running.find(({ client }) => client.snapshot().inARow < steadyRequests)
  await until(() => !unsteady(), { timeoutMs: steadyTimeoutMs, everyMs: 100 })
  const failing = unsteady()
  if (!failing) return clients
  await clients.stop()
  const reason = failing.client.snapshot().records.findLast(({ error }) => error)?.error ?? 'too few replies'
  throw new HoldfastError(
    'drill-not-steady',
    `${failing.app} fails at ${failing.address} even before the fault: ${reason}`,
    {
      remedy: `Nothing was changed. Check the application, and \`holdfast fleet validate ${fleet}\`.`,
    },
  )
}

interface FleetSituation {
  nowMs: number
  faultMs: number
  /** Since the fault began. */
  observations: readonly FleetObservation[]
  clients: readonly { app: string; records: readonly WriteRecord[] }[]
  probe: readonly WriteRecord[] | undefined
}

/** Why the fault must be aborted now, if its impact is worse than planned. Pure. */
export function whyToEndEarly(plan: KillPlan, now: FleetSituation): string | undefined {
  const { member, before, bounds } = plan
  const troubles = ({ hub, members }: FleetObservation): string[] => [
    ...(hub.fault ? [`the hub ${hub.name} became unhealthy`] : []),
    ...members.flatMap(({ name, state }) =>
      state === 'down' && name !== member ? `${name} went down too` : [],
    ),
  ]
  // A problem counts only if two observations in a row show it, because a response may just be late.
  const [last = [], previous = []] = now.observations.slice(-2).map(troubles)
  const trouble = last.find((one) => previous.includes(one) && !troubles(before).includes(one))
  if (trouble) return trouble
  const outage = (what: string, records: readonly WriteRecord[], plannedMs: number): string[] => {
    const forMs = now.nowMs - Math.max(now.faultMs, records.findLast(acknowledged)?.endedMs ?? 0)
    return forMs > plannedMs + graceMs ? [`${what} did not respond for ${seconds(forMs)}`] : []
  }
  // The probe may point at any application.
  const ofProbeMs = Math.max(
    bounds.probeGapMs ?? 0,
    bounds.longestGapMs,
    ...before.apps.map(({ name }) => gapLimitOf(plan, name)),
  )
  return [
    ...now.clients.flatMap(({ app, records }) => outage(app, records, gapLimitOf(plan, app))),
    ...(now.probe ? outage('the probe', now.probe, ofProbeMs) : []),
  ][0]
}
