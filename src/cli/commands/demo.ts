import { exitCodes } from '../../base/error-codes.ts'
import type { CliCommand } from '../command.ts'
import type { Cli } from '../context.ts'
import type { DemoOptions } from '../demo.ts'
import { waitOption } from '../options.ts'
import { egressOption } from './cluster-flags.ts'

export function registerDemo(program: CliCommand, cli: Cli): void {
  program
    .subcommand(
      'demo [NAME]',
      'Run an application, kill two masters, and show the client impact.',
      `
Creates a cluster named demo and leaves it running for you to explore.
The last step deletes the application and restores it with its data.

Examples:
  holdfast demo
  holdfast demo try`,
    )
    .withOutput()
    .addOption(waitOption('timeout for the cluster to become ready', 1_200_000, '20m'))
    .option('--network-cidr <cidr>', 'machine network CIDR')
    .addOption(egressOption())
    .option('--yes', 'allow killing masters of an existing cluster')
    .run(async (options: DemoOptions, argument?: string) => {
      cli.becomeRoot()
      const { demoName, runDemo } = await import('../demo.ts')
      const passed = await runDemo(cli, cli.namedHere(argument, options) ?? demoName, options)
      cli.exitCode = passed ? exitCodes.ok : exitCodes.failed
    })
}
