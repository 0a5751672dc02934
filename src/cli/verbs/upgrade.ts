import type { Command } from 'commander'
import { kubernetes } from '../../common/constants.ts'
import { supportedRange } from '../../spec/kubernetes-version.ts'
import type { Cli } from '../context.ts'
import { optionsOf } from '../options.ts'
import { type ChangeFlags, planOrChange, withChangeOptions } from './change.ts'

const examples = `
Upgrades the masters one at a time, then the workers, then CoreDNS and kube-proxy.

Examples:
  holdfast upgrade cluster try                               Show what the newest version changes
  holdfast upgrade cluster try --yes
  holdfast upgrade cluster try --kubernetes-version ${kubernetes.defaultVersion} --yes`

export function registerUpgrade(program: Command, cli: Cli): void {
  const upgrade = program
    .command('upgrade')
    .description('Upgrade a cluster to another version of Kubernetes.')
    .addHelpText('after', examples)
  const cluster = upgrade
    .command('cluster [NAME]')
    .description('Show the plan. With --yes, carry it out.')
    .option('--kubernetes-version <version>', supportedRange, kubernetes.defaultVersion)
    .option('--force', 'upgrade even if clients use APIs that the new version removes')
    .addHelpText('after', examples)
  withChangeOptions(cluster).action(async (argument: string | undefined, _: unknown, self: Command) => {
    const options = optionsOf<ChangeFlags & { kubernetesVersion: string; force?: boolean }>(self)
    const { kubernetesVersion: version, force = false } = options
    const name = await cli.clusterName(argument, options)
    const [{ withVersion }, { refuseUnsafeUpgrade }] = await Promise.all([
      import('../../spec/change.ts'),
      import('../../operations/cluster/upgrade-check.ts'),
    ])
    await cli.operate(options, (operation) => refuseUnsafeUpgrade(operation, name, version, { force }))
    await planOrChange(cli, options, {
      cluster: name,
      command: `upgrade cluster ${name} --kubernetes-version ${version}`,
      change: (declaration) => withVersion(declaration, version),
      replace: {},
    })
  })
}
