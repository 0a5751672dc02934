import type { Command } from 'commander'
import type { Cli, CommonOptions } from '../context.ts'
import { declareFromSources } from '../declare.ts'
import { type DrainFlags, drainSettings, drainWords, withDrainOptions } from '../drain-options.ts'
import { exitCodes } from '../exit-codes.ts'
import { formatProblem } from '../format-error.ts'
import {
  type FileOptions,
  fileOption,
  optionsOf,
  withCommonOptions,
  withHostKeys,
  withOutput,
} from '../options.ts'
import { printData } from '../print.ts'
import { readSources } from '../read-input.ts'
import { showPlan } from '../show-plan.ts'

const examples = `
Examples:
  holdfast host reset host-d          Show how a host leaves its cluster
  holdfast host reset host-d --yes
  holdfast host gone host-d --yes     The same for a host that is lost
  holdfast host replace host-c host-d Show how host-d becomes a master instead
  holdfast host check shop            Examine the hosts of a cluster
  holdfast host check -f farm.yaml    The same before you create it`

export function registerHost(program: Command, cli: Cli): void {
  const host = program
    .command('host')
    .description('Examine existing hosts, or remove them from their cluster.')
    .addHelpText('after', examples)
  registerRemoval(host, cli, 'reset', 'Remove a host from its cluster and clean it up. Needs --yes.')
  registerRemoval(host, cli, 'gone', 'Remove a host that is lost for good. Needs --yes.')
  registerRemoval(host, cli, 'replace', 'Remove a host, and let another one take its place. Needs --yes.')
  const check = host
    .command('check [NAME]')
    .description('Examine all hosts of a cluster and the connections between them. Changes nothing.')
    .addOption(fileOption('a declaration'))
    .addHelpText('after', examples)
  withHostKeys(withOutput(withCommonOptions(check))).action(
    async (argument: string | undefined, _: unknown, self: Command) => {
      const options = optionsOf<CommonOptions & FileOptions>(self)
      const { filename } = options
      const [{ checkHosts }, { readDeclared }] = await Promise.all([
        import('../../operations/hosts/hosts.ts'),
        import('../../state/declared.ts'),
      ])
      const sources = filename && (await readSources(cli, filename))
      const given = sources && (await declareFromSources(cli, sources, { name: argument })).declaration
      const name = given?.cluster.metadata.name ?? (await cli.clusterName(argument, options))
      const { hosts, problems } = await cli.operate(options, async (operation) => {
        const { cluster } = given ?? (await readDeclared(operation.store, name)).declaration
        return { hosts: cluster.spec.hosts ?? [], problems: await checkHosts(operation, cluster) }
      })
      const ok = !problems.some(({ severity }) => severity === 'error')
      cli.exitCode = ok ? exitCodes.ok : exitCodes.notReady
      const { output = 'table' } = options
      if (output !== 'table') return printData(cli, { cluster: name, ok, problems }, output)
      for (const problem of problems) cli.io.out(`${formatProblem(problem, cli.colours)}\n`)
      const names = hosts.map((one) => one.name).join(', ')
      cli.io.out(ok ? `${names} can be used.\n` : 'Fix these errors first.\n')
    },
  )
}

const isGone = { reset: false, gone: true, replace: undefined }

function registerRemoval(host: Command, cli: Cli, verb: keyof typeof isGone, description: string): void {
  const command = host.command(`${verb} <HOST>`).description(description).addHelpText('after', examples)
  if (verb === 'replace') command.argument('<SUCCESSOR>')
  if (verb !== 'gone') withDrainOptions(command)
  withOutput(withCommonOptions(command))
    .option('-y, --yes', 'carry out the plan')
    .action(async (name: string) => {
      const options = optionsOf<CommonOptions & DrainFlags & { yes?: boolean }>(command)
      const { yes: carryOut = false } = options
      const { removeHost } = await import('../../operations/hosts/hosts.ts')
      const cluster = cli.givenName(undefined, options)
      const plan = await cli.operate(options, (operation) =>
        removeHost(operation, name, {
          cluster,
          isGone: isGone[verb],
          successor: command.args[1],
          carryOut,
          drain: drainSettings(options),
        }),
      )
      showPlan(
        cli,
        { ...plan, command: `host ${verb} ${command.args.join(' ')}${drainWords(options)} --yes` },
        options,
        carryOut ? 'done' : 'planned',
      )
    })
}
