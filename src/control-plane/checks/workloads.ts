import { policiesPart, workloadsPart } from '../../state/store/heartbeats.ts'
import { type Check, failed, passed } from './check.ts'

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
    const said = reports.flatMap((report) =>
      Object.entries(report?.waiting ?? {})
        .filter(([part]) => part === workloadsPart || part.startsWith(prefix))
        .map(([part, why]) => ({
          machine: report?.machine,
          text: part === workloadsPart ? why : `${part.slice(prefix.length)}: ${why}`,
          isFailure: part === workloadsPart || part.startsWith(`${prefix}${policiesPart}`),
        })),
    )
    const failure = said.find(({ isFailure }) => isFailure)
    const first = failure ?? said[0]
    if (!first) return passed('no machine reports a problem')
    const reasons = said.map(({ machine, text }) => `${machine}: ${text}`).join('; ')
    const reason = `${reasons}. See \`holdfast logs ${first.machine} --component workloads\``
    return failure ? failed(reason) : { ok: true, reason, note: 'warning' }
  },
}
