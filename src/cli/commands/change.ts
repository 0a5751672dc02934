import type { Command } from 'commander'
import { InvalidInputError } from '../../base/errors.ts'
import type { ChangeOptions, changeCluster, ShownChange } from '../../operations/cluster/change.ts'
import type { Declaration } from '../../spec/types.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { type DrainFlags, drainSettings, drainWords, withDrainOptions } from '../drain-options.ts'
import { durationMs, optionsOf, wholeNumber, withCommonOptions, withOutput } from '../options.ts'
import { showPlan } from '../show-plan.ts'

/** Options of every command that changes a running cluster. */
export interface ChangeFlags extends CommonOptions, DrainFlags {
  yes?: boolean
  validationTimeout?: number
}

export const withChangeOptions = (command: Command): Command =>
  withDrainOptions(withOutput(withCommonOptions(command)))
    .option('-y, --yes', 'carry out the plan')
    .option(
      '--validation-timeout <duration>',
      'how long to wait for each new machine (default: 10m)',
      durationMs,
    )

/**
 * Shows the plan for a change, or carries it out with `--yes`. `command` is what the user would type, without
 * `--yes`.
 */
export async function planOrChange(
  cli: Cli,
  options: ChangeFlags,
  { cluster, command, change = (same) => same, replace, run }: Change,
): Promise<void> {
  const { changeCluster } = await import('../../operations/cluster/change.ts')
  const carryOut = options.yes ?? false
  const completeWithinMs = options.validationTimeout
  const plan = await cli.operate(options, (operation) =>
    (run ?? changeCluster)(operation, cluster, change, {
      carryOut,
      replace,
      completeWithinMs,
      drain: drainSettings(options),
    }),
  )
  const state = !carryOut ? 'planned' : plan.mayBeIncomplete ? 'done' : 'complete'
  showPlan(cli, { ...plan, command: `${command}${drainWords(options)} --yes` }, options, state)
}

interface Change extends Pick<ChangeOptions, 'replace'> {
  cluster: string
  command: string
  change?: (declaration: Declaration) => Declaration
  /** Takes the place of `changeCluster`. */
  run?: (...words: Parameters<typeof changeCluster>) => Promise<ShownChange>
}

export function registerScale(program: Command, cli: Cli): void {
  const examples = `
Masters are added and removed one at a time while the cluster runs.

Examples:
  holdfast scale cluster try --masters 3           Show the plan
  holdfast scale cluster try --masters 3 --yes     Make one master highly available
  holdfast scale cluster try --workers 5 --yes`
  const scale = program
    .command('scale')
    .description('Change how many masters or workers a cluster has.')
    .addHelpText('after', examples)
  const cluster = scale
    .command('cluster [NAME]')
    .description('Show the plan. With --yes, carry it out.')
    .option('--masters <count>', 'number of masters: 1, 3, 5 or 7', wholeNumber)
    .option('--workers <count>', 'number of workers', wholeNumber)
    .addHelpText('after', examples)
  withChangeOptions(cluster).action(async (argument: string | undefined, _: unknown, self: Command) => {
    const options = optionsOf<ChangeFlags & { masters?: number; workers?: number }>(self)
    const { masters, workers } = options
    if (masters === undefined && workers === undefined)
      throw new InvalidInputError('How many?', [], 'Add --masters 3, or --workers 5.')
    const name = await cli.clusterName(argument, options)
    const { withMasters, withWorkers } = await import('../../spec/change.ts')
    const words = [
      ...(masters === undefined ? [] : [` --masters ${masters}`]),
      ...(workers === undefined ? [] : [` --workers ${workers}`]),
    ]
    await planOrChange(cli, options, {
      cluster: name,
      command: `scale cluster ${name}${words.join('')}`,
      change: (declaration) => {
        const changed = masters === undefined ? declaration : withMasters(declaration, masters)
        return workers === undefined ? changed : withWorkers(changed, workers)
      },
    })
  })
}
