import { InvalidArgumentError, Option } from 'commander'
import { exitCodes } from '../../base/error-codes.ts'
import { InvalidInputError } from '../../base/errors.ts'
import type { MaxUnavailable } from '../../core/plan/max-unavailable.ts'
import type { CliCommand } from '../command.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { declareFromSources } from '../declare.ts'
import { type DrainFlags, drainSettings, drainWords, withDrainOptions } from '../drain-options.ts'
import { formatProblem } from '../format-error.ts'
import { durationMs, type FileOptions, fileOption, flagWords, maxUnavailableOption } from '../options.ts'
import { asText, printResult } from '../print.ts'
import { readSources } from '../read-input.ts'
import { planOrApply } from '../show-plan.ts'
import { registerAdopt } from './adopt.ts'
import { type ChangeFlags, planOrChange, withChangeOptions } from './change.ts'
import { registerDiagnose } from './diagnose.ts'
import { registerAdd } from './host-add.ts'
import { registerProtect } from './protect.ts'
import { registerRelease } from './release.ts'

const examples = `
To create a cluster on hosts, list them in a file and run \`holdfast create -f FILE\`.

Examples:
  holdfast host diagnose ubuntu@host-a               Find out why a cluster is down
  holdfast host adopt ubuntu@host-a --cluster shop   Manage an existing kubeadm cluster
  holdfast host protect ubuntu@host-a --backups s3://backups/holdfast
                                                     Plan scheduled backups, and change nothing else
  holdfast host convert shop --masters a,b,c         Plan going from one master to three
  holdfast host add 10.0.0.5 --spare                 Plan adding a spare
  holdfast host check shop                           Run preflight checks on its hosts
  holdfast host check -f farm.yaml                   Check hosts before creating a cluster
  holdfast host reboot --all                         Plan a rolling reboot
  holdfast host reset host-d                         Plan removing a host
  holdfast host gone host-d --yes                    Remove a permanently lost host
  holdfast host replace host-c host-d                Plan replacing host-c with host-d`

export function registerHost(program: CliCommand, cli: Cli): void {
  const host = program.group(
    'host',
    'Diagnose, protect, convert and maintain clusters on your own hosts.',
    examples,
  )
  registerDiagnose(host, cli)
  registerAdopt(host, cli)
  registerProtect(host, cli)
  registerSync(host, cli)
  registerConvert(host, cli)
  registerAdd(host, cli)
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

const convertHelp = `
The cluster stays available, including at its old address. If interrupted, rerun the command to
resume, or revert with --undo.

Examples:
  holdfast host convert shop --masters a,b,c             Plan going from one master to three
  holdfast host convert shop --masters a,b,c --yes       Apply the plan
  holdfast host convert shop --masters a --yes           Return to a single master
  holdfast host convert shop --spares d --yes            Fail over to d if a master dies
  holdfast host convert shop --balancer vip=10.0.0.100   Use a virtual IP for the API
  holdfast host convert shop --undo --yes                Revert the last conversion`

function registerConvert(host: CliCommand, cli: Cli): void {
  withChangeOptions(
    host
      .subcommand(
        'convert [NAME]',
        'Change a running cluster’s masters, spares or load balancer.',
        convertHelp,
      )
      .option('--masters <nodes>', 'comma-separated hosts to use as masters')
      .option('--spares <nodes>', 'hosts that replace failed masters, or `none`')
      .option('--balancer <kind>', 'API load balancer: per-node, external=ADDRESS, vip=ADDRESS or nginx=HOST')
      .option('--taint', 'taint new masters and spares even if their pods have nowhere else to go')
      .option('--no-taint', 'keep running pods on new masters and spares')
      .addOption(
        new Option('--undo', 'revert the last conversion').conflicts(['masters', 'spares', 'balancer']),
      ),
  ).runOnCluster(
    async (
      cluster,
      options: ChangeFlags & {
        masters?: string
        spares?: string
        balancer?: string
        undo?: boolean
        taint?: boolean
      },
    ) => {
      const { convertCluster, undoConversion } = await import('../../operations/hosts/convert.ts')
      if (options.undo)
        return planOrChange(cli, options, {
          cluster,
          command: `host convert ${cluster} --undo`,
          run: (operation, name, _change, how) => undoConversion(operation, name, how),
        })
      const masters = options.masters?.split(',').filter(Boolean)
      const spares = options.spares === 'none' ? [] : options.spares?.split(',').filter(Boolean)
      const choosesRoles = masters !== undefined || spares !== undefined
      if (!choosesRoles && options.balancer === undefined)
        throw new InvalidInputError(
          'No change specified',
          [],
          'Add --masters A,B,C, --spares D, or --balancer vip=ADDRESS.',
        )
      const [{ withBalancer, withChosenRoles }, { parseBalancer }] = await Promise.all([
        import('../../spec/change.ts'),
        import('../../spec/balancer.ts'),
      ])
      const balancer = options.balancer === undefined ? undefined : parseBalancer(options.balancer)
      await planOrChange(cli, options, {
        cluster,
        command: `host convert ${cluster}${flagWords({ masters: masters?.join(','), spares: options.spares, balancer: options.balancer, taint: options.taint, 'no-taint': options.taint === false })}`,
        run: (operation, name, change, how) =>
          convertCluster(operation, name, change, { ...how, choosesRoles, taints: options.taint }),
        change: (declaration) => {
          const changed = choosesRoles ? withChosenRoles(declaration, { masters, spares }) : declaration
          return balancer ? withBalancer(changed, balancer) : changed
        },
      })
    },
  )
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
    .withDeleteData()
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

const rebootExamples = `
Reboots the workers first, then the masters one at a time. If it stops, rerun it to resume.

Examples:
  holdfast host reboot host-d                        Show the plan for one host
  holdfast host reboot --all --if-needed --yes       Reboot only hosts that require it
  holdfast host reboot --all --max-unavailable 25% --patch 'apt-get -y upgrade' --yes`

interface RebootFlags extends ChangeFlags {
  all?: boolean
  patch?: string
  ifNeeded?: boolean
  force?: boolean
  maxUnavailable?: MaxUnavailable
}

function registerReboot(host: CliCommand, cli: Cli): void {
  const command = host
    .subcommand('reboot [HOST...]', 'Drain, patch and reboot hosts while the cluster runs.', rebootExamples)
    .option('--all', 'reboot every node in the cluster')
    .option('--patch <command>', 'shell command to run as root on each host after draining it', patchCommand)
    .option('--if-needed', 'reboot only hosts whose updated packages need it, after the patch')
    .option('--force', 'reboot a host although Holdfast expects that to break it')
    .addOption(maxUnavailableOption())
  withDrainOptions(command)
    .option(
      '--validation-timeout <duration>',
      'timeout for each host to come back online (default: 15m)',
      durationMs,
    )
    .withOutput()
    .option('-y, --yes', 'apply the plan')
    .withDeleteData()
    .run(async (options: RebootFlags, hosts: string[]) => {
      const { all = false, patch, ifNeeded = false, maxUnavailable } = options
      const [first] = hosts
      if (all === (first !== undefined))
        throw new InvalidInputError('Specify which hosts to reboot', [], 'Either list them, or use --all.')
      const [{ rebootHosts }, { clusterWith }] = await Promise.all([
        import('../../operations/hosts/reboot.ts'),
        import('../../operations/hosts/hosts.ts'),
      ])
      await planOrApply(cli, options, async (operation, apply) => {
        const cluster =
          first === undefined || cli.givenName(undefined, options) !== undefined
            ? await cli.clusterName(undefined, options)
            : (await clusterWith(operation, first, undefined)).cluster
        const plan = await rebootHosts(operation, cluster, {
          hosts: all ? undefined : [...new Set(hosts)],
          patch,
          ifNeeded,
          force: options.force ?? false,
          maxUnavailable,
          backWithinMs: options.validationTimeout,
          drain: drainSettings(options),
          apply,
        })
        return { ...plan, isComplete: !plan.mayBeIncomplete, command: commandOf(cluster, hosts, options) }
      })
    })
}

/** An unset variable in a script must not turn a patch into a plain reboot. */
function patchCommand(text: string): string {
  if (text.trim() === '')
    throw new InvalidArgumentError('It is empty. To reboot without a patch, omit the flag.')
  return text
}

function commandOf(cluster: string, hosts: readonly string[], options: RebootFlags): string {
  const { all, patch, ifNeeded, force, maxUnavailable } = options
  const flags = flagWords({
    all,
    cluster,
    patch: patch && `'${patch.replaceAll("'", `'\\''`)}'`,
    'if-needed': ifNeeded,
    force,
    'max-unavailable': maxUnavailable,
  })
  return `${['host reboot', ...hosts].join(' ')}${flags}${drainWords(options)} --yes`
}
