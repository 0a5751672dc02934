import { Option } from 'commander'
import { kubernetes } from '../../base/constants.ts'
import { HoldfastError } from '../../base/errors.ts'
import type { MaxUnavailable } from '../../core/plan/max-unavailable.ts'
import { supportedRange } from '../../spec/kubernetes-version.ts'
import type { CliCommand } from '../command.ts'
import type { Cli } from '../context.ts'
import { drainSettings, drainWords } from '../drain-options.ts'
import { flagWords, maxUnavailableOption } from '../options.ts'
import { planOrApply } from '../show-plan.ts'
import { type ChangeFlags, planOrChange, withChangeOptions } from './change.ts'

const examples = `
Upgrades the masters one at a time, then the workers, then CoreDNS and kube-proxy.

Examples:
  holdfast upgrade cluster try    Show the plan for the newest version
  holdfast upgrade cluster try --yes
  holdfast upgrade cluster shop --revert-kubelet host-d --yes
  holdfast upgrade cluster try --kubernetes-version ${kubernetes.defaultVersion} --yes`

const fleetExamples = `
Drains and upgrades one member at a time, then the hub. If it stops, rerun it to resume.

Examples:
  holdfast fleet upgrade shop    Show the plan for the newest version
  holdfast fleet upgrade shop --kubernetes-version ${kubernetes.defaultVersion} --yes`

interface UpgradeFlags extends ChangeFlags {
  kubernetesVersion: string
  force?: boolean
  leaveDataBehind?: boolean
}

interface HostFlags {
  maxUnavailable?: MaxUnavailable
  installKubeadm?: boolean
  revertKubelet?: string
  backup: boolean
}

const withUpgradeOptions = (command: CliCommand): CliCommand =>
  withChangeOptions(
    command
      .option('--kubernetes-version <version>', supportedRange, kubernetes.defaultVersion)
      .option('--force', 'upgrade even if clients use APIs that the new version removes, or it is untested'),
  )

export function registerUpgrade(program: CliCommand, cli: Cli): void {
  const upgrade = program.group('upgrade', 'Upgrade a cluster to another Kubernetes version.', examples)
  registerCluster(
    upgrade.subcommand('cluster [NAME]', 'Upgrade Kubernetes on all nodes. Without --yes, show the plan.'),
    cli,
  )
}

function registerCluster(command: CliCommand, cli: Cli): void {
  withUpgradeOptions(command)
    .addOption(maxUnavailableOption())
    .option('--install-kubeadm', 'on existing hosts: install each new kubeadm with apt or dnf')
    .option('--no-backup', 'do not back up etcd first')
    .addOption(
      new Option(
        '--revert-kubelet <node>',
        "on existing hosts: only put back this node's previous kubelet",
      ).conflicts(['kubernetesVersion', 'installKubeadm', 'maxUnavailable']),
    )
    .runOnCluster(async (name, options: UpgradeFlags & HostFlags) => {
      if (options.revertKubelet !== undefined) return revertOn(cli, options, name, options.revertKubelet)
      // The default version must never downgrade a cluster.
      const allowsDowngrade = command.getOptionValueSource('kubernetesVersion') === 'cli'
      const {
        kubernetesVersion: version,
        force = false,
        maxUnavailable,
        installKubeadm = false,
        backup,
      } = options
      const [{ withVersion }, { changeCluster }, { refuseUnsafeUpgrade }] = await Promise.all([
        import('../../spec/change.ts'),
        import('../../operations/cluster/change.ts'),
        import('../../operations/cluster/upgrade-check.ts'),
      ])
      const isOnHosts = await cli.operateOn(options, name, async (_, cluster) => {
        if (cluster.declaration.cluster.spec.hosts) return true
        if (maxUnavailable !== undefined) throw hasGroups(name)
        await refuseUnsafeUpgrade(cluster, version, { force })
        return false
      })
      const { upgradeHosts } = isOnHosts ? await import('../../operations/hosts/upgrade.ts') : {}
      const flags = flagWords({
        'max-unavailable': maxUnavailable,
        force,
        'install-kubeadm': installKubeadm,
        'no-backup': !backup,
      })
      await planOrChange(cli, options, {
        cluster: name,
        command: `upgrade cluster ${name} --kubernetes-version ${version}${flags}`,
        change: (declaration) => withVersion(declaration, version),
        replace: {},
        maxUnavailable,
        run(operation, _name, change, given) {
          const how = { ...given, backsUp: backup }
          return upgradeHosts
            ? upgradeHosts(operation, name, version, {
                ...how,
                force,
                allowsDowngrade,
                installsKubeadm: installKubeadm,
              })
            : changeCluster(operation, name, change, how)
        },
      })
    })
}

async function revertOn(cli: Cli, options: ChangeFlags, name: string, node: string): Promise<void> {
  await cli.operateOn(options, name, async (_, cluster) => {
    if (cluster.declaration.cluster.spec.hosts) return
    throw new HoldfastError(
      'not-on-hosts',
      `--revert-kubelet is for existing hosts, and ${name} has instance groups`,
      {
        remedy: 'To undo a patch upgrade, specify the previous version with --kubernetes-version.',
      },
    )
  })
  const { revertKubelet } = await import('../../operations/hosts/revert-kubelet.ts')
  await planOrApply(cli, options, async (operation, apply) => ({
    ...(await revertKubelet(operation, name, node, { apply, drain: drainSettings(options) })),
    command: `upgrade cluster ${name} --revert-kubelet ${node}${drainWords(options)} --yes`,
  }))
}

const hasGroups = (cluster: string): HoldfastError =>
  new HoldfastError(
    'not-on-hosts',
    `--max-unavailable is for existing hosts, and ${cluster} has instance groups`,
    { remedy: 'Set `rollingUpdate.maxUnavailable` of each group with `holdfast edit ig`.' },
  )

export function registerFleetUpgrade(fleet: CliCommand, cli: Cli): void {
  const description = 'Upgrade a fleet’s clusters one at a time. Without --yes, show the plan.'
  withUpgradeOptions(fleet.group('upgrade <FLEET>', description, fleetExamples).withState())
    .option('--leave-data-behind', 'move applications with PVCs even though their volumes stay behind')
    .run(async (options: UpgradeFlags, name: string) => {
      const {
        kubernetesVersion: version,
        force = false,
        leaveDataBehind = false,
        yes: apply = false,
      } = options
      const [{ upgradeFleet }, { showFleetUpgrade }] = await Promise.all([
        import('../../features/fleet/upgrade/upgrade.ts'),
        import('../show-fleet.ts'),
      ])
      const upgrade = await cli.operate(options, (operation) =>
        upgradeFleet(operation, name, {
          version,
          force,
          leaveDataBehind,
          apply,
          completeWithinMs: options.validationTimeout,
          drain: drainSettings(options),
        }),
      )
      const flags = flagWords({ force, 'leave-data-behind': leaveDataBehind }) + drainWords(options)
      showFleetUpgrade(
        cli,
        upgrade,
        options,
        `fleet upgrade ${name} --kubernetes-version ${version}${flags} --yes`,
      )
    })
}
