import { block, replacing } from './table.ts'

/** A pod's port on the bridge. */
export interface BridgePort {
  /** The node's end of the pod's veth pair. */
  device: string
  mac: string
  address: string
}

export const sourceTable = 'bridge holdfast-sources'

/**
 * Policies recognize pods by their addresses, and a pod with `NET_RAW` can send any frame. This table, for `nft -f`, lets
 * each pod send only IPv4 and ARP, without a VLAN tag and from its own addresses. Other ports may belong to other
 * bridges, so they only must not use a pod's address. Without ports, the table is removed.
 */
export function renderSources(ports: readonly BridgePort[]): string {
  if (ports.length === 0) return replacing(sourceTable)
  const set = (name: string, type: string, element: (port: BridgePort) => string): string =>
    `set ${name} { type ${type}; elements = { ${ports.map(element).sort().join(', ')} }; }`
  const body = [
    set('ports', 'ifname', ({ device }) => `"${device}"`),
    set('addresses', 'ipv4_addr', ({ address }) => address),
    set(
      'owners',
      'ifname . ether_addr . ipv4_addr',
      ({ device, mac, address }) => `"${device}" . ${mac} . ${address}`,
    ),
    ...block('chain prerouting', [
      'type filter hook prerouting priority filter;',
      'ether type ip iifname . ether saddr . ip saddr @owners accept',
      'ether type arp iifname . ether saddr . arp saddr ip @owners accept',
      'iifname @ports drop',
      'ip saddr @addresses drop',
    ]),
  ]
  return `${replacing(sourceTable)}${block(`table ${sourceTable}`, body).join('\n')}\n`
}
