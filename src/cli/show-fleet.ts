import type { FleetPlan } from '../features/fleet/operations/change.ts'
import type { FleetHealth } from '../features/fleet/operations/status.ts'
import type { AppStatus } from '../features/fleet/status.ts'
import type { Cli, CommonOptions } from './context.ts'
import { exitCodes } from './exit-codes.ts'
import { formatProblems } from './format-error.ts'
import { printData, printItems, renderTable } from './print.ts'

/** @param next what carries out a plan. Undefined if that has happened. */
export function showFleetPlan(
  cli: Cli,
  plan: FleetPlan,
  { output = 'table' }: CommonOptions,
  next?: string,
): void {
  if (output !== 'table') {
    printData(cli, { ...plan, state: next ? 'planned' : 'done' }, output)
    return
  }
  const { fleet, steps, problems } = plan
  const count = `${steps.length} ${steps.length === 1 ? 'step' : 'steps'}`
  const lines = [
    steps.length === 0 ? `Fleet ${fleet} is up to date.` : `${next ? 'Planned' : 'Done'}: ${count}`,
    ...steps.map(
      ({ action, name, reason }) =>
        `  ${action === 'remove-member' ? cli.colours.red('-') : cli.colours.green('+')} ${cli.colours.bold(name)}: ${reason}`,
    ),
    ...formatProblems(problems, cli.colours),
    ...(next && steps.length > 0 ? [next] : []),
  ]
  cli.io.out(`${lines.join('\n')}\n`)
}

export function showApps(cli: Cli, apps: readonly AppStatus[], options: CommonOptions): void {
  printItems(
    cli,
    options,
    apps,
    ['name', 'clusters', 'address', 'where'],
    ({ name, clusters, addresses, copies }) => [
      name,
      String(clusters),
      addresses.map(({ address }) => address).join(', ') || '-',
      copies.map(({ member, why }) => `${member} (${why})`).join(', ') || 'nowhere',
    ],
  )
}

export function showHealth(
  cli: Cli,
  { fleet, ok, margin, checks }: FleetHealth,
  { output = 'table' }: CommonOptions,
): void {
  cli.exitCode = ok ? exitCodes.ok : exitCodes.notReady
  if (output !== 'table') {
    printData(cli, { fleet, ok, margin, checks }, output)
    return
  }
  cli.io.out(
    renderTable(
      ['check', 'ok', 'reason'],
      checks.map((check) => [check.title, check.ok ? 'yes' : 'NO', check.reason]),
    ),
  )
  const room =
    margin === 0
      ? 'cannot lose another cluster'
      : `can lose ${margin} more ${margin === 1 ? 'cluster' : 'clusters'}`
  cli.io.out(`Fleet ${fleet} ${ok ? 'works' : 'does not fully work'}, and ${room}.\n`)
}
