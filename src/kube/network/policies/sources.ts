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
 * An anti-spoofing table for `nft -f`. Policies identify pods by IP, but a pod with `NET_RAW` can send any frame. So
 * each pod may send only untagged IPv4 and ARP, from its own addresses. Unknown ports may belong to other bridges, so
 * they are only barred from using a pod's IP. With no ports, the table is removed.
 */
export function renderSources(ports: readonly BridgePort[]): string {
  if (ports.length === 0) return replacing(sourceTable)
  // See `policyTable` for why sets use `typeof`.
  const set = (name: string, key: string, element: (port: BridgePort) => string): string =>
    `set ${name} { typeof ${key}; elements = { ${ports.map(element).sort().join(', ')} }; }`
  const body = [
    set('ports', 'iifname', ({ device }) => `"${device}"`),
    set('addresses', 'ip saddr', ({ address }) => address),
    set(
      'owners',
      'iifname . ether saddr . ip saddr',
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
