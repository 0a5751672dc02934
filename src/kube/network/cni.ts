import { vxlan } from './pod-network.ts'

export const cniConfigFile = '/etc/cni/net.d/10-holdfast.conflist'
/** Connects the pods of a node. */
export const podBridge = 'cni0'
const network = 'holdfast'
const ipamFolder = '/run/cni-ipam'
/** The IPAM plugin keeps a file here for each pod address. The file begins with the ID of the pod's sandbox. */
export const addressFolder = `${ipamFolder}/${network}`
/** Where containerd caches the CNI result for a sandbox. Source: `cacheAdd` in libcni. */
export const cniResultFile = (sandbox: string, device: string): string =>
  `/var/lib/cni/results/${network}-${sandbox}-${device}`
/** Without this sysctl, traffic between pods on the same node bypasses filtering. */
export const bridgeFilter = '/proc/sys/net/bridge/bridge-nf-call-iptables'
/** The kernel module that provides `bridgeFilter`. */
export const bridgeFilterModule = 'br_netfilter'
export const ipForward = '/proc/sys/net/ipv4/ip_forward'
/** Each must be 1. */
export const podNetworkSettings = [ipForward, bridgeFilter] as const

/** The fields of libcni's `cachedInfo` that are used. The bridge plugin lists the bridge, then both veth ends. */
export interface CniResult {
  cniArgs?: [string, string][]
  capabilityArgs?: { portMappings?: unknown[] | null }
  result?: { interfaces?: { name: string; mac?: string; sandbox?: string }[] }
}

const header = { cniVersion: '1.0.0', name: network }
const portmap = { type: 'portmap', capabilities: { portMappings: true }, backend: 'nftables' }

/** The input that containerd gave the portmap plugin for this sandbox. */
export const renderPortmapConfig = ({ capabilityArgs, result }: CniResult): string =>
  JSON.stringify({
    ...header,
    ...portmap,
    runtimeConfig: { portMappings: capabilityArgs?.portMappings },
    prevResult: result,
  })

/** The standard plugins: a bridge with addresses from the node's pod CIDR, and host ports. */
export function renderCniConfig(kind: 'vxlan' | 'routed', podCidr: string, uplinkMtu: number): string {
  const mtu = kind === 'vxlan' ? uplinkMtu - vxlan.overheadBytes : uplinkMtu
  const config = {
    ...header,
    plugins: [
      {
        type: 'bridge',
        bridge: podBridge,
        isDefaultGateway: true,
        hairpinMode: true,
        mtu,
        ipam: { type: 'host-local', ranges: [[{ subnet: podCidr }]], dataDir: ipamFolder },
      },
      portmap,
    ],
  }
  return `${JSON.stringify(config, null, 2)}\n`
}

export const masqueradeTable = 'ip holdfast'

/** A table for `nft -f` that masquerades pod traffic that leaves the pod CIDR. Loading it again replaces it. */
export function renderMasquerade(podCidr: string): string {
  return [
    `table ${masqueradeTable}`,
    `delete table ${masqueradeTable}`,
    `table ${masqueradeTable} {`,
    '  chain postrouting {',
    '    type nat hook postrouting priority srcnat;',
    `    ip saddr ${podCidr} ip daddr != ${podCidr} ip daddr != 224.0.0.0/4 masquerade`,
    '  }',
    '}',
    '',
  ].join('\n')
}
