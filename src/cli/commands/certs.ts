import type { RotatedKeys } from '../../base/constants.ts'
import { inUnits } from '../../state/store/heartbeats.ts'
import type { CliCommand } from '../command.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { withComparisonOptions } from '../drain-options.ts'
import { durationMs } from '../options.ts'
import { printItems } from '../print.ts'

const examples = `
Agents renew certificates long before they expire. A cluster that was only adopted has no agents:
run \`certs renew\` within a year.

Examples:
  holdfast certs list try
  holdfast certs renew try
  holdfast certs rotate-ca try --yes
  holdfast certs rotate-secrets-key try --yes
  holdfast certs rotate-service-account-key try --yes`

type RotateOptions = CommonOptions & { yes?: boolean }

const withRotateOptions = (command: CliCommand): CliCommand =>
  withComparisonOptions(command)
    .option(
      '--validation-timeout <duration>',
      'timeout for applications to recover (default: 10m)',
      durationMs,
    )
    .option('-y, --yes', 'apply the plan')

export function registerCerts(program: CliCommand, cli: Cli): void {
  async function preview(
    name: string,
    options: CommonOptions,
    keys: RotatedKeys,
    effect = '',
  ): Promise<void> {
    const { previewRotation } = await import('../../operations/certs/rotate.ts')
    const titles = await cli.operateOnRunning(options, name, (operation, cluster) =>
      previewRotation(operation, cluster, keys),
    )
    for (const [index, title] of titles.entries()) cli.io.out(`  ${index + 1}. ${title}\n`)
    cli.io.out(`${effect}Apply the plan with \`holdfast certs rotate-${keys} ${name} --yes\`.\n`)
  }

  async function rotate(name: string, options: CommonOptions, keys: RotatedKeys): Promise<number> {
    const { rotateKeys } = await import('../../operations/certs/rotate.ts')
    return cli.operateOnRunning(options, name, (operation) => rotateKeys(operation, name, keys))
  }

  const certs = program.group('certs', 'List and renew certificates, and rotate CAs and keys.', examples)
  certs
    .subcommand('list [NAME]', 'List the certificates on all machines, sorted by expiry.')
    .withOutput()
    .runOnCluster(async (name, options) => {
      const { listCertificates } = await import('../../operations/certs/certificates.ts')
      const found = await cli.operateOnRunning(options, name, (_, cluster) => listCertificates(cluster))
      printItems(
        cli,
        options,
        { certificates: found },
        ['machine', 'certificate', 'issuer', 'expires in'],
        (one) => [
          one.machine,
          one.path.replace('/etc/kubernetes/', '').replace('/var/lib/kubelet/pki/', ''),
          one.issuer,
          inUnits(Date.parse(one.expires) - Date.now()),
        ],
      )
    })

  withRotateOptions(
    certs.subcommand(
      'rotate-ca [NAME]',
      'Rotate the CAs and reissue every certificate while the cluster keeps running.',
      `
Previously exported kubeconfigs stop working at the end. If interrupted, rerun to resume.
${examples}`,
    ),
  ).runOnCluster(async (name, options: RotateOptions) => {
    if (!options.yes) return preview(name, options, 'ca')
    await rotate(name, options, 'ca')
    cli.io.out(
      `Cluster ${cli.colours.bold(name)} has new CAs. Old kubeconfigs no longer work; run \`holdfast export kubeconfig ${name}\`.\n`,
    )
  })

  withRotateOptions(
    certs.subcommand(
      'rotate-secrets-key [NAME]',
      'Rotate the encryption key and re-encrypt all Secrets in etcd.',
    ),
  ).runOnCluster(async (name, options: RotateOptions) => {
    const effect = `This restarts the apiservers of ${name} one at a time, twice.\n`
    if (!options.yes) return preview(name, options, 'secrets-key', effect)
    const written = await rotate(name, options, 'secrets-key')
    cli.io.out(
      `Cluster ${cli.colours.bold(name)} has a new encryption key. Secrets re-encrypted: ${written}\n`,
    )
  })

  withRotateOptions(
    certs.subcommand(
      'rotate-service-account-key [NAME]',
      'Rotate the service account signing key. Old tokens stop working.',
    ),
  ).runOnCluster(async (name, options: RotateOptions) => {
    const effect = `This restarts the apiservers of ${name} one at a time, three times, and every kubelet. Pods and Secrets get new tokens; copies of the old ones stop working.\n`
    if (!options.yes) return preview(name, options, 'service-account-key', effect)
    await rotate(name, options, 'service-account-key')
    cli.io.out(
      `Cluster ${cli.colours.bold(name)} has a new signing key and rejects tokens signed with the old one.\n`,
    )
  })

  certs
    .subcommand('revoke-kubeconfigs [NAME]', 'Revoke all previously exported kubeconfigs.')
    .runOnCluster(async (name, options) => {
      const { revokeExported } = await import('../../operations/certs/certificates.ts')
      await cli.operateOnRunning(options, name, revokeExported)
      cli.io.out(
        `The exported kubeconfigs of ${cli.colours.bold(name)} are revoked. For a new one: \`holdfast export kubeconfig ${name}\`.\n`,
      )
    })

  certs
    .subcommand(
      'renew [NAME]',
      'Renew the masters’ certificates now, instead of when they are about to expire.',
      `
On existing hosts it needs no API, and also replaces the expired certificates of kubelets and
CAs. Each CA keeps its key.
${examples}`,
    )
    .option('--dry-run', 'only show the plan')
    .runOnCluster(async (name, options: CommonOptions & { dryRun?: boolean }) => {
      const { describeRenewal, planRenewal, renewCertificates } = await import(
        '../../operations/certs/certificates.ts'
      )
      if (options.dryRun) {
        const plan = await cli.operateOnRunning(options, name, (_, cluster) => planRenewal(cluster))
        return cli.io.out(`${describeRenewal(plan).join('\n')}\n`)
      }
      await cli.operateOnRunning(options, name, (operation) => renewCertificates(operation, name))
      cli.io.out(`The masters of ${cli.colours.bold(name)} have new certificates.\n`)
    })
}
