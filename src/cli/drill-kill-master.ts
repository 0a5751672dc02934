import type { DrillReport } from '../drills/index.ts'
import type { DrillOptions } from '../operations/cluster/drill.ts'
import type { Cli, CommonOptions } from './context.ts'
import { drillReportLines } from './drill-report.ts'
import { createLiveView } from './live/view.ts'
import { needsRunningCluster } from './needs-cluster.ts'
import { printData } from './print.ts'

/** Runs the drill with its live view. */
export async function watchKillMaster(
  cli: Cli,
  name: string,
  options: CommonOptions,
  drill: DrillOptions,
): Promise<DrillReport> {
  const { drillKillMaster } = await import('../operations/cluster/drill.ts')
  const view = createLiveView(cli.io, { title: `${name}: kill the ${drill.which}` })
  return cli
    .operate(options, (operation) =>
      needsRunningCluster(operation, name, () => drillKillMaster(operation, name, drill, view)),
    )
    .finally(() => view.close())
}

/** The same, and prints what it found. */
export async function runKillMaster(
  cli: Cli,
  name: string,
  options: CommonOptions,
  drill: DrillOptions,
): Promise<DrillReport> {
  const report = await watchKillMaster(cli, name, options, drill)
  if (options.output === 'json' || options.output === 'yaml') printData(cli, report, options.output)
  else cli.io.out(`${drillReportLines(report, cli.colours).join('\n')}\n`)
  return report
}
