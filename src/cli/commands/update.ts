import type { CliCommand } from '../command.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { type DrainFlags, drainSettings, drainWords, withDrainOptions } from '../drain-options.ts'
import { durationMs, flagWords } from '../options.ts'
import { planOrApply } from '../show-plan.ts'
import { exportKubeconfig, validForOption } from './export.ts'

interface UpdateOptions extends CommonOptions, DrainFlags {
  yes?: boolean
  admin?: boolean
  validFor?: number
}

const examples = `
On existing hosts, it also aborts an unfinished \`host reboot\`, demotes a replaced master that has
come back, and rejoins hosts that were reinstalled or lost their etcd data. It gives an adopted
cluster with one master a new endpoint, which cannot be undone. The plan lists each such step.

Examples:
  holdfast update cluster try           Show the plan
  holdfast update cluster try --yes     Apply it`

export function registerUpdate(program: CliCommand, cli: Cli): void {
  const update = program.group('update', 'Change a cluster to match its spec.', examples)
  withDrainOptions(
    update
      .subcommand('cluster [NAME]', 'Apply spec changes to a cluster. Without --yes, show the plan.')
      .withOutput()
      .withHostKeys(),
  )
    .option('-y, --yes', 'apply the plan')
    .withDeleteData()
    .option(
      '--validation-timeout <duration>',
      'timeout for the cluster and its applications to recover (default: 10m)',
      durationMs,
    )
    .option('--admin', 'with --yes: wait until the cluster is ready, and add it to your kubeconfig')
    .addOption(validForOption())
    .runOnCluster(async (name, options: UpdateOptions) => {
      await planOrApply(cli, options, async (operation, apply) => {
        const { admin = false } = options
        const request = { restoresSettings: true }
        if (apply) {
          const { applyCluster } = await import('../../operations/cluster/apply.ts')
          return applyCluster(operation, name, {
            ...request,
            drain: drainSettings(options),
            wait: admin,
            completeWithinMs: options.validationTimeout,
          })
        }
        const { planCluster } = await import('../../operations/cluster/plan.ts')
        const plan = await planCluster(operation, name, request)
        const flags = flagWords({ admin })
        return { ...plan, command: `update cluster ${name}${drainWords(options)}${flags} --yes` }
      })
      if (options.yes && options.admin) await exportKubeconfig(cli, name, options)
    })
}
