import { exitCodes } from '../../base/error-codes.ts'
import type { CliCommand } from '../command.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { declareFromSources } from '../declare.ts'
import { type DrainFlags, drainSettings, drainWords, withDrainOptions } from '../drain-options.ts'
import { formatProblem } from '../format-error.ts'
import { type FileOptions, fileOption } from '../options.ts'
import { asText, printResult } from '../print.ts'
import { readSources } from '../read-input.ts'
import { planOrApply } from '../show-plan.ts'
import { registerAdopt } from './adopt.ts'
import { registerConvert } from './convert.ts'
import { registerReboot } from './reboot.ts'
import { registerRelease } from './release.ts'

const examples = `
To create a cluster on hosts, list them in a file and run \`holdfast create -f FILE\`.

Examples:
  holdfast host adopt ubuntu@host-a --cluster shop   Manage an existing kubeadm cluster
  holdfast host convert shop --masters a,b,c         Plan going from one master to three
  holdfast host check shop                           Run preflight checks on its hosts
  holdfast host check -f farm.yaml                   Check hosts before creating a cluster
  holdfast host reboot --all                         Plan a rolling reboot
  holdfast host reset host-d                         Plan removing a host
  holdfast host gone host-d --yes                    Remove a permanently lost host
  holdfast host replace host-c host-d                Plan replacing host-c with host-d`

export function registerHost(program: CliCommand, cli: Cli): void {
  const host = program.group('host', 'Adopt, convert and maintain clusters on your own hosts.', examples)
  registerAdopt(host, cli)
  registerSync(host, cli)
  registerConvert(host, cli)
  registerCheck(host, cli)
  registerReboot(host, cli)
  registerRemoval(host, cli, 'reset', 'Remove a host from its cluster and clean it up.')
  registerRemoval(host, cli, 'gone', 'Remove a permanently lost host.')
  registerRemoval(host, cli, 'replace', 'Replace a host with another one.')
  registerRelease(host, cli)
}

const syncHelp = `
Commands fetch newer revisions automatically. Use this one when they report a conflict or a damaged
copy. Unapplied changes are saved to a file first. Only --from writes to the hosts.

Examples:
  holdfast host sync shop
  holdfast host sync shop --from host-b   Repair the other hosts' copies`

function registerSync(host: CliCommand, cli: Cli): void {
  host
    .subcommand('sync [NAME]', "Replace this workstation's copy of the spec with the cluster's.", syncHelp)
    .option(
      '--from <host>',
      'store the copy from this host, or from "workstation", on all masters and spares',
    )
    .withHostKeys()
    .runOnCluster(async (name, options: CommonOptions & { from?: string }) => {
      const { syncCluster } = await import('../../operations/hosts/sync.ts')
      const revision = await cli.operate(options, (operation) => syncCluster(operation, name, options.from))
      cli.io.out(`The spec of ${cli.colours.bold(name)} on this workstation is now ${revision}.\n`)
    })
}

function registerCheck(host: CliCommand, cli: Cli): void {
  host
    .subcommand('check [NAME]', 'Check hosts and their connectivity. Changes nothing.')
    .addOption(fileOption('a cluster spec'))
    .withOutput()
    .withHostKeys()
    .run(async (options: CommonOptions & FileOptions, argument?: string) => {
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
      const verdict = ok
        ? `${hosts.map((one) => one.name).join(', ')} can be used.`
        : 'Fix these errors first.'
      const lines = [...problems.map((problem) => formatProblem(problem, cli.colours)), verdict]
      printResult(cli, options, { cluster: name, ok, problems }, asText(lines))
    })
}

const isGone = { reset: false, gone: true, replace: undefined }

function registerRemoval(host: CliCommand, cli: Cli, verb: keyof typeof isGone, description: string): void {
  const command = host.subcommand(`${verb} <HOST>`, description)
  if (verb === 'replace') command.argument('<REPLACEMENT>')
  if (verb !== 'gone') withDrainOptions(command)
  command
    .withOutput()
    .option('-y, --yes', 'apply the plan')
    .run(async (options: CommonOptions & DrainFlags, ...hosts: [name: string, successor?: string]) => {
      const { removeHost } = await import('../../operations/hosts/hosts.ts')
      const [name, successor] = hosts
      const removal = { cluster: cli.givenName(undefined, options), isGone: isGone[verb], successor }
      await planOrApply(cli, options, async (operation, apply) => ({
        ...(await removeHost(operation, name, { ...removal, apply, drain: drainSettings(options) })),
        command: `host ${verb} ${hosts.join(' ')}${drainWords(options)} --yes`,
      }))
    })
}
