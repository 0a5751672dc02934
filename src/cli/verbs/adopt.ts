import type { Command } from 'commander'
import type { SeenCluster } from '../../clouds/hosts/look.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { optionsOf, wholeNumber, withCommonOptions, withHostKeys, withOutput } from '../options.ts'
import { printData, renderTable } from '../print.ts'

interface AdoptFlags extends CommonOptions {
  user?: string
  port?: number
  identity?: string
  jump?: string
}

const examples = `
HOST is a master. Its nodes are found through the API, and reached with the same SSH settings. Nothing on them changes.
Run it again on another computer to manage the cluster from there.

Examples:
  holdfast adopt root@10.0.0.1 --name shop
  holdfast adopt admin@10.0.0.1 --name shop --identity ~/.ssh/shop --jump gate.example.com`

export function registerAdopt(program: Command, cli: Cli): void {
  const adopt = program
    .command('adopt <HOST>')
    .alias('connect')
    .description('Manage a cluster that kubeadm made on existing hosts, over SSH.')
    .addHelpText('after', examples)
  withHostKeys(withOutput(withCommonOptions(adopt)))
    .option('--user <user>', 'the user for SSH; users other than root need sudo without a password')
    .option('--port <port>', 'the SSH port', wholeNumber)
    .option('--identity <file>', 'the private key for SSH')
    .option('--jump <host>', 'a host to connect through: [user@]host[:port]')
    .action(async (host: string, _: unknown, self: Command) => {
      const options = optionsOf<AdoptFlags>(self)
      const { user, address } = targetOf(host)
      const cluster = cli.givenName(undefined, options) ?? 'kubernetes'
      const ssh = {
        ...((options.user ?? user) ? { user: options.user ?? user } : {}),
        ...(options.port ? { port: options.port } : {}),
        ...(options.identity ? { identityFile: options.identity } : {}),
        ...(options.jump ? { jump: options.jump } : {}),
      }
      const { adoptCluster } = await import('../../operations/adopt.ts')
      const seen = await cli.operate(options, (operation) =>
        adoptCluster(operation, { cluster, address, ssh }),
      )
      const { output = 'table' } = options
      if (output !== 'table') return printData(cli, adoptedData(cluster, seen), output)
      cli.io.out(adoptedText(cluster, seen))
    })
  registerRelease(program, cli)
}

const targetOf = (host: string): { user?: string; address: string } => {
  const [, user, address = host] = /^(?:([^@]+)@)?(.+)$/.exec(host) ?? []
  return user ? { user, address } : { address }
}

export const adoptedData = (cluster: string, { configuration, server, nodes }: SeenCluster) => ({
  cluster,
  kubernetesVersion: configuration.kubernetesVersion,
  server,
  nodes: nodes.map(({ name, address, member }) => ({
    name,
    address,
    role: member ? 'master' : 'worker',
    ...(member ? { etcd: member } : {}),
  })),
})

function adoptedText(cluster: string, seen: SeenCluster): string {
  const { configuration, server, nodes } = seen
  const rows = nodes.map(({ name, address, member, unreachable }) => [
    name,
    address,
    member ? 'master' : 'worker',
    unreachable ?? 'yes',
  ])
  const masters = nodes.filter(({ member }) => member)
  const workers = nodes.filter(({ member, unreachable }) => !member && !unreachable)
  const names = [...masters, ...workers].slice(0, 3).map(({ name }) => name)
  const next =
    masters.length === 1 && names.length === 3
      ? `It has one master. See how to make it highly available:\n  holdfast convert ${cluster} --masters ${names.join(',')}\n`
      : `Check it with \`holdfast validate cluster ${cluster}\`.\n`
  return `Kubernetes ${configuration.kubernetesVersion} at ${server}, made by kubeadm:\n${renderTable(['node', 'address', 'role', 'reached'], rows)}\nHoldfast now manages it as ${cluster}. Nothing on its hosts was changed.\n${next}`
}

function registerRelease(program: Command, cli: Cli): void {
  const release = program
    .command('release <NAME>')
    .description('Forget a cluster on existing hosts and stop its automatic backups. It keeps running.')
    .addHelpText('after', '\nExamples:\n  holdfast release shop')
  withCommonOptions(release).action(async (name: string, _: unknown, self: Command) => {
    const options = optionsOf<CommonOptions>(self)
    const { releaseCluster } = await import('../../operations/adopt.ts')
    await cli.operate(options, (operation) => releaseCluster(operation, name))
    cli.io.out(`Holdfast no longer manages ${cli.colours.bold(name)}. Its hosts keep running as they are.\n`)
  })
}
