import { nodeLeasesPath } from '../../../base/constants.ts'
import type { Lease } from '../../../kube/api/objects.ts'
import type { Role } from '../../../spec/types.ts'
import {
  copiesPart,
  dryRunPart,
  type Heartbeat,
  inUnits,
  recreatedPart,
  repairDuty,
  repairsIn,
  stuckPart,
  workloadsPart,
} from '../../../state/store/heartbeats.ts'
import { type Check, failed, outcome, passed } from '../../checks/check.ts'
import type { CheckContext } from '../../checks/context.ts'
import { dryRunNotes, reportedErrors } from '../../checks/rules.ts'

export async function masterHeartbeats(context: CheckContext): Promise<Heartbeat[]> {
  const masters = (await context.inventory()).machines.filter(({ role }) => role === 'master')
  return (await Promise.all(masters.map(({ id }) => context.heartbeat(id)))).flatMap((one) => one ?? [])
}

/** Agents report every 20 s, and on AWS every minute. */
const heartbeatTimeoutMs = 180_000

/**
 * The agents' reports, and the machines whose report is missing or old. Silence does not mean that all is well.
 * A report is compared with the Lease of the same machine's kubelet, so clocks need not agree.
 */
export async function agentReports(
  context: CheckContext,
  role?: Role,
): Promise<{ reports: Heartbeat[]; unchecked: string[] }> {
  const machines = (await context.inventory()).machines.filter(
    (one) => one.state === 'running' && one.role === (role ?? one.role),
  )
  // Reports matter most while the API is down.
  const leases = await context.objects<Lease>(nodeLeasesPath).catch(() => [])
  const reports = await Promise.all(machines.map(({ id }) => context.heartbeat(id)))
  const unchecked = machines.flatMap(({ id }, at) => {
    const report = reports[at]
    if (!report) return `${id} has not reported yet`
    const renewed = leases.find(({ metadata }) => metadata?.name === id)?.spec?.renewTime
    const lagMs = (renewed ? Date.parse(renewed) : Date.now()) - Date.parse(report.at)
    return lagMs > heartbeatTimeoutMs ? `${id} has not reported for ${inUnits(lagMs)}` : []
  })
  return {
    reports: reports.flatMap((one) => one ?? []),
    unchecked: machines.length > 0 ? unchecked : ['no machine is running'],
  }
}

/** A node stays Ready without its agent, but learns no routes to new nodes. */
export const agentsReport: Check = {
  name: 'agents',
  title: 'All agents are reporting',
  async run(context) {
    const { unchecked } = await agentReports(context)
    if (unchecked.length === 0) return passed('no agent is overdue')
    const remedy = 'Its agent is stopped or cannot write to the state store. See `holdfast logs MACHINE`'
    return failed(`${unchecked.join('; ')}. ${remedy}`)
  },
}

/** The coordinating master reports machines that have been unhealthy for 15 s. */
export const noRepairs: Check = {
  name: 'repairs',
  title: 'No machine needs repair',
  async run(context) {
    const { machines } = await context.inventory()
    const { reports: heartbeats, unchecked } = await agentReports(context, 'master')
    const repairs = repairsIn(heartbeats)
    const notes = [
      ...machines.flatMap(({ id }) => (repairs.has(id) ? [`${id}: ${repairs.get(id)}`] : [])),
      ...heartbeats.flatMap(({ machine, waiting }) =>
        repairDuty in waiting ? `${machine} cannot repair machines: ${waiting[repairDuty]}` : [],
      ),
    ]
    return outcome(notes, 'no machine is reported as unhealthy', { unchecked })
  },
}

/** What agents have given up or cannot finish, and what they would do without a dry run. */
export const automaticActions: Check = {
  name: 'actions',
  title: 'Agents act on what they find',
  async run(context) {
    const { reports, unchecked } = await agentReports(context)
    const notes = reports.flatMap(({ machine, waiting }) =>
      Object.entries(waiting).flatMap(([part, why]) =>
        part.startsWith(stuckPart('')) || part.startsWith(dryRunPart('')) || part === recreatedPart
          ? `${machine}: ${part}: ${why}`
          : [],
      ),
    )
    return outcome(notes, 'no agent has given up', {
      unchecked,
      risks: dryRunNotes(context.declaration.cluster),
    })
  },
}

export const noManifestCopies: Check = {
  name: 'manifests',
  title: 'Each component has one manifest',
  async run(context) {
    const { reports, unchecked } = await agentReports(context, 'master')
    return outcome(reportedErrors(reports, copiesPart), 'no master reports a duplicate', { unchecked })
  },
}

const prefix = `${workloadsPart}: `

/** Agents without a workloads process report nothing. */
export const workloadsRun: Check = {
  name: 'workloads',
  title: 'holdfast-workloads handles policies, Services and PVCs',
  async run(context) {
    const { reports, unchecked } = await agentReports(context)
    const problems = reports.flatMap(({ machine, waiting }) =>
      Object.entries(waiting)
        .filter(([part]) => part === workloadsPart || part.startsWith(prefix))
        .map(([part, why]) => ({
          machine,
          text: part === workloadsPart ? why : `${part.slice(prefix.length)}: ${why}`,
        })),
    )
    const [first] = problems
    if (!first) return outcome([], 'no machine reports a problem', { unchecked })
    const reasons = problems.map(({ machine, text }) => `${machine}: ${text}`).join('; ')
    return failed(`${reasons}. See \`holdfast logs ${first.machine} --component workloads\``)
  },
}
