import type { Command } from 'commander'
import type { CheckResult } from '../../control-plane/checks/check.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { exitCodes } from '../exit-codes.ts'
import { durationMs, optionsOf, withCommonOptions, withOutput } from '../options.ts'
import { printData, renderTable } from '../print.ts'

interface ValidateOptions extends CommonOptions {
  wait?: number
}

const examples = `
Examples:
  holdfast validate cluster try
  holdfast validate cluster try --wait 5m
  holdfast validate cluster try -o json`

export function registerValidate(program: Command, cli: Cli): void {
  const validate = program
    .command('validate')
    .description('Check whether a cluster works.')
    .addHelpText('after', examples)
  const cluster = validate
    .command('cluster [NAME]')
    .description('Run all checks. The exit code is 3 if one fails.')
    .addHelpText('after', examples)
  withOutput(withCommonOptions(cluster))
    .option('--wait <duration>', 'how long to wait until everything works', durationMs)
    .action(async (argument: string | undefined, _: unknown, self: Command) => {
      const options = optionsOf<ValidateOptions>(self)
      const name = await cli.clusterName(argument, options)
      const { validateCluster } = await import('../../operations/cluster/validate.ts')
      const results = await cli.operateOnRunning(options, name, (operation, cluster) =>
        validateCluster(operation, cluster, { waitMs: options.wait ?? 0, withAddons: true }),
      )
      const ok = results.every((result) => result.ok)
      if (options.output === 'json' || options.output === 'yaml') {
        printData(cli, { cluster: name, ok, checks: results }, options.output)
      } else {
        const { green, red, yellow } = cli.colours
        // Add colours after padding, because escape sequences have no width.
        const table = renderTable(
          ['check', 'ok', 'reason'],
          results.map((result) => [result.title, wordFor(result), result.reason]),
        )
        const coloured = table
          .replace(/ {2}yes {2}/g, green('  yes  '))
          .replace(/ {2}NO {3}/g, red('  NO   '))
          .replace(/ {2}WARN {2}/g, yellow('  WARN  '))
        cli.io.out(coloured)
        cli.io.out(ok ? `Cluster ${name} works.\n` : `Cluster ${name} does not fully work.\n`)
      }
      cli.exitCode = ok ? exitCodes.ok : exitCodes.notReady
    })
}

const wordFor = ({ ok, note }: CheckResult): string =>
  note === 'soon' ? 'soon' : note === 'warning' ? 'WARN' : ok ? 'yes' : 'NO'
