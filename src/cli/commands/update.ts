import type { Command } from 'commander'
import type { Cli, CommonOptions } from '../context.ts'
import { type DrainFlags, drainSettings, drainWords, withDrainOptions } from '../drain-options.ts'
import { optionsOf, withCommonOptions, withHostKeys, withOutput } from '../options.ts'
import { showPlan } from '../show-plan.ts'
import { exportKubeconfig, validForOption } from './export.ts'

interface UpdateOptions extends CommonOptions, DrainFlags {
  yes?: boolean
  admin?: boolean
  deleteData?: boolean
  validFor?: number
}

const examples = `
Examples:
  holdfast update cluster try           Show the plan
  holdfast update cluster try --yes     Carry it out`

export function registerUpdate(program: Command, cli: Cli): void {
  const update = program
    .command('update')
    .description('Change a cluster to match its declaration.')
    .addHelpText('after', examples)
  const cluster = update
    .command('cluster [NAME]')
    .description('Show the plan. With --yes, carry it out.')
    .addHelpText('after', examples)
  withDrainOptions(withHostKeys(withOutput(withCommonOptions(cluster))))
    .option('-y, --yes', 'carry out the plan')
    .option('--delete-data', 'also remove or upgrade charts if that deletes claims, namespaces or CRDs')
    .option('--admin', 'with --yes: wait until the cluster works, and add it to your kubeconfig')
    .addOption(validForOption())
    .action(async (argument: string | undefined, _: unknown, self: Command) => {
      const options = optionsOf<UpdateOptions>(self)
      const name = await cli.clusterName(argument, options)
      if (!options.yes) {
        const { planCluster } = await import('../../operations/cluster/plan.ts')
        const plan = await cli.operate(options, (operation) => planCluster(operation, name))
        const flags = `${options.admin ? ' --admin' : ''}${plan.charts?.losses?.length ? ' --delete-data' : ''}`
        showPlan(
          cli,
          {
            ...plan,
            command: `update cluster ${name}${drainWords(options)}${flags} --yes`,
          },
          options,
          'planned',
        )
        return
      }
      const { applyCluster } = await import('../../operations/cluster/apply.ts')
      const applied = await cli.operate(options, (operation) =>
        applyCluster(operation, name, {
          drain: drainSettings(options),
          wait: options.admin ?? false,
          deletesData: options.deleteData,
        }),
      )
      showPlan(cli, applied, options, 'done')
      if (options.admin) await exportKubeconfig(cli, name, options)
    })
}
