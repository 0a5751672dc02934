import { existsSync } from 'node:fs'
import { readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../base/errors.ts'
import type { Node } from '../../kube/api/objects.ts'
import { addressFolder, cniConfigFile, podBridge, renderCniConfig } from '../../kube/network/cni.ts'
import {
  desiredRoutes,
  type Kernel,
  type KnownNetwork,
  type PodRoutes,
  podNetworkCommands,
  routeProtocol,
  type Uplink,
  withDeparted,
} from '../../kube/network/pod-network.ts'
import { parseIpv4, tryRange } from '../../spec/cidr.ts'
import { isPlugin } from '../../spec/networking.ts'
import { command, ctr } from '../command.ts'
import type { AgentContext } from '../context.ts'
import { readIfThere, writeIfChanged } from '../files.ts'
import { mayConnectPods } from './close-pod-network.ts'
import { logRestored, runBatch } from './drift.ts'
import { keepPodBridge } from './local-pods.ts'
import { networkOf } from './node-watch.ts'
import { ownNetwork } from './own-network.ts'

const retryMs = 1_000
/**
 * With this many nodes, each pass leaves megabytes of garbage. It is collected immediately, and a pause batches further
 * changes into the next pass.
 */
const manyNodes = 50
const pausePerNodeMs = 1

/**
 * Keeps this machine's routes in sync with the nodes. Call `nudge` when they may have changed. The kernel is read
 * whenever something should change and every `pollIntervalMs` (default 30,000), because other programs may change it
 * too. Only differences are written. The route to a deleted Node is kept at least that long.
 * @action keep-network
 */
export function keepPodNetwork(
  context: Pick<AgentContext, 'identity' | 'cluster' | 'reportWaiting'>,
  nodes: () => ReadonlyMap<string, Node>,
  pollIntervalMs = 30_000,
): { nudge(): void } {
  const { kind: declared } = context.cluster.spec.networking
  if (isPlugin(declared)) return { nudge: () => {} }
  const kind = declared === 'routed' ? 'routed' : 'vxlan'
  /** The state that was last written to the kernel. */
  let settled: string | undefined
  let mustCheck = false
  let hasFailed = false
  let known: KnownNetwork[] = []
  /** The pod CIDR for which addresses from previous CIDRs have already been removed. */
  let onlyRange: string | undefined
  let pauseMs = retryMs
  let wanted = false
  let running = false

  async function sync(): Promise<void> {
    const all = [...nodes().values()].map(networkOf)
    known = withDeparted(known, all, performance.now(), pollIntervalMs)
    const self = all.find((node) => node.name === context.identity.machineId)
    if (!self?.podCidr) {
      context.reportWaiting('pod network', 'this node has no pod CIDR yet')
      return
    }
    const next = desiredRoutes(
      kind,
      { ...self, address: context.identity.address },
      known.filter(({ name }) => name !== self.name),
    )
    const text = JSON.stringify(next)
    const isSame = text === settled
    // The bridge does not depend on the other nodes.
    const checksBridge = mustCheck || hasFailed
    if (isSame && !checksBridge) return
    mustCheck = false
    const { device: name } = ownNetwork(context.identity.address)
    const mtu = Number((await readFile(`/sys/class/net/${name}/mtu`, 'utf8')).trim())
    // Anyone who may create a Node can give it an address that the kernel rejects. That must not keep pods from
    // starting here.
    const refused = await syncRoutes(next, { name, mtu }, isSame).catch((error: unknown) => error)
    if (refused && next.device) await command('ip', ['link', 'show', next.device.name])
    if (!mayConnectPods()) throw new Error('cannot block pod traffic until network policies are enforced')
    const isWritten = await writeIfChanged(cniConfigFile, renderCniConfig(kind, self.podCidr, mtu))
    if (isWritten && isSame) logRestored([cniConfigFile])
    if (onlyRange !== self.podCidr) await cleanUpOldPodCidr(self.podCidr)
    onlyRange = self.podCidr
    if (checksBridge) await keepPodBridge(self.podCidr)
    if (refused) throw refused
    settled = text
    hasFailed = false
    pauseMs = retryMs
    context.reportWaiting('pod network', undefined)
  }

  async function run(): Promise<void> {
    if (running) return
    running = true
    while (wanted) {
      wanted = false
      await sync().catch((error: unknown) => {
        context.reportWaiting('pod network', messageOf(error))
        hasFailed = true
        setTimeout(nudge, pauseMs)
        pauseMs = Math.min(2 * pauseMs, pollIntervalMs)
      })
      if (known.length < manyNodes) continue
      globalThis.gc?.()
      await sleep(known.length * pausePerNodeMs)
    }
    running = false
  }

  function nudge(): void {
    wanted = true
    void run()
  }

  setInterval(() => {
    // A failed pass has scheduled its own retry.
    if (settled === undefined || hasFailed) return
    mustCheck = true
    nudge()
  }, pollIntervalMs)
  return { nudge }
}

async function syncRoutes(wanted: PodRoutes, uplink: Uplink, isDrift: boolean): Promise<void> {
  const { ip, bridge } = podNetworkCommands(await observeKernel(), wanted, uplink)
  // Set each entry even if another one fails, so that a bad node does not affect others.
  await runBatch('ip', ip).finally(() => runBatch('bridge', bridge))
  if (isDrift) logRestored([...ip, ...bridge])
}

async function observeKernel(): Promise<Kernel> {
  const ask = async (file: string, ...args: string[]) => JSON.parse((await command(file, args)) || '[]')
  const [devices, routes, neighbours, forwarding] = await Promise.all([
    ask('ip', '-json', '-details', 'address', 'show', 'type', 'vxlan'),
    ask('ip', '-json', 'route', 'show', 'proto', String(routeProtocol)),
    ask('ip', '-json', 'neigh', 'show', 'nud', 'permanent'),
    ask('bridge', '-json', 'fdb', 'show'),
  ])
  return { devices, routes, neighbours, forwarding }
}

/** Returns false for file names that are not addresses, such as the plugin's lock. Pure. */
export function isOutside(address: string, podCidr: string): boolean {
  const [number, range] = [parseIpv4(address), tryRange(podCidr)]
  return number !== undefined && range !== undefined && (number < range.first || number > range.last)
}

/**
 * A re-registered Node usually gets a new pod CIDR. The bridge plugin starts no pod while the bridge has an address
 * in the old CIDR, and other nodes cannot reach the pods that still use it. So this removes the address and kills
 * their sandboxes; kubelet then restarts those pods. It works from observed state, so it is safe to interrupt.
 */
async function cleanUpOldPodCidr(podCidr: string): Promise<void> {
  if (!existsSync(`/sys/class/net/${podBridge}`)) return
  const [bridge] = JSON.parse(await command('ip', ['-json', '-4', 'address', 'show', 'dev', podBridge])) as {
    addr_info?: { local: string; prefixlen: number }[]
  }[]
  for (const { local, prefixlen } of bridge?.addr_info ?? []) {
    if (isOutside(local, podCidr))
      await command('ip', ['address', 'del', `${local}/${prefixlen}`, 'dev', podBridge])
  }
  const reserved = existsSync(addressFolder) ? await readdir(addressFolder) : []
  const former = reserved.filter((address) => isOutside(address, podCidr))
  if (former.length === 0) return

  const running = (await ctr('tasks', 'list', '--quiet')).split('\n')
  for (const file of former.map((address) => join(addressFolder, address))) {
    const [sandbox] = ((await readIfThere(file)) ?? '').split(/\s/)
    if (sandbox && running.includes(sandbox)) await ctr('tasks', 'kill', '--signal', 'SIGKILL', sandbox)
    await rm(file, { force: true })
  }
}
