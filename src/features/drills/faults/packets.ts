import { isIPv4 } from 'node:net'
import type { DropPackets } from './fault.ts'

export const dropTable = 'holdfast_drill'
/** On AWS, sshd gets the operator's key from the metadata service. */
const metadataAddress = '169.254.169.254'

/** Port 22, and wherever sshd listens according to `ss -ltnp`. Pure. */
export function sshPortsIn(sockets: string): number[] {
  const ofSshd = [...sockets.matchAll(/^\S+\s+\d+\s+\d+\s+\S+:(\d+)\s.*"sshd"/gm)]
  return [...new Set([22, ...ofSshd.map(([, port]) => Number(port))])]
}

/**
 * The input of `nft -f`. SSH stays open, so that `drill stop` gets through. The chains come before connection tracking,
 * and so before the rules of kube-proxy and of any firewall. Pure.
 */
export function dropRules(
  { peers, direction, percent, largerThanBytes }: DropPackets,
  sshPorts: readonly number[],
): string {
  const addresses = ('only' in peers ? peers.only : peers.except).filter((address) => isIPv4(address))
  if (addresses.length === 0) throw new Error('the machines have no IPv4 addresses')
  const chain = (
    hook: 'prerouting' | 'postrouting',
    device: 'iif' | 'oif',
    end: 'saddr' | 'daddr',
  ): string => {
    const matches = [
      `ip ${end} ${'only' in peers ? '' : '!= '}{ ${addresses.join(', ')} }`,
      ...(largerThanBytes === undefined ? [] : [`meta length > ${largerThanBytes}`]),
      ...(percent === undefined ? [] : [`numgen random mod 100 < ${percent}`]),
    ]
    return `  chain ${hook} {
    type filter hook ${hook} priority -350;
    ${device} "lo" accept
    ip ${end} ${metadataAddress} accept
    tcp dport { ${sshPorts.join(', ')} } accept
    tcp sport { ${sshPorts.join(', ')} } accept
    ${matches.join(' ')} drop
  }
`
  }
  const outgoing = direction === 'both' ? chain('postrouting', 'oif', 'daddr') : ''
  return `table inet ${dropTable} {\n${chain('prerouting', 'iif', 'saddr')}${outgoing}}\n`
}
