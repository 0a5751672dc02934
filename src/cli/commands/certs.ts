import type { Command } from 'commander'
import type { Operation } from '../../operations/operation.ts'
import { inUnits } from '../../state/store/heartbeats.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { needsRunningCluster } from '../needs-cluster.ts'
import { optionsOf, withCommonOptions, withOutput } from '../options.ts'
import { printItems } from '../print.ts'

const examples = `
Agents renew certificates long before they expire. Existing hosts have no agents: run \`certs renew\` within a year.

Examples:
  holdfast certs list try
  holdfast certs renew try
  holdfast certs rotate-ca try --yes
  holdfast certs rotate-secrets-key try --yes
  holdfast certs rotate-service-account-key try --yes`

type RotateOptions = CommonOptions & { yes?: boolean }

export function registerCerts(program: Command, cli: Cli): void {
  const run = <T>(
    options: CommonOptions,
    name: string,
    action: (operation: Operation, cluster: string) => Promise<T>,
  ): Promise<T> =>
    cli.operate(options, (operation) => needsRunningCluster(operation, name, () => action(operation, name)))
  const certs = program
    .command('certs')
    .description('Show certificates, and replace a cluster’s authorities and keys.')
    .addHelpText('after', examples)
  withOutput(
    withCommonOptions(
      certs
        .command('list [NAME]')
        .description('List the certificates on all machines. The first to expire comes first.')
        .addHelpText('after', examples),
    ),
  ).action(async (argument: string | undefined, _: unknown, self: Command) => {
    const options = optionsOf<CommonOptions>(self)
    const name = await cli.clusterName(argument, options)
    const { listCertificates } = await import('../../operations/certs/certificates.ts')
    const found = await cli.operateOnRunning(options, name, (_, cluster) => listCertificates(cluster))
    printItems(cli, options, found, ['machine', 'certificate', 'issuer', 'expires in'], (one) => [
      one.machine,
      one.path.replace('/etc/kubernetes/', '').replace('/var/lib/kubelet/pki/', ''),
      one.issuer,
      inUnits(Date.parse(one.expires) - Date.now()),
    ])
  })

  withCommonOptions(
    certs
      .command('rotate-ca [NAME]')
      .description('Replace the certificate authorities and every certificate, while the cluster runs.')
      .option('-y, --yes', 'do it')
      .addHelpText(
        'after',
        `
Kubeconfigs that were exported before stop working at the end. If it is interrupted, run it again.
${examples}`,
      ),
  ).action(async (argument: string | undefined, _: unknown, self: Command) => {
    const options = optionsOf<RotateOptions>(self)
    const name = await cli.clusterName(argument, options)
    const { rotateAuthorities, stagesLeft, stageWords } = await import(
      '../../operations/certs/rotate-authorities.ts'
    )
    if (!options.yes) {
      const stages = await cli.operateOnRunning(options, name, stagesLeft)
      for (const [index, stage] of stages.entries()) cli.io.out(`  ${index + 1}. ${stageWords[stage]}\n`)
      cli.io.out(`Carry out the plan with \`holdfast certs rotate-ca ${name} --yes\`.\n`)
      return
    }
    await run(options, name, rotateAuthorities)
    cli.io.out(
      `Cluster ${cli.colours.bold(name)} has new authorities. Older kubeconfigs no longer work: \`holdfast export kubeconfig ${name}\`.\n`,
    )
  })

  withCommonOptions(
    certs
      .command('rotate-secrets-key [NAME]')
      .description('Replace the key that encrypts Secrets in etcd, and encrypt all of them again.')
      .option('-y, --yes', 'do it')
      .addHelpText('after', examples),
  ).action(async (argument: string | undefined, _: unknown, self: Command) => {
    const options = optionsOf<RotateOptions>(self)
    const name = await cli.clusterName(argument, options)
    if (!options.yes) {
      cli.io.out(
        `This restarts the apiservers of ${name} one after the other, twice.\nCarry it out with \`holdfast certs rotate-secrets-key ${name} --yes\`.\n`,
      )
      return
    }
    const { rotateSecretsKey } = await import('../../operations/certs/rotate-secrets-key.ts')
    const written = await run(options, name, rotateSecretsKey)
    cli.io.out(`Cluster ${cli.colours.bold(name)} has a new key. Secrets encrypted with it: ${written}\n`)
  })

  withCommonOptions(
    certs
      .command('rotate-service-account-key [NAME]')
      .description('Replace the key that signs tokens of service accounts. Older tokens stop working.')
      .option('-y, --yes', 'do it')
      .addHelpText('after', examples),
  ).action(async (argument: string | undefined, _: unknown, self: Command) => {
    const options = optionsOf<RotateOptions>(self)
    const name = await cli.clusterName(argument, options)
    if (!options.yes) {
      cli.io.out(
        `This restarts the apiservers of ${name} one after the other, three times, and every kubelet. Pods and Secrets get new tokens; copies of them stop working.\nCarry it out with \`holdfast certs rotate-service-account-key ${name} --yes\`.\n`,
      )
      return
    }
    const { rotateTokenKey } = await import('../../operations/certs/rotate-token-key.ts')
    await run(options, name, rotateTokenKey)
    cli.io.out(
      `Cluster ${cli.colours.bold(name)} signs tokens with a new key, and refuses those of the old one.\n`,
    )
  })

  withCommonOptions(
    certs
      .command('revoke-kubeconfigs [NAME]')
      .description('Revoke every kubeconfig that was exported so far.')
      .addHelpText('after', examples),
  ).action(async (argument: string | undefined, _: unknown, self: Command) => {
    const options = optionsOf<CommonOptions>(self)
    const name = await cli.clusterName(argument, options)
    const { revokeExported } = await import('../../operations/certs/certificates.ts')
    await cli.operateOnRunning(options, name, revokeExported)
    cli.io.out(
      `The exported kubeconfigs of ${cli.colours.bold(name)} are revoked. For a new one: \`holdfast export kubeconfig ${name}\`.\n`,
    )
  })

  withCommonOptions(
    certs
      .command('renew [NAME]')
      .description('Renew the masters’ certificates now, instead of when they are about to expire.')
      .addHelpText('after', examples),
  ).action(async (argument: string | undefined, _: unknown, self: Command) => {
    const options = optionsOf<CommonOptions>(self)
    const name = await cli.clusterName(argument, options)
    const { renewCertificates } = await import('../../operations/certs/certificates.ts')
    await run(options, name, renewCertificates)
    cli.io.out(`The masters of ${cli.colours.bold(name)} have new certificates.\n`)
  })
}
