import type { Command } from 'commander'
import type { Cli } from '../context.ts'
import type { DemoOptions } from '../demo.ts'
import { exitCodes } from '../exit-codes.ts'
import { optionsOf, waitOption, withCommonOptions, withOutput } from '../options.ts'
import { egressOption } from './cluster-flags.ts'

export function registerDemo(program: Command, cli: Cli): void {
  const demo = program
    .command('demo')
    .description('Run an application, kill two masters, and show what clients notice.')
    .addHelpText(
      'after',
      `
It creates a cluster called demo, which keeps running, so that you can try it.

Examples:
  holdfast demo
  holdfast demo --name try`,
    )
  withOutput(withCommonOptions(demo))
    .addOption(waitOption('how long to wait until the cluster works', 1_200_000, '20m'))
    .option('--network-cidr <range>', 'addresses of machines')
    .addOption(egressOption())
    .option('--yes', 'allow killing masters of an existing cluster')
    .action(async (_: unknown, self: Command) => {
      const options = optionsOf<DemoOptions>(self)
      const { demoName, runDemo } = await import('../demo.ts')
      const passed = await runDemo(cli, options.name ?? demoName, options)
      cli.exitCode = passed ? exitCodes.ok : exitCodes.failed
    })
}
