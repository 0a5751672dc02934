import { InvalidInputError } from '../../base/errors.ts'
import type { Operation } from '../../operations/operation.ts'
import type { CliCommand } from '../command.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { pickGroups } from '../groups.ts'
import { printResult } from '../print.ts'
import { planOrApply, type ShownPlan } from '../show-plan.ts'
import { type ChangeFlags, planOrChange, withChangeOptions } from './change.ts'

interface DeleteOptions extends CommonOptions {
  yes?: boolean
  keepVolumes?: boolean
}

const examples = `
Backups, assets and installed packages are kept. If interrupted, rerun the command to resume.

Examples:
  holdfast delete cluster try           Show what would be deleted
  holdfast delete cluster try --yes     Delete it with its data`

export function registerDelete(program: CliCommand, cli: Cli): void {
  const remove = program.group('delete', 'Delete a cluster, an instance group or a machine.', examples)
  remove
    .subcommand('cluster [NAME]', 'Delete a cluster and its data. Without --yes, show the plan.')
    .withOutput()
    .option('-y, --yes', 'delete the cluster and its data')
    .option('--keep-volumes', 'keep its data and spec, so that `update cluster` can recreate it')
    .run(async (options: DeleteOptions, argument?: string) => {
      const name = cli.givenName(argument, options)
      if (name === undefined) {
        throw new InvalidInputError(
          'Specify the cluster to delete',
          [],
          'Use `holdfast delete cluster NAME --yes`.',
        )
      }
      await cli.becomeRootFor(name, options)
      const { deleteCluster, deletionWarnings, planDeletion } = await import(
        '../../operations/cluster/delete.ts'
      )
      const { keepVolumes: keepsVolumes } = options
      const plan = async (operation: Operation): Promise<ShownPlan> => ({
        cluster: name,
        steps: await planDeletion(operation, name, options),
        problems: await deletionWarnings(operation, name, options),
        keepsVolumes,
      })
      if (!options.yes) return planOrApply(cli, options, plan, 'deletion')
      const { closeSnapshots } = await import('../../features/snapshots/open/open.ts')
      await cli.operate(options, async (operation) => {
        await deleteCluster(operation, name, options)
        await closeSnapshots(operation, name)
      })
      const text = keepsVolumes
        ? `Deleted the machines of ${cli.colours.bold(name)}. Its volumes are kept: \`holdfast update cluster ${name} --yes\` recreates it.\n`
        : `Deleted cluster ${cli.colours.bold(name)}.\n`
      printResult(cli, options, { cluster: name, state: keepsVolumes ? 'declared' : 'gone' }, text)
    })
  registerDeleteGroup(remove, cli)
  registerDeleteInstance(remove, cli)
}

function registerDeleteGroup(remove: CliCommand, cli: Cli): void {
  withChangeOptions(
    remove
      .subcommand(
        'instancegroup <GROUP>',
        'Delete an instance group and its machines. Without --yes, show the plan.',
        '\nExamples:\n  holdfast delete ig gpu --cluster try --yes',
      )
      .alias('ig'),
  ).runOnCluster(async (cluster, options: ChangeFlags, groupName: string) => {
    const [{ withoutGroup }, { listGroups }] = await Promise.all([
      import('../../spec/change.ts'),
      import('../../operations/cluster/lists.ts'),
    ])
    pickGroups(cluster, await listGroups(await cli.store(options), cluster), [groupName])
    await planOrChange(cli, options, {
      cluster,
      command: `delete ig ${groupName} --cluster ${cluster}`,
      change: (declaration) => withoutGroup(declaration, groupName),
    })
  })
}

function registerDeleteInstance(remove: CliCommand, cli: Cli): void {
  withChangeOptions(
    remove
      .subcommand(
        'instance <MACHINE>',
        'Replace one machine: its group creates a new one. Data on its local disks is lost.',
        '\nExamples:\n  holdfast delete instance nodes-x1y2z --yes',
      )
      .alias('machine'),
  ).run(async (options: ChangeFlags, id: string) => {
    const { findMachine } = await import('../../operations/machines/machines.ts')
    const given = cli.givenName(undefined, options)
    await cli.becomeRootFor(given, options)
    const { cluster, machine } = await cli.operate(options, (operation) => findMachine(operation, id, given))
    await planOrChange(cli, options, {
      cluster,
      command: `delete instance ${machine.id}`,
      replace: { machines: [machine.id], force: true },
    })
  })
}
