import type { Command } from 'commander'
import type { Cli } from '../context.ts'
import { pickGroups } from '../groups.ts'
import { optionsOf } from '../options.ts'
import { type ChangeFlags, planOrChange, withChangeOptions } from './change.ts'

const examples = `
Broken machines go first. Masters are replaced one at a time, and only if etcd keeps its quorum. Their volumes stay.
If a new machine does not work, the update stops; run the same command again to continue.

Examples:
  holdfast rolling-update cluster try                        Show which machines differ from their group
  holdfast rolling-update cluster try --yes                  Replace them
  holdfast rolling-update cluster try --instance-group nodes --force --yes`

export function registerRollingUpdate(program: Command, cli: Cli): void {
  const rolling = program
    .command('rolling-update')
    .description('Replace machines that differ from their instance group.')
    .addHelpText('after', examples)
  const cluster = rolling
    .command('cluster [NAME]')
    .description('Show the plan. With --yes, carry it out.')
    .option('--instance-group <group...>', 'replace only machines of these groups')
    .option('--force', 'also replace machines that do not differ')
    .addHelpText('after', examples)
  withChangeOptions(cluster).action(async (argument: string | undefined, _: unknown, self: Command) => {
    const options = optionsOf<ChangeFlags & { instanceGroup?: string[]; force?: boolean }>(self)
    const { instanceGroup: groups, force } = options
    const name = await cli.clusterName(argument, options)
    if (groups) {
      const { listGroups } = await import('../../operations/cluster/lists.ts')
      pickGroups(name, await listGroups(await cli.store(options), name), groups)
    }
    const words = [
      ...(groups ? [` --instance-group ${groups.join(' ')}`] : []),
      ...(force ? [' --force'] : []),
    ]
    await planOrChange(cli, options, {
      cluster: name,
      command: `rolling-update cluster ${name}${words.join('')}`,
      replace: { ...(force ? { force } : {}), ...(groups ? { groups } : {}) },
    })
  })
}
