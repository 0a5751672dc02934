import { type IVpc, Peer, Port, SecurityGroup } from 'aws-cdk-lib/aws-ec2'
import { Tags } from 'aws-cdk-lib/core'
import type { Construct } from 'constructs'
import { ports } from '../../../base/constants.ts'
import { hasBastion } from '../../../spec/aws.ts'
import { type NetworkingKind, typhaPort, vxlanPortOf } from '../../../spec/networking.ts'
import type { ClusterSpec } from '../../../spec/types.ts'
import { kubernetesClusterTag, ownerOf } from '../spec/tags.ts'

/** Hosts that share a security group. */
export type Side =
  | 'load balancer'
  | 'internal API'
  | 'masters'
  | 'workers'
  | 'bastion'
  | 'EC2 endpoint'
  | 'SSH entrance'
/** User-specified CIDRs. */
export type Outside = 'apiAccess' | 'internalApiAccess' | 'sshAccess'

interface Rule {
  from: Side | Outside
  to: Side
  protocol: 'tcp' | 'udp' | 'all'
  /** Default: all ports. */
  port?: number
  reason: string
}

const api = ports.apiserver
const https = 443
const ssh = 22
const { kubelet } = ports
const { main, events } = ports.etcd

const tcp = (from: Rule['from'], to: Side, port: number, reason: string): Rule => ({
  from,
  to,
  protocol: 'tcp',
  port,
  reason,
})

/** Additional node-to-node ports for each preset. Sources: Cilium's and Calico's system requirements. */
const presetPorts: Partial<Record<NetworkingKind, readonly (readonly [port: number, reason: string])[]>> = {
  cilium: [
    [4240, 'health checks of Cilium'],
    [4244, 'Hubble of Cilium'],
  ],
  calico: [[typhaPort, 'Typha of Calico']],
}

const pods = (from: Side, to: Side, kind: NetworkingKind): Rule[] => [
  {
    from,
    to,
    protocol: 'udp',
    port: vxlanPortOf(kind),
    reason: 'pod network (VXLAN); webhooks fail without it',
  },
  ...(presetPorts[kind] ?? []).map(([port, reason]) => tcp(from, to, port, reason)),
]

/**
 * All allowed connections. The security groups and the table in docs/reference/aws.md come from this list.
 * @param endpointPort the port of the cluster's endpoint.
 */
export const rules = (endpointPort: number = api, kind: NetworkingKind = 'vxlan'): readonly Rule[] => [
  tcp('masters', 'load balancer', endpointPort, 'Kubernetes API'),
  tcp('workers', 'load balancer', endpointPort, 'Kubernetes API'),
  tcp('bastion', 'load balancer', endpointPort, 'kubectl through the bastion'),
  tcp('apiAccess', 'load balancer', endpointPort, 'kubectl from the addresses in apiAccess'),
  tcp('load balancer', 'masters', api, 'requests and health checks'),

  tcp('masters', 'masters', api, 'pods that use the Kubernetes API'),
  tcp('masters', 'masters', main.client, 'etcd main, clients'),
  tcp('masters', 'masters', main.peer, 'etcd main, members'),
  tcp('masters', 'masters', events.client, 'etcd events, clients'),
  tcp('masters', 'masters', events.peer, 'etcd events, members'),
  tcp('masters', 'masters', kubelet, 'logs, exec and metrics'),
  tcp('masters', 'masters', ports.metrics, 'metrics of the control plane'),
  ...pods('masters', 'masters', kind),

  tcp('workers', 'masters', api, 'pods that use the Kubernetes API'),
  tcp('workers', 'masters', kubelet, 'metrics'),
  tcp('workers', 'masters', ports.metrics, 'metrics of the control plane'),
  ...pods('workers', 'masters', kind),
  tcp('masters', 'workers', kubelet, 'logs, exec and metrics'),
  ...pods('masters', 'workers', kind),
  { from: 'workers', to: 'workers', protocol: 'all', reason: 'workers reach each other on all ports' },

  tcp('masters', 'EC2 endpoint', https, 'volumes and machines, without the internet'),
  // The EC2 API hostname resolves to this endpoint throughout the VPC.
  tcp('workers', 'EC2 endpoint', https, 'the API of EC2'),
  tcp('bastion', 'EC2 endpoint', https, 'the API of EC2'),

  tcp('SSH entrance', 'masters', ssh, 'commands of Holdfast'),
  tcp('SSH entrance', 'workers', ssh, 'commands of Holdfast'),
  tcp('sshAccess', 'bastion', ssh, 'SSH from the addresses in sshAccess'),
  { from: 'bastion', to: 'masters', protocol: 'all', reason: 'the only host that reaches everything' },
  { from: 'bastion', to: 'workers', protocol: 'all', reason: 'the only host that reaches everything' },
]

/** Only the internal load balancer has this security group. */
const toInternalApi = (endpointPort: number): Rule =>
  tcp('internalApiAccess', 'internal API', endpointPort, 'kubectl from the addresses in internalApiAccess')

/** In a cluster without a bastion. */
const withoutBastion: readonly Rule[] = [
  tcp('sshAccess', 'masters', ssh, 'SSH, if there is no bastion'),
  tcp('sshAccess', 'workers', ssh, 'SSH, if there is no bastion'),
]

/** One security group for each kind of host, with the rules of `rules.ts` and no others. */
export function securityGroups(
  scope: Construct,
  vpc: IVpc,
  cluster: ClusterSpec,
  sides: readonly Side[],
): (side: Side) => SecurityGroup {
  const { metadata, spec } = cluster
  const groups = new Map(
    sides.map((side) => {
      const group = new SecurityGroup(scope, `${pascal(side)}Access`, {
        vpc,
        description: `${side} of ${metadata.name}`,
      })
      Tags.of(group).add('Name', `${side} of ${metadata.name}`)
      if (side === 'masters' || side === 'workers')
        Tags.of(group).add(kubernetesClusterTag(ownerOf(cluster)), 'owned')
      return [side, group] as const
    }),
  )
  const outside: Record<Outside, readonly string[]> = {
    apiAccess: spec.aws?.apiAccess ?? [],
    internalApiAccess: spec.aws?.internalApiAccess ?? [],
    sshAccess: spec.aws?.sshAccess ?? [],
  }
  for (const rule of [
    ...rules(spec.api.port, spec.networking.kind),
    toInternalApi(spec.api.port),
    ...(hasBastion(spec) ? [] : withoutBastion),
  ]) {
    const to = groups.get(rule.to)
    if (!to) continue
    if (rule.from === 'apiAccess' || rule.from === 'internalApiAccess' || rule.from === 'sshAccess') {
      for (const cidr of outside[rule.from]) to.addIngressRule(Peer.ipv4(cidr), portOf(rule), rule.reason)
      continue
    }
    const from = groups.get(rule.from)
    if (from) to.addIngressRule(from, portOf(rule), rule.reason)
  }
  return (side) => {
    const group = groups.get(side)
    if (!group) throw new Error(`no security group for the ${side}`)
    return group
  }
}

function portOf({ protocol, port }: Rule): Port {
  if (port === undefined) return Port.allTraffic()
  return protocol === 'udp' ? Port.udp(port) : Port.tcp(port)
}

const pascal = (words: string): string =>
  words.replaceAll(/(?:^| )(\w)/g, (_, letter: string) => letter.toUpperCase())
