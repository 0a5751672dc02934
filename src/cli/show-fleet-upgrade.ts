import type { FleetUpgrade } from '../features/fleet/upgrade/upgrade.ts'
import type { Cli, CommonOptions } from './context.ts'
import { formatProblems } from './format-error.ts'
import { printData } from './print.ts'

/** @param command what carries out the plan, without `holdfast` */
export function showFleetUpgrade(
  cli: Cli,
  upgrade: FleetUpgrade,
  { output = 'table' }: CommonOptions,
  command: string,
): void {
  if (output !== 'table') {
    printData(cli, upgrade, output)
    return
  }
  const { fleet, state, steps, clusters, problems } = upgrade
  const { bold, dim, yellow } = cli.colours
  const stepsIn = (name: string): string[] =>
    clusters
      .filter(({ cluster }) => cluster === name)
      .flatMap((one) => one.steps.map(({ where, reason }) => dim(`      ${where}: ${reason}`)))
  const [headline, next] =
    state === 'planned'
      ? ['Planned', `Carry out the plan with \`holdfast ${command}\`.`]
      : ['Done', `Fleet ${fleet} works.`]
  const lines = [
    steps.length === 0 ? `Fleet ${fleet} has nothing to upgrade.` : `${headline}: ${steps.length} steps`,
    ...steps.flatMap(({ action, name, reason }) => [
      `  ${yellow('~')} ${bold(name)}: ${reason}`,
      ...(action === 'upgrade-cluster' ? stepsIn(name) : []),
    ]),
    ...formatProblems(problems, cli.colours),
    ...(steps.length > 0 ? [next] : []),
  ]
  cli.io.out(`${lines.join('\n')}\n`)
}
