import { ports } from '../../../base/constants.ts'
import type { NetworkingKind } from '../../../spec/networking.ts'

/** Hosts that share a security group. */
export type Side =
  | 'load balancer'
  | 'internal API'
  | 'masters'
  | 'workers'
  | 'bastion'
  | 'EC2 endpoint'
  | 'SSH entrance'
/** Addresses that a user names. */
export type Outside = 'apiAccess' | 'internalApiAccess' | 'sshAccess'

export interface Rule {
  from: Side | Outside
  to: Side
  protocol: 'tcp' | 'udp' | 'all'
  /** Missing: all ports. */
  port?: number
  reason: string
}

const api = ports.apiserver
const https = 443
const ssh = 22
const { kubelet } = ports
const vxlan = 4789
const { main, events } = ports.etcd

const tcp = (from: Rule['from'], to: Side, port: number, reason: string): Rule => ({
  from,
  to,
  protocol: 'tcp',
  port,
  reason,
})

/** Cilium and Flannel use Linux's default port for VXLAN, which is older than the standard. */
const linuxVxlan = 8472

/** What else the pods of a preset need between nodes. Sources: Cilium's and Calico's system requirements. */
const presetPorts: Partial<Record<NetworkingKind, readonly (readonly [port: number, reason: string])[]>> = {
  cilium: [
    [4240, 'health checks of Cilium'],
    [4244, 'Hubble of Cilium'],
  ],
  calico: [[5473, 'Typha of Calico']],
}

const pods = (from: Side, to: Side, kind: NetworkingKind): Rule[] => [
  {
    from,
    to,
    protocol: 'udp',
    port: kind === 'cilium' || kind === 'flannel' ? linuxVxlan : vxlan,
    reason: 'pod network (VXLAN); webhooks fail without it',
  },
  ...(presetPorts[kind] ?? []).map(([port, reason]) => tcp(from, to, port, reason)),
]

/**
 * All allowed connections. The security groups and the table in docs/aws.md come from this list.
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
  // In the whole network, the name of EC2's API leads to this endpoint.
  tcp('workers', 'EC2 endpoint', https, 'the API of EC2'),
  tcp('bastion', 'EC2 endpoint', https, 'the API of EC2'),

  tcp('SSH entrance', 'masters', ssh, 'commands of Holdfast'),
  tcp('SSH entrance', 'workers', ssh, 'commands of Holdfast'),
  tcp('sshAccess', 'bastion', ssh, 'SSH from the addresses in sshAccess'),
  { from: 'bastion', to: 'masters', protocol: 'all', reason: 'the only host that reaches everything' },
  { from: 'bastion', to: 'workers', protocol: 'all', reason: 'the only host that reaches everything' },
]

/** Only the internal load balancer has this security group. */
export const toInternalApi = (endpointPort: number): Rule =>
  tcp('internalApiAccess', 'internal API', endpointPort, 'kubectl from the addresses in internalApiAccess')

/** In a cluster without a bastion. */
export const withoutBastion: readonly Rule[] = [
  tcp('sshAccess', 'masters', ssh, 'SSH, if there is no bastion'),
  tcp('sshAccess', 'workers', ssh, 'SSH, if there is no bastion'),
]
