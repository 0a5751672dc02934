import type { Command } from 'commander'
import { InvalidInputError } from '../../common/errors.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { exitCodes } from '../exit-codes.ts'
import { optionsOf, withCommonOptions, withOutput } from '../options.ts'

interface DrillOptions extends CommonOptions {
  leader?: boolean
  follower?: boolean
  loseVolumes?: boolean
  force?: boolean
}

const examples = `
Examples:
  holdfast drill kill-master try --leader
  holdfast drill kill-master try --follower --lose-volumes`

export function registerDrill(program: Command, cli: Cli): void {
  const drill = program
    .command('drill')
    .description('Break something on purpose and measure what happens.')
    .addHelpText('after', examples)
  const kill = drill
    .command('kill-master [NAME]')
    .alias('kill-control-plane')
    .description('Kill a master while a client writes, and measure how the cluster heals.')
    .addHelpText('after', examples)
  withOutput(withCommonOptions(kill))
    .option('--leader', 'kill the etcd leader')
    .option('--follower', 'kill another master (default)')
    .option('--lose-volumes', 'delete its etcd volumes too')
    .option('--force', 'start even if the cluster is not healthy')
    .action(async (argument: string | undefined, _: unknown, self: Command) => {
      const options = optionsOf<DrillOptions>(self)
      if (options.leader && options.follower) {
        throw new InvalidInputError(
          'A master cannot be both leader and follower',
          [],
          'Use either --leader or --follower.',
        )
      }
      const name = await cli.clusterName(argument, options)
      const { runKillMaster } = await import('../drill-kill-master.ts')
      const report = await runKillMaster(cli, name, options, {
        which: options.leader ? 'leader' : 'follower',
        loseVolumes: options.loseVolumes === true,
        force: options.force === true,
      })
      cli.exitCode = report.judgement.passed ? exitCodes.ok : exitCodes.failed
    })
}
