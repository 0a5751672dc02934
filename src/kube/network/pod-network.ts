/** Computes each node's routes to the other nodes' pod CIDRs. Pure. */

export interface NodeNetwork {
  name: string
  uid: string
  address: string
  podCidr: string
}

/** The desired state of one node's kernel. */
export interface PodRoutes {
  /** Only with `vxlan`. */
  device?: VxlanDevice
  peers: PeerRoute[]
}

interface VxlanDevice {
  name: string
  mac: string
  local: string
  address: string
}

interface PeerRoute {
  podCidr: string
  address: string
  /** The first address in the pod CIDR, which is the next hop inside the tunnel. */
  gateway: string
  mac: string
}

export const vxlan = {
  device: 'hf-vxlan',
  id: 4097,
  /** VXLAN's port as assigned by IANA. */
  port: 4789,
  /** Bytes that the tunnel adds to every packet. */
  overheadBytes: 50,
} as const

/** Tags our routes, so that we never remove others. This number is unassigned in iproute2's rt_protos. */
export const routeProtocol = 72

/** Derives a locally administered MAC address from a node's UID. */
export function macOf(uid: string): string {
  const hex = uid.replaceAll('-', '').slice(0, 10).padEnd(10, '0')
  return ['02', ...(hex.match(/../g) ?? [])].join(':')
}

const firstAddress = (cidr: string): string => cidr.split('/')[0] ?? cidr

/** A node's network, and the time at which its Node disappeared. */
export interface KnownNetwork extends NodeNetwork {
  goneMs?: number
}

/**
 * Returns the nodes' networks, keeping a deleted node's for `lingerMs` unless its pod CIDR is reassigned. The Node may
 * have been deleted by mistake, and the webhook that must readmit it may run on that node or be called from it.
 */
export function withDeparted(
  before: readonly KnownNetwork[],
  nodes: readonly NodeNetwork[],
  nowMs: number,
  lingerMs: number,
): KnownNetwork[] {
  const present = nodes.filter(({ podCidr, address }) => podCidr && address)
  const taken = new Set(present.flatMap(({ name, podCidr }) => [name, podCidr]))
  const departed = before
    .filter(({ name, podCidr }) => !taken.has(name) && !taken.has(podCidr))
    .map((node) => ({ ...node, goneMs: node.goneMs ?? nowMs }))
  return [...present, ...departed.filter(({ goneMs }) => nowMs - goneMs < lingerMs)]
}

/** Skips nodes without a pod CIDR or address. If two nodes claim the same CIDR, neither gets a route. */
export function desiredRoutes(
  kind: 'vxlan' | 'routed',
  self: NodeNetwork,
  nodes: readonly NodeNetwork[],
): PodRoutes {
  const owners = new Map<string, number>()
  for (const node of nodes) owners.set(node.podCidr, (owners.get(node.podCidr) ?? 0) + 1)
  const peers = nodes
    .filter((node) => node.uid !== self.uid && node.podCidr && node.address && owners.get(node.podCidr) === 1)
    .map((node) => ({
      podCidr: node.podCidr,
      address: node.address,
      gateway: firstAddress(node.podCidr),
      mac: macOf(node.uid),
    }))
    .sort((one, other) => (one.podCidr < other.podCidr ? -1 : 1))
  if (kind === 'routed') return { peers }
  const device = {
    name: vxlan.device,
    mac: macOf(self.uid),
    local: self.address,
    address: firstAddress(self.podCidr),
  }
  return { device, peers }
}

/** The parts of `ip -json -details` and `bridge -json` that are compared. */
export interface Kernel extends PeerEntries {
  /** `ip address show type vxlan` */
  devices: readonly KernelDevice[]
}

export interface KernelDevice {
  ifname: string
  address: string
  mtu: number
  flags: readonly string[]
  linkinfo: { info_data: { id: number; local?: string; link?: string; port: number; learning: boolean } }
  addr_info: readonly { local?: string; prefixlen: number }[]
}

interface PeerEntries {
  /** `ip route show proto 72` */
  routes: readonly { dst: string; gateway?: string; dev?: string }[]
  /** `ip neigh show nud permanent` */
  neighbours: readonly { dst: string; dev: string; lladdr?: string }[]
  /** `bridge fdb show` */
  forwarding: readonly { mac: string; ifname: string; dst?: string }[]
}

export interface Uplink {
  name: string
  mtu: number
}

/**
 * Lines for `ip -force -batch -` and then `bridge -force -batch -` that bring the kernel to the desired state; none
 * if it is already there. Removals come first, so that a reassigned CIDR never points to two nodes. The device is
 * recreated only if it differs.
 */
export function podNetworkCommands(
  kernel: Kernel,
  desired: PodRoutes,
  uplink: Uplink,
): { ip: string[]; bridge: string[] } {
  const { device } = desired
  const found = device && kernel.devices.find(({ ifname }) => ifname === device.name)
  // The MTU can change in place.
  const kept =
    found && linkOf({ ...found, mtu: mtuOver(uplink) }) === linkFor(device, uplink) ? found : undefined
  const actual = retainedEntries(kernel, device?.name, kept)
  const entries = entriesFor(desired, uplink)
  const routes = difference(actual.routes.map(routeLine), entries.routes.map(routeLine))
  const neighbours = difference(actual.neighbours.map(neighbourLine), entries.neighbours.map(neighbourLine))
  const forwarding = difference(actual.forwarding.map(forwardingLine), entries.forwarding.map(forwardingLine))
  return {
    ip: [
      ...(found && !kept ? [`link del ${found.ifname}`] : []),
      ...(device ? deviceCommands(device, uplink, kept) : []),
      ...routes.stale.map((line) => `route del ${line}`),
      ...neighbours.stale.map((line) => `neigh del ${line}`),
      ...neighbours.fresh.map((line) => `neigh replace ${line}`),
      ...routes.fresh.map((line) => `route replace ${line}`),
    ],
    bridge: [
      ...forwarding.stale.map((line) => `fdb del ${line}`),
      ...forwarding.fresh.map((line) => `fdb replace ${line}`),
    ],
  }
}

/** All our routes and the entries on our device. Entries on a device that is recreated disappear with it. */
function retainedEntries(
  kernel: Kernel,
  device: string | undefined,
  kept: KernelDevice | undefined,
): PeerEntries {
  return {
    routes: kernel.routes.filter(({ dev }) => kept || !device || dev !== device),
    neighbours: kernel.neighbours.filter(({ dev }) => dev === kept?.ifname),
    forwarding: kernel.forwarding.filter(({ ifname }) => ifname === kept?.ifname),
  }
}

function entriesFor({ device, peers }: PodRoutes, uplink: Uplink): PeerEntries {
  if (!device) {
    const routes = peers.map(({ podCidr, address }) => ({ dst: podCidr, gateway: address, dev: uplink.name }))
    return { routes, neighbours: [], forwarding: [] }
  }
  const dev = device.name
  return {
    routes: peers.map(({ podCidr, gateway }) => ({ dst: podCidr, gateway, dev })),
    neighbours: peers.map(({ gateway, mac }) => ({ dst: gateway, lladdr: mac, dev })),
    forwarding: peers.map(({ mac, address }) => ({ mac, ifname: dev, dst: address })),
  }
}

function deviceCommands(device: VxlanDevice, uplink: Uplink, kept: KernelDevice | undefined): string[] {
  const { name, address } = device
  const hasAddress = kept?.addr_info.some(({ local, prefixlen }) => local === address && prefixlen === 32)
  return [
    ...(kept ? [] : [`link add ${linkFor(device, uplink)}`]),
    ...(kept && kept.mtu !== mtuOver(uplink) ? [`link set ${name} mtu ${mtuOver(uplink)}`] : []),
    ...(hasAddress ? [] : [`address replace ${address}/32 dev ${name}`]),
    ...(kept?.flags.includes('UP') ? [] : [`link set ${name} up`]),
  ]
}

const mtuOver = (uplink: Uplink): number => uplink.mtu - vxlan.overheadBytes

const linkFor = ({ name, mac, local }: VxlanDevice, uplink: Uplink): string =>
  linkOf({
    ifname: name,
    address: mac,
    mtu: mtuOver(uplink),
    linkinfo: { info_data: { id: vxlan.id, local, link: uplink.name, port: vxlan.port, learning: false } },
  })

function linkOf(link: Omit<KernelDevice, 'flags' | 'addr_info'>): string {
  const { id, local, link: uplink, port, learning } = link.linkinfo.info_data
  return (
    `${link.ifname} address ${link.address} mtu ${link.mtu} type vxlan id ${id} local ${local} ` +
    `dev ${uplink} dstport ${port} ${learning ? 'learning' : 'nolearning'}`
  )
}

function routeLine({ dst, gateway, dev }: Kernel['routes'][number]): string {
  const via = gateway ? ` via ${gateway}` : ''
  return `${dst}${via} dev ${dev} proto ${routeProtocol}${dev === vxlan.device ? ' onlink' : ''}`
}

const neighbourLine = ({ dst, lladdr, dev }: Kernel['neighbours'][number]): string =>
  `${dst} lladdr ${lladdr} dev ${dev} nud permanent`

/** An FDB entry, which maps a MAC address to a machine. */
const forwardingLine = ({ mac, ifname, dst }: Kernel['forwarding'][number]): string =>
  `${mac} dev ${ifname}${dst ? ` dst ${dst}` : ''} self permanent`

/** Compares entries by the commands that would create them. */
function difference(
  actual: readonly string[],
  desired: readonly string[],
): { stale: string[]; fresh: string[] } {
  const [have, want] = [new Set(actual), new Set(desired)]
  return {
    stale: actual.filter((line) => !want.has(line)),
    fresh: desired.filter((line) => !have.has(line)),
  }
}
