import type { Command } from 'commander'
import { kubernetes } from '../../base/constants.ts'
import { supportedRange } from '../../spec/kubernetes-version.ts'
import type { Cli } from '../context.ts'
import { drainSettings, drainWords } from '../drain-options.ts'
import { optionsOf } from '../options.ts'
import { type ChangeFlags, planOrChange, withChangeOptions } from './change.ts'

const examples = `
Upgrades the masters one at a time, then the workers, then CoreDNS and kube-proxy.

Examples:
  holdfast upgrade cluster try                               Show what the newest version changes
  holdfast upgrade cluster try --yes
  holdfast upgrade cluster try --kubernetes-version ${kubernetes.defaultVersion} --yes`

const fleetExamples = `
Drains and upgrades one member at a time, then the hub. If it stops, run the same command again to continue.

Examples:
  holdfast upgrade fleet shop                                Show the plan for the newest version
  holdfast upgrade fleet shop --kubernetes-version ${kubernetes.defaultVersion} --yes`

interface UpgradeFlags extends ChangeFlags {
  kubernetesVersion: string
  force?: boolean
  leaveDataBehind?: boolean
}

const withUpgradeOptions = (command: Command): Command =>
  withChangeOptions(
    command
      .description('Show the plan. With --yes, carry it out.')
      .option('--kubernetes-version <version>', supportedRange, kubernetes.defaultVersion)
      .option('--force', 'upgrade even if clients use APIs that the new version removes'),
  )

export function registerUpgrade(program: Command, cli: Cli): void {
  const upgrade = program
    .command('upgrade')
    .description('Upgrade a cluster or a fleet to another version of Kubernetes.')
    .addHelpText('after', examples)
  registerCluster(upgrade.command('cluster [NAME]').addHelpText('after', examples), cli)
  registerFleet(upgrade.command('fleet <FLEET>').addHelpText('after', fleetExamples), cli)
}

function registerCluster(command: Command, cli: Cli): void {
  withUpgradeOptions(command).action(async (argument: string | undefined, _: unknown, self: Command) => {
    const options = optionsOf<UpgradeFlags>(self)
    const { kubernetesVersion: version, force = false } = options
    const name = await cli.clusterName(argument, options)
    const [{ withVersion }, { refuseUnsafeUpgrade }] = await Promise.all([
      import('../../spec/change.ts'),
      import('../../operations/cluster/upgrade-check.ts'),
    ])
    await cli.operateOn(options, name, (_, cluster) => refuseUnsafeUpgrade(cluster, version, { force }))
    await planOrChange(cli, options, {
      cluster: name,
      command: `upgrade cluster ${name} --kubernetes-version ${version}`,
      change: (declaration) => withVersion(declaration, version),
      replace: {},
    })
  })
}

function registerFleet(command: Command, cli: Cli): void {
  withUpgradeOptions(command)
    .option('--leave-data-behind', 'also move applications with claims, although their volumes stay')
    .action(async (name: string, _: unknown, self: Command) => {
      const options = optionsOf<UpgradeFlags>(self)
      const {
        kubernetesVersion: version,
        force = false,
        leaveDataBehind = false,
        yes: carryOut = false,
      } = options
      const [{ upgradeFleet }, { showFleetUpgrade }] = await Promise.all([
        import('../../features/fleet/upgrade/upgrade.ts'),
        import('../show-fleet-upgrade.ts'),
      ])
      const upgrade = await cli.operate(options, (operation) =>
        upgradeFleet(operation, name, {
          version,
          force,
          leaveDataBehind,
          carryOut,
          completeWithinMs: options.validationTimeout,
          drain: drainSettings(options),
        }),
      )
      const flags = `${force ? ' --force' : ''}${leaveDataBehind ? ' --leave-data-behind' : ''}${drainWords(options)}`
      showFleetUpgrade(
        cli,
        upgrade,
        options,
        `upgrade fleet ${name} --kubernetes-version ${version}${flags} --yes`,
      )
    })
}
