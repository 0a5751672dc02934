import { readFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../base/errors.ts'
import { cniConfigFile, masqueradeRule, renderCniConfig, renderMasquerade } from '../../kube/network/cni.ts'
import {
  type Kernel,
  type KnownNetwork,
  type PodRoutes,
  podNetworkCommands,
  routeProtocol,
  type Uplink,
  wantedRoutes,
  withDeparted,
} from '../../kube/network/pod-network.ts'
import { isPlugin } from '../../spec/networking.ts'
import { command } from '../command.ts'
import type { AgentContext } from '../context.ts'
import { writeIfChanged } from '../files.ts'
import { mayConnectPods } from './close-pod-network.ts'
import { leaveFormerRange } from './former-range.ts'
import { type Node, networkOf } from './node-watch.ts'
import { ownNetwork } from './own-network.ts'

const retryMs = 1_000
/**
 * From this size on, each pass leaves megabytes of garbage. It is collected at once, and the changes that arrive during a
 * pause share the next pass.
 */
const manyNodes = 50
const pausePerNodeMs = 1

/**
 * Keeps this machine's kernel in step with the nodes. Call `nudge` when they may have changed. The kernel is read
 * whenever something should change and every `lookEveryMs` (default 30,000), because other programs may change it
 * too. Only differences are written. The route to a deleted Node stays at least that long.
 */
export function keepPodNetwork(
  context: Pick<AgentContext, 'identity' | 'cluster' | 'say'>,
  nodes: () => ReadonlyMap<string, Node>,
  lookEveryMs = 30_000,
): { nudge(): void } {
  const { kind: declared, podCidr } = context.cluster.spec.networking
  if (isPlugin(declared)) return { nudge: () => {} }
  const kind = declared === 'routed' ? 'routed' : 'vxlan'
  /** The state that was last written to the kernel; undefined if the kernel has to be read again. */
  let settled: string | undefined
  let known: KnownNetwork[] = []
  /** No pod here has an address outside of it. */
  let onlyRange: string | undefined
  let pauseMs = retryMs
  let wanted = false
  let running = false

  async function sync(): Promise<void> {
    const all = [...nodes().values()].map(networkOf)
    known = withDeparted(known, all, performance.now(), lookEveryMs)
    const self = all.find((node) => node.name === context.identity.machineId)
    if (!self?.podCidr) {
      context.say('pod network', 'this node has no pod range yet')
      return
    }
    const next = wantedRoutes(
      kind,
      { ...self, address: context.identity.address },
      known.filter(({ name }) => name !== self.name),
    )
    const text = JSON.stringify(next)
    if (text === settled) return
    const { device: name } = ownNetwork(context.identity.address)
    const mtu = Number((await readFile(`/sys/class/net/${name}/mtu`, 'utf8')).trim())
    // Anyone who may create a Node can give it an address that the kernel refuses. Pods start here all the same.
    const refused = await bringInStep(next, { name, mtu }).catch((error: unknown) => error)
    if (refused && next.device) await command('ip', ['link', 'show', next.device.name])
    if (!mayConnectPods()) throw new Error('it cannot be closed until the policies are in force')
    await writeIfChanged(cniConfigFile, renderCniConfig(kind, self.podCidr, mtu))
    if (onlyRange !== self.podCidr) await leaveFormerRange(self.podCidr)
    onlyRange = self.podCidr
    // This does not depend on the nodes.
    if (settled === undefined) await masquerade(podCidr)
    if (refused) throw refused
    settled = text
    pauseMs = retryMs
    context.say('pod network', undefined)
  }

  async function run(): Promise<void> {
    if (running) return
    running = true
    while (wanted) {
      wanted = false
      await sync().catch((error: unknown) => {
        context.say('pod network', messageOf(error))
        settled = undefined
        setTimeout(nudge, pauseMs)
        pauseMs = Math.min(2 * pauseMs, lookEveryMs)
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
    if (settled === undefined) return
    settled = undefined
    nudge()
  }, lookEveryMs)
  return { nudge }
}

/**
 * kube-proxy redirects packets to Service addresses, but without a route none are sent. Machines without egress have
 * no default route, so their apiservers could not reach webhooks or aggregated APIs.
 */
export async function routeServices({
  cluster,
  identity,
  say,
}: Pick<AgentContext, 'identity' | 'cluster' | 'say'>): Promise<void> {
  const add = async () => {
    const { device } = ownNetwork(identity.address)
    await command('ip', ['route', 'replace', cluster.spec.networking.serviceCidr, 'dev', device])
  }
  await add().then(
    () => say('route to services', undefined),
    (error: unknown) => say('route to services', messageOf(error)),
  )
}

async function bringInStep(wanted: PodRoutes, uplink: Uplink): Promise<void> {
  const { ip, bridge } = podNetworkCommands(await kernelNow(), wanted, uplink)
  // Set each entry even if another one fails, so that a bad node does not affect others.
  try {
    if (ip.length > 0) await command('ip', ['-force', '-batch', '-'], { input: lines(ip) })
  } finally {
    if (bridge.length > 0) await command('bridge', ['-force', '-batch', '-'], { input: lines(bridge) })
  }
}

async function kernelNow(): Promise<Kernel> {
  const ask = async (file: string, ...args: string[]) => JSON.parse((await command(file, args)) || '[]')
  const [devices, routes, neighbours, forwarding] = await Promise.all([
    ask('ip', '-json', '-details', 'address', 'show', 'type', 'vxlan'),
    ask('ip', '-json', 'route', 'show', 'proto', String(routeProtocol)),
    ask('ip', '-json', 'neigh', 'show', 'nud', 'permanent'),
    ask('bridge', '-json', 'fdb', 'show'),
  ])
  return { devices, routes, neighbours, forwarding }
}

async function masquerade(podCidr: string): Promise<void> {
  // This fails if the table does not exist.
  const there = await command('nft', ['list', 'table', 'ip', 'holdfast']).catch(() => '')
  if (there.includes(masqueradeRule(podCidr))) return
  await command('nft', ['-f', '-'], { input: renderMasquerade(podCidr) })
}

const lines = (entries: readonly string[]): string => `${entries.join('\n')}\n`
