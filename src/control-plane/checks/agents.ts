import { nodeLeasesPath } from '../../base/constants.ts'
import type { Lease } from '../../kube/api/objects.ts'
import {
  copiesPart,
  inUnits,
  policiesPart,
  repairDuty,
  repairsIn,
  workloadsPart,
} from '../../state/store/heartbeats.ts'
import { type Check, failed, passed, warned } from './check.ts'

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
    return warned(`${silent.join('; ')}. ${remedy}`)
  },
}

/** The coordinating master reports machines that have been broken for 15 s. */
export const noRepairs: Check = {
  name: 'repairs',
  title: 'No machine needs a repair',
  async run(context) {
    const { machines } = await context.inventory()
    const masters = machines.filter(({ role }) => role === 'master')
    const heartbeats = await Promise.all(masters.map(({ id }) => context.heartbeat(id)))
    const repairs = repairsIn(heartbeats)
    const notes = [
      ...machines.flatMap(({ id }) => (repairs.has(id) ? [`${id}: ${repairs.get(id)}`] : [])),
      ...heartbeats.flatMap((heartbeat) => {
        const trouble = heartbeat?.waiting[repairDuty]
        return trouble === undefined ? [] : [`${heartbeat?.machine} cannot repair machines: ${trouble}`]
      }),
    ]
    if (notes.length === 0) return passed('no machine is reported as broken')
    return warned(notes.join('; '))
  },
}

export const noManifestCopies: Check = {
  name: 'manifests',
  title: 'Each component has one manifest',
  async run(context) {
    const masters = (await context.inventory()).machines.filter(({ role }) => role === 'master')
    const reports = await Promise.all(masters.map(({ id }) => context.heartbeat(id)))
    const copies = reports.flatMap((report) =>
      report?.waiting[copiesPart] ? [`${report.machine}: ${report.waiting[copiesPart]}`] : [],
    )
    return copies.length > 0 ? warned(copies.join('; ')) : passed('no master reports a copy')
  },
}

const prefix = `${workloadsPart}: `

/**
 * Fails if a machine's workloads process is down or cannot enforce policies. Its other reasons are warnings, because one
 * user's claim or Service can cause them. Agents that have no such process report nothing.
 */
export const workloadsRun: Check = {
  name: 'workloads',
  title: 'holdfast-workloads handles policies, Services and claims',
  async run(context) {
    const machines = (await context.inventory()).machines.filter(({ state }) => state === 'running')
    const reports = await Promise.all(machines.map(({ id }) => context.heartbeat(id)))
    const problems = reports.flatMap((report) =>
      Object.entries(report?.waiting ?? {})
        .filter(([part]) => part === workloadsPart || part.startsWith(prefix))
        .map(([part, why]) => ({
          machine: report?.machine,
          text: part === workloadsPart ? why : `${part.slice(prefix.length)}: ${why}`,
          isFailure: part === workloadsPart || part.startsWith(`${prefix}${policiesPart}`),
        })),
    )
    const failure = problems.find(({ isFailure }) => isFailure)
    const first = failure ?? problems[0]
    if (!first) return passed('no machine reports a problem')
    const reasons = problems.map(({ machine, text }) => `${machine}: ${text}`).join('; ')
    const reason = `${reasons}. See \`holdfast logs ${first.machine} --component workloads\``
    return failure ? failed(reason) : warned(reason)
  },
}
