import { InvalidInputError, type Problem } from '../base/errors.ts'
import { parseIpv4 } from './cidr.ts'
import type { BalancerSpec, ClusterSpec } from './types.ts'

export const BALANCER_KINDS = ['per-node', 'external', 'vip', 'nginx'] as const

const example = {
  'per-node': '{ kind: per-node }',
  external: '{ kind: external, address: 10.0.0.100 }',
  vip: '{ kind: vip, address: 10.0.0.100 }',
  nginx: '{ kind: nginx, host: host-d }',
}

/** Checks that the load balancer has what its kind needs, and nothing else. */
export function balancerProblems({ balancer, hosts = [] }: ClusterSpec['spec']): Problem[] {
  if (!balancer) return []
  const { kind, address, host } = balancer
  const problem = (path: string, message: string, remedy: string): Problem[] => [
    { severity: 'error', path: `cluster.spec.balancer${path}`, message, remedy },
  ]
  const field = kind === 'nginx' ? 'host' : kind === 'per-node' ? undefined : 'address'
  const write = `For example, use ${example[kind]}.`
  for (const other of ['address', 'host'] as const)
    if (other !== field && balancer[other] !== undefined)
      return problem(`.${other}`, `a load balancer of kind ${kind} takes no ${other}`, write)
  if (field && balancer[field] === undefined)
    return problem(
      '',
      `a load balancer of kind ${kind} needs ${field === 'host' ? 'a host' : 'an address'}`,
      write,
    )
  if (address !== undefined) {
    if (parseIpv4(address) === undefined)
      return problem('.address', `"${address}" is not an IPv4 address`, 'Use one such as 10.0.0.100.')
    const owner = hosts.find((one) => one.address === address)
    if (owner)
      return problem('.address', `${address} is the address of ${owner.name}`, 'Use a dedicated address.')
  }
  if (host !== undefined) {
    const role = hosts.find(({ name }) => name === host)?.role
    if (!role)
      return problem('.host', `host "${host}" not found`, 'Add it to the hosts first, with the role node.')
    if (role !== 'node')
      return problem(
        '.host',
        `${host} is a ${role}, so its apiserver needs the port`,
        'Choose a host with the role node.',
      )
  }
  return []
}

/** `vip=10.0.0.100`, as on the command line. @throws InvalidInputError for an unknown kind. */
export function parseBalancer(text: string): BalancerSpec {
  const [word, value] = text.split('=')
  const kind = BALANCER_KINDS.find((one) => one === word)
  if (!kind)
    throw new InvalidInputError(
      `Unknown load balancer kind "${word}"`,
      [],
      'Use per-node, external=ADDRESS, vip=ADDRESS or nginx=HOST.',
    )
  return { kind, ...(value ? { [kind === 'nginx' ? 'host' : 'address']: value } : {}) }
}

/** The address that all workers and clients use. Undefined if every node has a load balancer of its own. */
export const sharedAddress = (
  balancer: BalancerSpec | undefined,
  nodes: readonly { name: string; address: string }[],
): string | undefined => balancer?.address ?? nodes.find(({ name }) => name === balancer?.host)?.address
