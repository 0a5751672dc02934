import { readdir } from 'node:fs/promises'
import { networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { ignoreErrno } from '../../base/errors.ts'
import { parseJson } from '../../base/format.ts'
import {
  addressFolder,
  type CniResult,
  cniResultFile,
  podBridge,
  renderPortmapConfig,
} from '../../kube/network/cni.ts'
import { formatIpv4, parseIpv4, tryRange } from '../../spec/cidr.ts'
import { command, toolsPath } from '../command.ts'
import { readIfThere } from '../files.ts'
import { listRules, logRestored, readKernel, routedDevices, runBatch } from './drift.ts'

/** The CNI plugins connect a pod once, when it starts. This restores their work from the results that containerd caches. */

/** Where upstream, Debian and Fedora install the plugins. */
const pluginPath = '/opt/cni/bin:/usr/lib/cni:/usr/libexec/cni'

/** The sandboxes that hold an address, by ID. */
async function readAttachments(): Promise<Map<string, CniResult>> {
  const found = new Map<string, CniResult>()
  const files = (await readdir(addressFolder).catch(ignoreErrno('ENOENT'))) ?? []
  for (const address of files.filter((name) => parseIpv4(name) !== undefined)) {
    const [id, device] = (await readIfThere(join(addressFolder, address)))?.split(/\s+/) ?? []
    const result = id && device && parseJson((await readIfThere(cniResultFile(id, device))) ?? '')
    if (id && result) found.set(id, result as CniResult)
  }
  return found
}

const attribute = (device: string, name: string) => readKernel(`/sys/class/net/${device}/${name}`)
const isUp = (device: string): boolean => (Number(attribute(device, 'flags')) & 1) === 1

/** Restores the bridge, its address and its ports. Without pods it does nothing: the next pod's plugin sets them up. */
export async function keepPodBridge(podCidr: string): Promise<void> {
  const ports = [...(await readAttachments()).values()].flatMap(({ result }) => {
    const [bridge, port] = result?.interfaces ?? []
    const mtu = Number(port && attribute(port.name, 'mtu'))
    return port && mtu ? { name: port.name, mtu, bridgeMac: bridge?.mac } : []
  })
  const [[first], range] = [ports, tryRange(podCidr)]
  if (!first || !range) return
  const gateway = formatIpv4(range.first + 1)
  const mtu = String(Math.min(...ports.map((port) => port.mtu)))
  const hasAddress = networkInterfaces()[podBridge]?.some(({ address }) => address === gateway)
  // Pods have cached their gateway's MAC address.
  const mac = first.bridgeMac ? ` address ${first.bridgeMac}` : ''
  const lines = [
    ...(attribute(podBridge, 'mtu') ? [] : [`link add ${podBridge}${mac} type bridge`]),
    ...ports
      .filter(({ name }) => !isUp(name) || attribute(podBridge, `brif/${name}/hairpin_mode`) !== '1')
      .flatMap(({ name }) => [
        `link set ${name} master ${podBridge} up`,
        `link set ${name} type bridge_slave hairpin on`,
      ]),
    ...(isUp(podBridge) && attribute(podBridge, 'mtu') === mtu
      ? []
      : [`link set ${podBridge} mtu ${mtu} up`]),
    ...(hasAddress ? [] : [`address replace ${gateway}/${range.prefix} broadcast + dev ${podBridge}`]),
    ...(routedDevices().has(podCidr)
      ? []
      : [`route replace ${podCidr} dev ${podBridge} proto kernel src ${gateway}`]),
  ]
  await runBatch('ip', lines)
  logRestored(lines)
}

const portmap = (verb: 'ADD' | 'DEL', id: string, attachment: CniResult): Promise<string> =>
  command('portmap', [], {
    input: renderPortmapConfig(attachment),
    env: {
      PATH: `${pluginPath}:${toolsPath}`,
      CNI_COMMAND: verb,
      CNI_CONTAINERID: id,
      CNI_IFNAME: 'eth0',
      CNI_NETNS: attachment.result?.interfaces?.at(-1)?.sandbox ?? '',
      CNI_PATH: pluginPath,
    },
  })

/** False for a pod that is being deleted, and for an address that leaked. */
const isConnected = ({ result }: CniResult): boolean => isUp(result?.interfaces?.[1]?.name ?? '')

/**
 * Runs the portmap plugin again for each pod whose `hostPort` has no rules, or fewer than before.
 * @param teardownMs how long a deleted pod may keep its interface after losing its rules. Restoring those would take the
 * port from the pod that replaces it, because the oldest rule wins.
 */
export function hostPortsKeeper(teardownMs: number): () => Promise<void> {
  const known = new Map<string, { attachment: CniResult; rules: number; last: number }>()
  const list = (): Promise<string> => listRules('table ip cni_hostport')
  // A pod's rules have its sandbox ID as their comment. All pods depend on the jumps.
  const count = (table: string, id: string): number =>
    table.split('\n').filter((line) => line.includes(id) || line.includes('jump ')).length
  return async () => {
    const all = await readAttachments()
    const mapped = [...all].filter(([, { capabilityArgs }]) => capabilityArgs?.portMappings?.length)
    if (mapped.length + known.size === 0) return
    let table = await list()
    for (const [id, { attachment }] of known) {
      if (all.has(id)) continue
      // The pod may have been deleted while its rules were being restored.
      if (table.includes(id)) await portmap('DEL', id, attachment)
      known.delete(id)
    }
    const isLost = (id: string): boolean => {
      const before = known.get(id)
      return before ? count(table, id) < before.rules : !table.includes(id)
    }
    if (mapped.some(([id]) => isLost(id))) await sleep(teardownMs)
    for (const [id, attachment] of mapped) {
      if (isLost(id)) {
        // The plugin enables `route_localnet` on the interface that leads to the pod, which must not be the uplink.
        if (!isConnected(attachment) || ![...routedDevices().values()].includes(podBridge)) continue
        if (table.includes(id)) await portmap('DEL', id, attachment)
        await portmap('ADD', id, attachment)
        logRestored([`the host ports of sandbox ${id}`])
        table = await list()
      }
      const [before, last] = [known.get(id), count(table, id)]
      // Another flush may have followed the plugin, so a lower count holds only if it repeats.
      const rules = before && last < before.rules && last !== before.last ? before.rules : last
      known.set(id, { attachment, rules, last })
    }
  }
}
