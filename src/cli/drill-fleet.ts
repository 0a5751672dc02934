import { killCluster } from '../features/drills/catalog.ts'
import type { FleetDrillReport } from '../features/drills/fleet/judge.ts'
import {
  chooseMemberOf,
  type KillClusterOptions,
  runKillCluster,
} from '../features/drills/operations/kill-cluster.ts'
import { describeFleetDrill } from '../features/drills/report/fleet.ts'
import { onlyFleet } from './commands/fleet-verbs.ts'
import type { Cli, CommonOptions } from './context.ts'
import { resultLines } from './drill-report.ts'
import { askUnlessLocal, type DrillRun } from './drill-run.ts'
import { asText, printResult } from './print.ts'

/** What `drill run kill-cluster -o json` prints. */
export interface FleetDrillRun extends Omit<DrillRun, 'reports'> {
  reports: FleetDrillReport[]
}

export async function drillFleet(
  cli: Cli,
  options: CommonOptions & { fleet?: string; yes?: boolean; leaveDataBehind?: boolean },
  request: KillClusterOptions,
): Promise<FleetDrillRun> {
  const fleet = options.fleet ?? (await onlyFleet(cli, options))
  const chosen = await cli.operate(options, (operation) => chooseMemberOf(operation, fleet, request))
  if (!options.yes) await askUnlessLocal(cli, chosen.on, options, [killCluster.name])
  const report = await cli.operate(options, (operation) =>
    runKillCluster(operation, fleet, { ...request, ...chosen, leaveDataBehind: options.leaveDataBehind }),
  )
  const run = { cluster: report.cluster, passed: report.judgement.passed, reports: [report], skipped: [] }
  const { title, ...words } = describeFleetDrill(report)
  const lines = resultLines(report, { ...words, headline: cli.colours.bold(title) }, cli.colours)
  printResult(cli, options, run, asText(lines))
  return run
}
