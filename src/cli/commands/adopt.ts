import { InvalidArgumentError } from 'commander'
import { HoldfastError } from '../../base/errors.ts'
import { WrongUserError } from '../../base/exec/ssh-errors.ts'
import type { SshSettings } from '../../control-plane/kubeadm/observe/access.ts'
import { shellWord } from '../../core/diagnosis/finding.ts'
import type { Adopted } from '../../operations/hosts/adopt.ts'
import type { CliCommand } from '../command.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { wholeNumber } from '../options.ts'
import { printResult, renderTable } from '../print.ts'

export interface LoginFlags extends CommonOptions {
  user?: string
  port?: number
  identity?: string
  jump?: string
}

interface AdoptFlags extends LoginFlags {
  host?: Record<string, string>
  renewCertificates?: boolean
}

const examples = `
HOST is a master or a spare. The other nodes use the same SSH settings, by name from ~/.ssh/config,
by address, or through HOST. Nothing on them is changed. It works from any workstation, and also
while the API is down.

Examples:
  holdfast host adopt ubuntu@10.0.0.1 --cluster shop
  holdfast host adopt admin@10.0.0.1 --cluster shop --identity ~/.ssh/shop --jump gate.example.com
  holdfast host adopt master-1 --cluster shop --host worker-1=203.0.113.7`

export const withLoginOptions = (command: CliCommand): CliCommand =>
  command
    .withHostKeys()
    .option('--user <user>', 'SSH user; non-root users need sudo')
    .option('--port <port>', 'SSH port', wholeNumber)
    .option('--identity <file>', 'SSH private key')
    .option('--jump <host>', 'jump host: [user@]host[:port]')

export const withAdoptionOptions = (command: CliCommand): CliCommand =>
  withLoginOptions(command).option(
    '--host <node=address>',
    'SSH address of another node; can be repeated',
    addressOfNode,
  )

export function loginOf(host: string, options: LoginFlags): { address: string; ssh: SshSettings } {
  const [, given, address = host] = /^(?:([^@]+)@)?(.+)$/.exec(host) ?? []
  const { user = given, port, identity: identityFile, jump } = options
  return {
    address,
    ssh: {
      ...(user && { user }),
      ...(port && { port }),
      ...(identityFile && { identityFile }),
      ...(jump && { jump }),
    },
  }
}

export function registerAdopt(parent: CliCommand, cli: Cli): void {
  const command = parent.subcommand('adopt <HOST>', 'Manage an existing kubeadm cluster over SSH.', examples)
  withAdoptionOptions(command.alias('connect').withOutput())
    .option('--renew-certificates', "also run `certs renew` if HOST's certificates have expired")
    .run(async (options: AdoptFlags, host: string) => {
      const { address, ssh } = loginOf(host, options)
      const { adoptCluster } = await import('../../operations/hosts/adopt.ts')
      const adopted = await cli.operate(options, (operation) =>
        adoptCluster(operation, {
          cluster: cli.givenName(undefined, options),
          address,
          ssh,
          addresses: options.host ?? {},
          renewsCertificates: options.renewCertificates ?? false,
        }).catch((error: unknown) => {
          if (!(error instanceof WrongUserError)) throw error
          const words = argumentsFor(`${error.user}@${address}`, options)
          throw new HoldfastError('host-login-failed', error.message, {
            remedy: `Run \`holdfast host adopt ${words}\`.`,
          })
        }),
      )
      const unchanged = options.renewCertificates ? '' : ' Nothing on its hosts was changed.'
      printResult(cli, options, adoptedData(adopted), adoptedText(adopted, unchanged))
    })
}

/** The same command for another login. */
export function argumentsFor(login: string, options: AdoptFlags): string {
  const { name: cluster, state, port, identity, jump, host = {} } = options
  return [
    login,
    ...Object.entries({ cluster, state, port, identity, jump }).flatMap(([flag, value]) =>
      value ? [`--${flag}`, `${value}`] : [],
    ),
    ...Object.entries(host).flatMap((pair) => ['--host', pair.join('=')]),
    ...(options.acceptNewHostKeys ? ['--accept-new-host-keys'] : []),
    ...(options.renewCertificates ? ['--renew-certificates'] : []),
  ]
    .map(shellWord)
    .join(' ')
}

export function addressOfNode(text: string, others: Record<string, string> = {}): Record<string, string> {
  const [, node, address] = /^([^=]+)=([^-\s]\S*)$/.exec(text) ?? []
  if (!node || !address) throw new InvalidArgumentError('Use NODE=ADDRESS, such as worker-1=203.0.113.7.')
  return { ...others, [node]: address }
}

export const adoptedData = ({ cluster, kubernetesVersion, server, nodes }: Adopted) => ({
  cluster,
  kubernetesVersion,
  server,
  nodes: nodes.map(({ name, address, member, isMaster }) => ({
    name,
    address,
    role: isMaster ? 'master' : 'worker',
    ...(member ? { etcd: member } : {}),
  })),
})

function adoptedText(
  { cluster, kubernetesVersion, server, nodes, apiError, diagnosis }: Adopted,
  unchanged: string,
): string {
  const rows = nodes.map(({ name, address, isMaster, unreachable }) => [
    name,
    address,
    isMaster ? 'master' : 'worker',
    unreachable ?? 'yes',
  ])
  const masters = nodes.filter(({ member }) => member)
  const workers = nodes.filter(({ member, unreachable }) => !member && !unreachable)
  const names = [...masters, ...workers].slice(0, 3).map(({ name }) => name)
  const next = apiError
    ? `${diagnosis ?? `The API is not available. ${apiError}\nIf etcd has lost quorum, see what is left with \`holdfast recover ${cluster}\`.`}\n`
    : masters.length === 1 && names.length === 3 && !masters[0]?.usesExternalEtcd
      ? `It has one master. See how to make it highly available:\n  holdfast host convert ${cluster} --masters ${names.join(',')}\n`
      : `Check it with \`holdfast validate cluster ${cluster}\`.\n`
  return `Kubernetes ${kubernetesVersion} at ${server}, created by kubeadm:\n${renderTable(['node', 'address', 'role', 'reachable'], rows)}\nHoldfast now manages it as ${cluster}.${unchanged}\n${next}`
}
