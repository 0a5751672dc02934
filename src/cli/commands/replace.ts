import type { Command } from 'commander'
import type { Cli, CommonOptions } from '../context.ts'
import {
  type FileOptions,
  fileOption,
  ignoreOption,
  optionsOf,
  withCommonOptions,
  withOutput,
} from '../options.ts'
import { readSources } from '../read-input.ts'
import { showPlan } from '../show-plan.ts'

export function registerReplace(program: Command, cli: Cli): void {
  const replace = program
    .command('replace')
    .description('Replace a declaration with a file, and show what would change.')
    .addOption(fileOption('a Cluster, InstanceGroups or both').makeOptionMandatory())
    .addOption(ignoreOption())
    .addHelpText(
      'after',
      `
Groups that the file does not mention stay as they are.

Examples:
  holdfast get cluster try -o yaml > try.yaml
  holdfast replace -f try.yaml`,
    )
  withOutput(withCommonOptions(replace)).action(async (_: unknown, self: Command) => {
    const options = optionsOf<CommonOptions & FileOptions>(self)
    const sources = await readSources(cli, options.filename ?? [])
    const { replaceDeclared } = await import('../../operations/cluster/replace.ts')
    const { importer } = await import('../../features/importers/translate.ts')
    const { planCluster } = await import('../../operations/cluster/plan.ts')
    const plan = await cli.operate(options, async (operation) => {
      const { cluster, problems } = await replaceDeclared(operation, {
        sources,
        importer: importer({ ignore: options.ignore, name: options.name }),
        cluster: cli.givenName(undefined, options),
      })
      const planned = await planCluster(operation, cluster)
      return { ...planned, problems: [...problems, ...planned.problems] }
    })
    showPlan(cli, plan, options, 'planned')
  })
}
