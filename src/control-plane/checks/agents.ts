import { nodeLeasesPath } from '../../base/constants.ts'
import { inUnits } from '../../state/store/heartbeats.ts'
import { type Check, passed } from './check.ts'
import type { Lease } from './kube-shapes.ts'

/** Agents report every 20 s, and on AWS every minute. */
const silentMs = 180_000

/**
 * A node stays Ready without its agent, but learns no routes to new nodes. A heartbeat is compared with the Lease of the
 * same machine's kubelet, so clocks need not agree.
 */
export const agentsReport: Check = {
  name: 'agents',
  title: 'The agent of each node reports',
  async run(context) {
    const leases = await context.objects<Lease>(nodeLeasesPath)
    const asked = (await context.inventory()).machines.map(async ({ id }) => {
      const lease = leases.find(({ metadata }) => metadata?.name === id)
      const heartbeat = await context.heartbeat(id)
      const lagMs = Date.parse(lease?.spec?.renewTime ?? '') - Date.parse(heartbeat?.at ?? '')
      return lagMs > silentMs ? [`${id} has not reported for ${inUnits(lagMs)}`] : []
    })
    const silent = (await Promise.all(asked)).flat()
    if (silent.length === 0) return passed('no agent is overdue')
    const remedy = 'Its agent is stopped or cannot write to the state store. See `holdfast logs MACHINE`'
    return { ...passed(`${silent.join('; ')}. ${remedy}`), note: 'warning' }
  },
}
