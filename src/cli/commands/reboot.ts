import { InvalidArgumentError } from 'commander'
import { InvalidInputError } from '../../base/errors.ts'
import type { MaxUnavailable } from '../../core/plan/max-unavailable.ts'
import type { CliCommand } from '../command.ts'
import type { Cli } from '../context.ts'
import { drainSettings, drainWords, withDrainOptions } from '../drain-options.ts'
import { durationMs, flagWords, maxUnavailableOption } from '../options.ts'
import { planOrApply } from '../show-plan.ts'
import type { ChangeFlags } from './change.ts'

const examples = `
Reboots the workers first, then the masters one at a time. If it stops, rerun it to resume.

Examples:
  holdfast host reboot host-d                        Show the plan for one host
  holdfast host reboot --all --if-needed --yes       Reboot only hosts that require it
  holdfast host reboot --all --max-unavailable 25% --patch 'apt-get -y upgrade' --yes`

interface RebootFlags extends ChangeFlags {
  all?: boolean
  patch?: string
  ifNeeded?: boolean
  maxUnavailable?: MaxUnavailable
}

export function registerReboot(host: CliCommand, cli: Cli): void {
  const command = host
    .subcommand('reboot [HOST...]', 'Drain, patch and reboot hosts while the cluster runs.', examples)
    .option('--all', 'reboot every node in the cluster')
    .option('--patch <command>', 'shell command to run as root on each host after draining it', patchCommand)
    .option('--if-needed', 'reboot only hosts whose updated packages need it, after the patch')
    .addOption(maxUnavailableOption())
  withDrainOptions(command)
    .option(
      '--validation-timeout <duration>',
      'timeout for each host to come back online (default: 15m)',
      durationMs,
    )
    .withOutput()
    .option('-y, --yes', 'apply the plan')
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
  const { all, patch, ifNeeded, maxUnavailable } = options
  const flags = flagWords({
    all,
    cluster,
    patch: patch && `'${patch.replaceAll("'", `'\\''`)}'`,
    'if-needed': ifNeeded,
    'max-unavailable': maxUnavailable,
  })
  return `${['host reboot', ...hosts].join(' ')}${flags}${drainWords(options)} --yes`
}
