import { networkInterfaces } from 'node:os'
import type { Machine } from '../../../core/inventory.ts'
import type { KubeApi, KubeObject } from '../../../kube/api/api.ts'
import { isReady, type Node } from '../../../kube/api/objects.ts'
import { keepSysctl, logRestored, runBatch } from '../../node/drift.ts'
import { watchNodes } from '../../node/node-watch.ts'
import { ownNetwork } from '../../node/own-network.ts'
import { type Objects, watchObjects } from '../../object-watch.ts'
import { repeat } from '../../scheduler.ts'
import type { WorkloadsContext } from '../../workloads/context.ts'
import {
  type Announcer,
  addressCommands,
  addressOf,
  announcerOf,
  loadBalancersPath,
  type Service,
  trimService,
} from './addresses.ts'

/** The cloud detects a failed machine within half a second; its addresses fail over at most this much later. */
const pollIntervalMs = 1_000

interface EndpointSlice extends KubeObject {
  endpoints?: { nodeName?: string; conditions?: { ready?: boolean } }[]
}

const serviceLabel = 'kubernetes.io/service-name'

/**
 * Keeps the addresses that this machine announces on its network interface. Runs on every machine; never returns.
 * @action keep-network
 */
export async function announceAddresses(
  context: WorkloadsContext,
  api: () => Promise<KubeApi>,
): Promise<never> {
  const { identity } = context
  const watch = <T extends KubeObject>(path: string, essence: (object: T) => T | undefined) =>
    watchObjects<T>(api, path, {
      essence,
      onChange: () => {},
      reportWaiting: (reason) => context.reportWaiting(`load balancer: ${path.split('?')[0]}`, reason),
    })
  const services = watch(loadBalancersPath, trimService)
  /** Watched only once a Service needs them. */
  let slices: (() => Objects<EndpointSlice> | undefined) | undefined
  let nodes: (() => Objects<Node> | undefined) | undefined
  let machines: Machine[] | undefined
  /** True while this machine announces no Service address. */
  let hasNone = false
  let announced: string[] = []

  async function carry(): Promise<void> {
    const known = services()
    if (!known) return
    const given = [...known.values()].filter((service) => addressOf(service) !== undefined)
    if (hasNone && given.length === 0) return
    if (given.length > 0) {
      nodes ??= watchNodes(
        api,
        () => {},
        (reason) => context.reportWaiting('load balancer: nodes', reason),
      )
      // Without the local cloud's process we cannot tell which machines are down.
      machines = await context.machines().catch(() => machines)
      // A process that has just started leaves the addresses as they are.
      if (!machines || !nodes()) return
    }
    if (given.some(isLocal)) {
      slices ??= watch('/apis/discovery.k8s.io/v1/endpointslices', trimSlice)
    }
    const carriers = (machines ?? []).flatMap(({ id, state }): Announcer[] =>
      state === 'running' ? [{ name: id, readySince: readySince(nodes?.()?.get(id)) }] : [],
    )
    const { device, mac } = ownNetwork(identity.address)
    // The kernel lists labelled addresses as if they were on a device with that name.
    const label = `${device}:lb`
    const present = (networkInterfaces()[label] ?? []).map(({ address }) => address)
    const wanted = given.flatMap((service) => {
      const address = addressOf(service) ?? ''
      if (isLocal(service) && !slices?.()) return present.includes(address) ? [address] : []
      const where = isLocal(service) ? nodesWithEndpoints(service, slices?.()) : undefined
      return announcerOf(address, carriers, Date.now(), where) === identity.machineId ? [address] : []
    })
    const lines = addressCommands({ device, label, mac }, present, wanted)
    try {
      // Lets the kernel announce an address that has moved here.
      if (lines.length > 0) keepSysctl(`/proc/sys/net/ipv4/conf/${device}/arp_notify`, '1')
    } finally {
      await runBatch('ip', lines)
    }
    const lost = wanted.filter((address) => announced.includes(address) && !present.includes(address))
    logRestored(lost.map((address) => `LoadBalancer address ${address}`))
    announced = wanted
    hasNone = present.length === 0 && wanted.length === 0
  }

  return repeat(context, 'load balancer', pollIntervalMs, carry)
}

const isLocal = ({ spec }: Service): boolean => spec?.externalTrafficPolicy === 'Local'

function readySince(node: Node | undefined): number | undefined {
  const ready = isReady(node) && node?.status?.conditions?.find(({ type }) => type === 'Ready')
  return ready ? Date.parse(ready.lastTransitionTime ?? '') : undefined
}

function nodesWithEndpoints(
  { metadata }: Service,
  slices: Objects<EndpointSlice> | undefined,
): ReadonlySet<string> {
  const own = [...(slices?.values() ?? [])].filter(
    (slice) =>
      slice.metadata?.namespace === metadata?.namespace &&
      slice.metadata?.labels?.[serviceLabel] === metadata?.name,
  )
  const ready = own.flatMap(({ endpoints }) =>
    (endpoints ?? []).filter(({ conditions }) => conditions?.ready !== false),
  )
  return new Set(ready.flatMap(({ nodeName }) => nodeName ?? []))
}

const trimSlice = ({ metadata, endpoints }: EndpointSlice): EndpointSlice => ({
  metadata: {
    name: metadata?.name ?? '',
    namespace: metadata?.namespace ?? '',
    labels: { [serviceLabel]: metadata?.labels?.[serviceLabel] ?? '' },
  },
  endpoints: (endpoints ?? []).map(({ nodeName = '', conditions }) => ({
    nodeName,
    conditions: { ready: conditions?.ready !== false },
  })),
})
