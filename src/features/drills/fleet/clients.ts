import { HoldfastError } from '../../../base/errors.ts'
import type { Report } from '../../../base/events.ts'
import { until } from '../../../base/until.ts'
import { shownUrl, startProbe } from '../probe.ts'
import { detectProtocol, startAddressClient } from './address-client.ts'
import type { FleetSituation } from './guard.ts'
import type { Recorded } from './judge.ts'
import type { KillPlan } from './plan.ts'

/** One client for each address of a fleet, and one for the user's URL. */
export interface FleetClients {
  records(): Pick<FleetSituation, 'clients' | 'probe'>
  /** Can be called more than once. */
  stop(): Promise<Pick<Recorded, 'clients' | 'probe'>>
}

const steadyRequests = 20
const steadyTimeoutMs = 15_000

/**
 * Returns once each has had enough answers in a row.
 * @throws HoldfastError `drill-not-steady`
 */
export async function startFleetClients(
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
    report({
      type: 'warning',
      message: `${app} is not measured at ${address}: it sends no greeting, and answers neither TLS nor \`GET /\`. Use --probe.`,
    })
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
  const reason = failing.client.snapshot().records.findLast(({ error }) => error)?.error ?? 'too few answers'
  throw new HoldfastError(
    'drill-not-steady',
    `${failing.app} fails at ${failing.address} even before the fault: ${reason}`,
    {
      remedy: `Nothing was changed. Check the application, and \`holdfast fleet validate ${fleet}\`.`,
    },
  )
}
