import type { Command } from 'commander'
import { InvalidInputError } from '../../base/errors.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { pickGroups } from '../groups.ts'
import { optionsOf, withCommonOptions, withOutput } from '../options.ts'
import { printData } from '../print.ts'
import { showPlan } from '../show-plan.ts'
import { type ChangeFlags, planOrChange, withChangeOptions } from './change.ts'

interface DeleteOptions extends CommonOptions {
  yes?: boolean
  keepVolumes?: boolean
}

const examples = `
Backups, assets and installed packages stay. If a deletion is interrupted, run it again.

Examples:
  holdfast delete cluster try           Show what would be deleted
  holdfast delete cluster try --yes     Delete it with its data`

export function registerDelete(program: Command, cli: Cli): void {
  const remove = program
    .command('delete')
    .description('Delete a cluster, an instance group or a machine.')
    .addHelpText('after', examples)
  const cluster = remove
    .command('cluster [NAME]')
    .description('Show what would be deleted. With --yes, delete it.')
    .addHelpText('after', examples)
  withOutput(withCommonOptions(cluster))
    .option('-y, --yes', 'delete the cluster and its data')
    .option('--keep-volumes', 'keep its data and declaration, so that `update cluster` brings it back')
    .action(async (argument: string | undefined, _: unknown, self: Command) => {
      const options = optionsOf<DeleteOptions>(self)
      const name = cli.givenName(argument, options)
      if (name === undefined) {
        throw new InvalidInputError(
          'Name the cluster to delete',
          [],
          'Use `holdfast delete cluster NAME --yes`.',
        )
      }
      const { deleteCluster, planDeletion, unkeptData } = await import('../../operations/cluster/delete.ts')
      if (!options.yes) {
        const { steps, problems } = await cli.operate(options, async (operation) => ({
          steps: await planDeletion(operation, name, options),
          problems: options.keepVolumes ? await unkeptData(operation, name) : [],
        }))
        showPlan(
          cli,
          { cluster: name, steps, problems, keepsVolumes: options.keepVolumes },
          options,
          'deletion',
        )
        return
      }
      await cli.operate(options, (operation) => deleteCluster(operation, name, options))
      const { output = 'table' } = options
      if (output !== 'table')
        printData(cli, { cluster: name, state: options.keepVolumes ? 'declared' : 'gone' }, output)
      else if (options.keepVolumes)
        cli.io.out(
          `Deleted the machines of ${cli.colours.bold(name)}. Its volumes are kept: \`holdfast update cluster ${name} --yes\` brings it back.\n`,
        )
      else cli.io.out(`Deleted cluster ${cli.colours.bold(name)}.\n`)
    })
  registerDeleteGroup(remove, cli)
  registerDeleteInstance(remove, cli)
}

function registerDeleteGroup(remove: Command, cli: Cli): void {
  const group = remove
    .command('instancegroup <GROUP>')
    .alias('ig')
    .description('Show what removing an instance group changes. With --yes, remove it and its machines.')
    .addHelpText('after', '\nExamples:\n  holdfast delete ig gpu --name try --yes')
  withChangeOptions(group).action(async (wanted: string, _: unknown, self: Command) => {
    const options = optionsOf<ChangeFlags>(self)
    const cluster = await cli.clusterName(undefined, options)
    const [{ withoutGroup }, { listGroups }] = await Promise.all([
      import('../../spec/change.ts'),
      import('../../operations/cluster/lists.ts'),
    ])
    pickGroups(cluster, await listGroups(await cli.store(options), cluster), [wanted])
    await planOrChange(cli, options, {
      cluster,
      command: `delete ig ${wanted} --name ${cluster}`,
      change: (declaration) => withoutGroup(declaration, wanted),
    })
  })
}

function registerDeleteInstance(remove: Command, cli: Cli): void {
  const instance = remove
    .command('instance <MACHINE>')
    .alias('machine')
    .description('Replace one machine: its group creates a new one. Data on its own disks is lost.')
    .addHelpText('after', '\nExamples:\n  holdfast delete instance nodes-x1y2z --yes')
  withChangeOptions(instance).action(async (wanted: string, _: unknown, self: Command) => {
    const options = optionsOf<ChangeFlags>(self)
    const { findMachine } = await import('../../operations/machines/machines.ts')
    const given = cli.givenName(undefined, options)
    const { cluster, machine } = await cli.operate(options, (operation) =>
      findMachine(operation, wanted, given),
    )
    await planOrChange(cli, options, {
      cluster,
      command: `delete instance ${machine.id}`,
      replace: { machines: [machine.id], force: true },
    })
  })
}
