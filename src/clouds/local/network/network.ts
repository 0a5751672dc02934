import { existsSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { sha256Of } from '../../../base/digest.ts'
import { HoldfastError } from '../../../base/errors.ts'
import { localHost } from '../../../base/exec/local.ts'
import { hostHasSystemd } from '../../../base/exec/process.ts'
import type { Home } from '../../../base/system/home.ts'
import { hostLockFile, withHostLock } from '../../../base/system/host-lock.ts'
import { formatIpv4, overlaps, rangeOf } from '../../../spec/cidr.ts'
import type { HostRoute } from '../../../spec/validate-ranges.ts'
import { delegateControllers, removeGroup } from '../machine/cgroup.ts'
import { peersOf } from '../records/fleets.ts'
import type { LocalCluster } from '../types.ts'
import { hostRoutes } from './routes.ts'
import { addForwarding, removeForwarding } from './rules.ts'

/** A host-wide lock, so that daemons with different HOLDFAST_HOMEs do not choose the same CIDR concurrently. */
const lock = hostLockFile('network')

interface LocalNetwork {
  cidr: string
  gateway: string
  device: string
  egress: 'none' | 'nat'
}

/**
 * A cluster's /24 comes from here if the user does not choose one. It is far from the usual pod and Service CIDRs
 * (10.244/16, 10.96/12) and from the first choices of clouds and Docker. The other pools are for hosts where the first
 * one is taken, as by a VPN's route for 10/8. The last is for VPNs that route every private range: RFC 2544 reserves
 * it for test networks.
 */
const machinePools = [
  '10.213.0.0/16',
  '10.37.0.0/16',
  '172.29.0.0/16',
  '192.168.208.0/20',
  '198.19.0.0/16',
] as const

/** Name of the bridge and of our nft table. */
export const networkDevice = (home: Pick<Home, 'prefix'>, cluster: Pick<LocalCluster, 'index'>): string =>
  `${home.prefix}-${cluster.index}`

/**
 * Creates the cluster's bridge with the gateway's address, and the rules for its machines. Idempotent; completes an
 * interrupted attempt.
 * @param options.taken CIDRs that must not overlap the machine CIDR, in addition to the host's routes.
 * @throws HoldfastError `range-overlap`, `network-full`, `network-differs`.
 */
export async function ensureNetwork(
  home: Home,
  cluster: LocalCluster,
  options: { cidr?: string; taken?: readonly string[]; egress: 'none' | 'nat' },
): Promise<LocalNetwork> {
  const device = networkDevice(home, cluster)
  return withHostLock(lock, {}, async () => {
    const routes = await hostRoutes()
    const present = (await addressesOf(device))[0]
    const cidr =
      options.cidr ??
      cluster.network?.cidr ??
      (present && networkCidr(present)) ??
      chooseRange(routes, options.taken)
    const gateway = formatIpv4(rangeOf(cidr).first + 1)
    const wanted = `${gateway}/${cidr.split('/')[1]}`
    if (present && present !== wanted) {
      throw new HoldfastError('network-differs', `${device} has the address ${present}, not ${wanted}`, {
        remedy: "A cluster's network cannot be changed. Revert machineCidr, or delete the cluster.",
      })
    }
    refuseOverlap(cidr, routes, device, options.taken)
    await prepareKernel()
    await makeBridge(device, wanted)
    await addForwarding(device, options.egress, await endpointsFor(home, cluster))
    return { cidr: networkCidr(wanted), gateway, device, egress: options.egress }
  })
}

/**
 * Restores the rules of an existing bridge, because it has an endpoint now, or because Docker or firewalld were
 * installed or restarted.
 */
export async function ensureRules(home: Home, cluster: LocalCluster): Promise<void> {
  const { network } = cluster
  if (!network) return
  await withHostLock(lock, {}, async () => {
    // Checked under the lock: a bridge that is being deleted must not leave rules behind.
    if (await networkExists(home, cluster))
      await addForwarding(network.device, network.egress, await endpointsFor(home, cluster))
  })
}

async function endpointsFor(
  home: Home,
  { name, endpoint }: LocalCluster,
): Promise<{ address: string; port: number }[]> {
  return [...(endpoint ? [endpoint] : []), ...(await peersOf(home, name))]
}

/** Removes our bridge and our rules, and nothing else. Idempotent. */
export async function deleteNetwork(home: Home, cluster: LocalCluster): Promise<void> {
  const device = networkDevice(home, cluster)
  await withHostLock(lock, {}, async () => {
    await removeForwarding(device)
    if (existsSync(`/sys/class/net/${device}`)) await localHost().run(['ip', 'link', 'delete', device])
    // Remove the machines' parent cgroup. The kernel refuses until the last machine is gone.
    await removeGroup(home.prefix, { timeoutMs: 0, below: false })
  })
}

/** Whether the bridge exists and has an address. After a host reboot, it does not. */
export async function networkExists(home: Home, cluster: LocalCluster): Promise<boolean> {
  return (await addressesOf(networkDevice(home, cluster))).length > 0
}

/** The first /24 in the pools that overlaps neither a host route nor a taken CIDR. Pure. */
export function chooseRange(routes: readonly HostRoute[], taken: readonly string[] = []): string {
  const others = [...routes.map(({ cidr }) => cidr), ...taken]
  for (const { first, last } of machinePools.map(rangeOf)) {
    for (let base = first; base <= last; base += 256) {
      const cidr = `${formatIpv4(base)}/24`
      if (!others.some((other) => overlaps(other, cidr))) return cidr
    }
  }
  throw new HoldfastError(
    'network-full',
    `Every /24 in ${machinePools.join(', ')} overlaps a route on this host, or the pod or Service CIDR`,
    { remedy: 'Specify a free CIDR with --network-cidr, or with networking.machineCidr in the spec.' },
  )
}

function refuseOverlap(
  cidr: string,
  routes: readonly HostRoute[],
  device: string,
  taken: readonly string[] = [],
): void {
  const route = routes.find((other) => other.device !== device && overlaps(other.cidr, cidr))
  const range = taken.find((other) => overlaps(other, cidr))
  if (!route && !range) return
  const other = route ? `the host's route ${route.cidr} (${route.device})` : `pod or Service CIDR ${range}`
  throw new HoldfastError('range-overlap', `Machine CIDR ${cidr} overlaps ${other}`, {
    remedy: 'Specify another CIDR with --network-cidr or networking.machineCidr, or omit it.',
  })
}

/** Steps that are already done are skipped, so that an interrupted attempt can be completed. */
async function makeBridge(device: string, address: string): Promise<void> {
  const host = localHost()
  if (!existsSync(`/sys/class/net/${device}`)) {
    // Without a fixed MAC address, the bridge takes the lowest one among its ports, which changes as ports come and go.
    const digits = sha256Of(device).slice(0, 10)
    const hardware = ['02', ...(digits.match(/../g) ?? [])].join(':')
    await host.run(['ip', 'link', 'add', device, 'address', hardware, 'type', 'bridge', 'forward_delay', '0'])
  }
  await host.run(['sysctl', '-q', '-w', `net.ipv6.conf.${device}.disable_ipv6=1`]).catch(() => {})
  await host.run(['ip', 'address', 'replace', address, 'dev', device])
  await host.run(['ip', 'link', 'set', device, 'up'])
}

/** IPv4 addresses with their prefix lengths; empty if there is no such device. */
async function addressesOf(device: string): Promise<string[]> {
  if (!existsSync(`/sys/class/net/${device}`)) return []
  const { stdout } = await localHost().run(['ip', '-json', '-4', 'address', 'show', 'dev', device])
  const rows = JSON.parse(stdout.trim() || '[]') as { addr_info?: { local: string; prefixlen: number }[] }[]
  return rows.flatMap((row) => (row.addr_info ?? []).map((info) => `${info.local}/${info.prefixlen}`))
}

const networkCidr = (address: string): string =>
  `${formatIpv4(rangeOf(address).first)}/${address.split('/')[1] ?? '32'}`

/** Three machines with systemd, containerd and kubelet need more than the usual 128 instances. */
const inotifyLimits = {
  'fs/inotify/max_user_instances': 8_192,
  'fs/inotify/max_user_watches': 524_288,
} as const

/** Machines cannot load modules themselves. */
const modules = ['overlay', 'loop', 'vxlan', 'nf_conntrack', 'br_netfilter'] as const

/**
 * Loads kernel modules that machines need, and raises limits that are too low. Missing modules and unchangeable
 * settings are ignored here, because the preflight checks report them. Without systemd, it also delegates the cgroup
 * controllers to machines.
 */
export async function prepareKernel(): Promise<void> {
  if (!hostHasSystemd()) await delegateControllers('/sys/fs/cgroup')
  const bridgeSettings = ['iptables', 'ip6tables', 'arptables'].map(
    (what) => `/proc/sys/net/bridge/bridge-nf-call-${what}`,
  )
  const bridgeFilterWasThere = bridgeSettings.some((path) => existsSync(path))
  for (const name of modules)
    await localHost()
      .run(['modprobe', '-q', name])
      .catch(() => {})
  if (!bridgeFilterWasThere) {
    // Machines' namespaces need the module. The host's other bridges keep their behaviour.
    for (const path of bridgeSettings) await writeFile(path, '0\n').catch(() => {})
  }
  for (const [name, wanted] of Object.entries(inotifyLimits)) {
    const path = `/proc/sys/${name}`
    const current = Number(await readFile(path, 'utf8').catch(() => 'NaN'))
    if (current < wanted) await writeFile(path, `${wanted}\n`).catch(() => {})
  }
}
