import { isIPv4, isIPv6 } from 'node:net'
import type { Problem } from '../../common/errors.ts'
import type { HostNode } from '../../plan/host-node.ts'
import type { SeenCluster } from './look.ts'

type Seen = Pick<SeenCluster, 'nodes' | 'members' | 'facts'>

/**
 * Holdfast knows one address of each node, its InternalIP. It must be that of the host which SSH reaches, and on a
 * master that of its member of etcd. Otherwise a master looks like a worker, or the wrong host is changed. Pure.
 */
export function addressProblems(seen: Seen): Problem[] {
  return seen.nodes.flatMap((node) => {
    const fault = sharedAddress(node, seen) ?? otherPeerAddress(node, seen) ?? otherHost(node, seen)
    return fault ? [{ severity: 'error', path: `nodes.${node.name}`, ...fault }] : []
  })
}

type Fault = Pick<Problem, 'message' | 'remedy'> | undefined

const setNodeIp = (name: string, address: string): string =>
  `Set \`--node-ip=${address}\` in /var/lib/kubelet/kubeadm-flags.env on ${name} and restart kubelet.`

function sharedAddress({ name, address }: HostNode, { nodes }: Seen): Fault {
  const other = nodes.find((one) => one.name !== name && one.address === address)
  if (!other || address === '') return undefined
  return {
    message: `${name} has the same InternalIP as ${other.name}, ${address}`,
    remedy: `${setNodeIp(name, 'ITS_OWN_ADDRESS')} If its host no longer exists, run \`kubectl delete node ${name}\`.`,
  }
}

function otherPeerAddress({ name, address, member }: HostNode, { members, facts }: Seen): Fault {
  if (member) return undefined
  const own = (facts.get(name)?.addresses ?? []).filter((one) => !one.startsWith('127.'))
  const [peer] = members.flatMap((one) =>
    one.peerUrls
      .map((url) => new URL(url).hostname)
      .filter((host) => one.name === name || own.includes(host)),
  )
  if (peer === undefined) return undefined
  if (isIPv6(peer.replace(/^\[|\]$/g, '')))
    return {
      message: `etcd on ${name} has the IPv6 address ${peer}`,
      remedy: 'Holdfast needs masters with IPv4 addresses. Add masters with `kubeadm join --control-plane`.',
    }
  return {
    message: `${name} has the InternalIP ${address}, but its member of etcd has the address ${peer}`,
    remedy:
      own.includes(peer) || (own.length === 0 && isIPv4(peer))
        ? setNodeIp(name, peer)
        : `Run \`etcdctl member update ID --peer-urls=https://${address}:2380\`, and use this address in etcd's manifest and peer certificate.`,
  }
}

function otherHost({ name, address }: HostNode, { facts }: Seen): Fault {
  const own = facts.get(name)
  // Without `ip`, a host lists no addresses.
  if (!own || own.addresses.length === 0 || !isIPv4(address) || own.addresses.includes(address))
    return undefined
  return {
    message: `${name} has the InternalIP ${address}, but SSH leads to ${own.hostname}, which does not have this address`,
    remedy: `If that is another host, correct the address of ${name} in the declaration or in ~/.ssh/config. Otherwise: ${setNodeIp(name, 'ITS_OWN_ADDRESS')}`,
  }
}
