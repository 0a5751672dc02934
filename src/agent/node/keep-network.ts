import { existsSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import { networkInterfaces } from 'node:os'
import { basename, join } from 'node:path'
import { ignoreErrno } from '../../base/errors.ts'
import {
  bridgeFilter,
  bridgeFilterModule,
  ipForward,
  masqueradeTable,
  podBridge,
  podNetworkSettings,
  renderMasquerade,
} from '../../kube/network/cni.ts'
import { vxlan } from '../../kube/network/pod-network.ts'
import { bootScriptsFolder, sysctlsFile } from '../../kube/settings/machine-files.ts'
import { isNetworkPreset, isPlugin } from '../../spec/networking.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import { command } from '../command.ts'
import type { AgentContext, BootNetworkSetup } from '../context.ts'
import { repeat } from '../scheduler.ts'
import { keepSysctl, keptTable, logRestored, routedDevices, runBatch } from './drift.ts'
import { hostPortsKeeper } from './local-pods.ts'
import { ownNetwork } from './own-network.ts'

const sysctlFolder = '/etc/sysctl.d'
const defaultRoute = '0.0.0.0/0'

type Networking = ClusterSpec['spec']['networking']

interface NetworkOptions {
  /** False if the host's default route is meant to cover the Service CIDR. */
  routesServices: boolean
  boot?: BootNetworkSetup | undefined
  /** Parts that start a process run half as often. Default: 15,000. */
  everyMs?: number
}

/**
 * Sets up and reconciles the parts of a node's network that need nothing from the API. Each runs independently.
 * @action keep-network
 */
export function keepNetwork(
  context: Pick<AgentContext, 'identity' | 'cluster' | 'reportWaiting'>,
  { routesServices, boot, everyMs = 15_000 }: NetworkOptions,
): void {
  const { address } = context.identity
  const { networking } = context.cluster.spec
  const { kind, podCidr } = networking
  const hasPodNetwork = !isPlugin(kind)
  void repeat(context, 'settings of the kernel', everyMs, async () => {
    await keepSysctls(address, hasPodNetwork, boot)
    // Package-based hosts may lose the module on reboot. Local machines cannot load any.
    if (!hasPodNetwork || boot || existsSync(bridgeFilter)) return
    await command('modprobe', [bridgeFilterModule])
  })
  if (boot) void repeat(context, 'machine network', everyMs, () => keepUplink(address, boot))
  if (routesServices || isNetworkPreset(kind))
    void repeat(context, 'route to services', everyMs, linkRouteKeeper(address, networking, routesServices))
  if (!hasPodNetwork) return
  const masquerade = keptTable(masqueradeTable)
  void repeat(context, 'masquerading', 2 * everyMs, () => masquerade(renderMasquerade(podCidr)))
  void repeat(context, 'host ports', 2 * everyMs, hostPortsKeeper(everyMs / 5))
}

type Sysctl = readonly [path: string, value: string]

const filesIn = async (folder: string): Promise<string[]> =>
  ((await readdir(folder).catch(ignoreErrno('ENOENT'))) ?? []).map((name) => join(folder, name))

/** Without comments. A file that cannot be read counts as empty. */
async function textOf(files: readonly string[]): Promise<string> {
  const texts = await Promise.all(files.map((file) => readFile(file, 'utf8').catch(() => '')))
  return texts.join('\n').replaceAll(/^[ \t]*[#;].*/gm, '')
}

const sysctlsIn = async (files: readonly string[]): Promise<Sysctl[]> =>
  [...(await textOf(files)).matchAll(/^(net\.\S+) = (.+)$/gm)].map(([, name = '', value = '']) => [
    join('/proc/sys', name.replaceAll('.', '/')),
    value,
  ])

/** Holdfast's defaults, except for those that the user's files mention, followed by the declared sysctls. */
async function configuredSysctls(boot: BootNetworkSetup | undefined): Promise<Sysctl[]> {
  const files = (await filesIn(sysctlFolder)).filter((file) => file.endsWith('.conf') && file !== sysctlsFile)
  const own = files.filter((file) => /\/9\d-holdfast(-etcd)?\.conf$/.test(file))
  const others = files.filter((file) => !own.includes(file))
  const overrides = await textOf(['/etc/sysctl.conf', ...others, ...(await filesIn(bootScriptsFolder))])
  const defaults = [
    ...(boot?.sysctls ?? []),
    // Early releases wrote per-interface settings that weaken a host, such as `route_localnet`.
    ...(await sysctlsIn(own)).filter(([path]) => !path.includes('/conf/')),
  ]
  return [
    ...defaults.filter(([path]) => path === ipForward || !overrides.includes(basename(path))),
    ...(await sysctlsIn([sysctlsFile])),
  ]
}

const forwardingOf = (device: string): string => `/proc/sys/net/ipv4/conf/${device}/forwarding`

async function keepSysctls(
  address: string,
  hasPodNetwork: boolean,
  boot: BootNetworkSetup | undefined,
): Promise<void> {
  const required: readonly string[] = hasPodNetwork ? podNetworkSettings : []
  const wanted = new Map([
    ...required.map((path) => [path, '1'] as const),
    // Other pod networks change sysctls themselves, such as `rp_filter`.
    ...(await configuredSysctls(boot)).filter(([path]) => hasPodNetwork || path === ipForward),
  ])
  if (hasPodNetwork) {
    // This is another name for `ip_forward`.
    wanted.delete(forwardingOf('all'))
    // Each interface has its own switch. Those that carry no pod traffic are left alone.
    for (const device of [deviceWith(address), routedDevices().get(defaultRoute), podBridge, vxlan.device])
      if (device && !wanted.has(forwardingOf(device))) wanted.set(forwardingOf(device), '1')
  }
  for (const [path, value] of wanted) {
    try {
      keepSysctl(path, value)
    } catch (error) {
      // A declared value that the kernel rejects is reported when the settings are applied.
      if (required.includes(path)) throw error
    }
  }
}

/** Undefined if the address is missing or its interface is down. */
const deviceWith = (address: string): string | undefined =>
  Object.entries(networkInterfaces()).find(([, all]) => all?.some((one) => one.address === address))?.[0]

async function keepUplink(address: string, { links, routes }: BootNetworkSetup): Promise<void> {
  const present = routedDevices()
  const lines = [
    ...([address, '127.0.0.1'].every(deviceWith) ? [] : links),
    ...routes.flatMap(([cidr, line]) => (present.has(cidr) ? [] : line)),
  ]
  await runBatch('ip', lines)
  logRestored(lines)
}

/** The gateway of every Calico pod. Nothing has this address, and no packet is sent to it. */
const calicoGateway = '169.254.1.1/32'

/**
 * What a node must route to its own interface, because machines without egress have no default route. Pure.
 * - kube-proxy redirects packets to Service addresses, but without a route none are sent.
 * - Linux answers a Calico pod's ARP request for its gateway only if the node has a route to that address.
 */
export function linkRoutes(
  { kind, serviceCidr }: Pick<Networking, 'kind' | 'serviceCidr'>,
  { routesServices, hasDefaultRoute }: { routesServices: boolean; hasDefaultRoute: boolean },
): string[] {
  if (hasDefaultRoute) return routesServices ? [serviceCidr] : []
  if (!routesServices && !isNetworkPreset(kind)) return []
  return kind === 'calico' || kind === 'cni' ? [serviceCidr, calicoGateway] : [serviceCidr]
}

function linkRouteKeeper(
  address: string,
  networking: Networking,
  routesServices: boolean,
): () => Promise<void> {
  let isSetUp = false
  return async () => {
    const present = routedDevices()
    const lines = linkRoutes(networking, { routesServices, hasDefaultRoute: present.has(defaultRoute) })
      .filter((cidr) => !isSetUp || !present.has(cidr))
      .map((cidr) => `route replace ${cidr} dev ${ownNetwork(address).device}`)
    await runBatch('ip', lines)
    if (isSetUp) logRestored(lines)
    isSetUp = true
  }
}
