import { z } from 'zod'
import { untilClear } from '../../../base/until.ts'
import type { Cloud } from '../../../clouds/cloud.ts'
import type { ControlPlane } from '../../../control-plane/control-plane.ts'
import type { Machine } from '../../../core/inventory.ts'
import { fromGoJson } from '../../../kube/api/go-json.ts'
import { adminEntry } from '../../../operations/access/admin-entry.ts'
import { openCephGate } from '../../../operations/ceph/gate.ts'
import { describeLosses, findLosses } from '../../../operations/cluster/losses.ts'
import type { Cluster, Operation } from '../../../operations/operation.ts'
import type { ClusterSpec } from '../../../spec/types.ts'
import { renderKubeconfig } from '../../../state/pki/kubeconfig.ts'
import { apiClient, apiTarget, type KubeconfigSource } from '../api-client.ts'
import type { DrillContext, DrillRequest } from '../drill.ts'
import { declaredHealing, type HostHealing, mayNeedHealing, obstacleIn } from '../hosts-healing.ts'
import { openInjector } from '../injector.ts'
import { createObserver } from '../observation.ts'
import type { OwnApiserver } from '../readback.ts'

/** For clouds whose machines take minutes to start. Their APIs may also be rate-limited. */
const observeEveryMs = 2_000
/** Agents may still report the previous drill of a series for this long. */
const settleMs = 45_000
/** Each connection through a tunnel starts a process. */
const proxied = { ratePerSecond: 5, steadyWrites: 15 }

/** Opens the connections to a cluster that a drill needs. */
export async function openDrillContext(
  operation: Operation,
  cluster: Cluster,
  request?: DrillRequest,
): Promise<DrillContext> {
  const { cloud, declaration } = cluster
  const controlPlane = await cluster.controlPlane()
  const entry = await adminEntry(cluster)
  const logins = (declaration.cluster.spec.hosts ?? []).map(({ address }) => address)
  const masters = { cloud, cluster, controlPlane, logins }
  const { tunnel, spared } = await tunnelPastVictim(masters, request)
  const usual = { server: entry.server, proxy: tunnel ?? entry.proxy }
  const { server, proxy } = request ? await pastVictim(usual, masters, request) : usual
  const kubeconfig = { content: renderKubeconfig({ ...entry, server }), proxy }
  const { names, identity } = await controlPlane.etcdAccess()
  const observer = await createObserver({
    cloud,
    cluster: cluster.name,
    kubeconfig,
    etcds: names,
    etcdIdentity: { ...identity, proxy: tunnel ?? identity.proxy },
    ownApiserver: (master) => ownApiserver(controlPlane, master, tunnel),
  })
  const ceph = openCephGate(operation, () => cluster)
  const { returnsWithinMs, isSlow } = cloud.limits
  const timing = isSlow
    ? { fullStrengthTimeoutMs: returnsWithinMs, observeEveryMs, ...(proxy ? proxied : {}) }
    : {}
  return {
    cloud,
    cluster: cluster.name,
    kubeconfig,
    spared,
    deletesData: operation.deletesData,
    observer,
    timing,
    injector: openInjector(cluster.provider, operation.home.cache),
    healing: await hostHealing(declaration.cluster, controlPlane, request),
    whyStorageIsDegraded: async () => (await ceph.obstacle({ timeoutMs: 0 }))?.reason,
    nodeAddresses: () => nodeAddresses(kubeconfig),
    ...(cloud.faults.hasVolumes
      ? { lossesOn: async (machines) => describeLosses(await findLosses(operation, cluster, machines)) }
      : {}),
  }
}

async function hostHealing(
  cluster: ClusterSpec,
  controlPlane: ControlPlane,
  request: DrillRequest | undefined,
): Promise<HostHealing | undefined> {
  const healing = declaredHealing(cluster)
  if (!healing) return undefined
  const findObstacle = async () =>
    obstacleIn(await controlPlane.check({ isThorough: false, waiting: undefined }))
  const waits = request && request.drill !== 'random' && mayNeedHealing(request.drill)
  const obstacle = await untilClear(findObstacle, {
    timeoutMs: waits ? settleMs : 0,
    everyMs: observeEveryMs,
  })
  return { ...healing, obstacle }
}

async function ownApiserver(
  controlPlane: ControlPlane,
  master: Machine,
  tunnel?: string,
): Promise<OwnApiserver> {
  const { server, proxy } = await controlPlane.apiserver(master)
  const { hostname, port } = new URL(server)
  return { address: hostname, port: Number(port), proxy: tunnel ?? proxy }
}

interface Route {
  server: string
  proxy: string | undefined
}

interface Masters {
  cloud: Cloud
  cluster: Cluster
  controlPlane: ControlPlane
  /** The addresses that SSH uses for existing hosts. */
  logins: readonly string[]
}

/** A voter that the drill does not target. */
async function untargetedMaster(
  { cloud, cluster, controlPlane }: Masters,
  { drill, on }: DrillRequest,
): Promise<Machine | undefined> {
  const target = on ?? (drill === 'random' ? 'leader' : drill.target)
  const [{ machines }, members] = await Promise.all([cloud.observe(cluster.name), controlPlane.etcdStatus()])
  return machines.find(({ id, zone }) => {
    const state = members.find(({ machine }) => machine === id)?.state
    return (state === 'leader' || state === 'follower') && ![state, id, zone].includes(target)
  })
}

/** A cloud's tunnel goes through one master. If that were the victim, every other machine would appear down. */
async function tunnelPastVictim(
  masters: Masters,
  request: DrillRequest | undefined,
): Promise<{ tunnel: string | undefined; spared?: string }> {
  const { cloud, cluster } = masters
  const tunnel = await cloud.proxy?.(cluster.name)
  const spared = tunnel && request && (await untargetedMaster(masters, request))
  return spared
    ? { tunnel: await cloud.proxy?.(cluster.name, spared.id), spared: spared.address }
    : { tunnel }
}

/**
 * Without a shared endpoint, a client connects to one master. That must not be the victim, or the drill would only
 * measure how long that machine is down. The same applies to the master that SSH connects through.
 */
async function pastVictim(usual: Route, masters: Masters, request: DrillRequest): Promise<Route> {
  const { cloud, cluster, controlPlane, logins } = masters
  const { machines } = await cloud.observe(cluster.name)
  const { hostname } = new URL(usual.server)
  const isAdvertised = machines.some(({ address }) => address === hostname)
  if (!isAdvertised && !logins.includes(hostname)) return usual
  const spared = await untargetedMaster(masters, request)
  if (!spared) return usual
  const isReached = isAdvertised && !usual.proxy
  const proxy = isReached ? undefined : (await controlPlane.apiserver(spared)).proxy
  return { server: usual.server.replace(hostname, spared.address), proxy }
}

const nodesSchema = z.object({
  items: z.array(
    z.object({
      metadata: z.object({ name: z.string() }),
      status: z.object({
        addresses: z.array(z.object({ type: z.string(), address: z.string() })).default([]),
      }),
    }),
  ),
})

async function nodeAddresses(kubeconfig: KubeconfigSource): Promise<Record<string, string[]>> {
  const api = apiClient(await apiTarget(kubeconfig))
  const { status, body } = await api.call({ method: 'GET', path: '/api/v1/nodes', timeoutMs: 20_000 })
  if (status !== 200) throw new Error(`Cannot list nodes: status ${status}`)
  return Object.fromEntries(
    nodesSchema
      .parse(fromGoJson(body))
      .items.map(({ metadata, status }) => [
        metadata.name,
        status.addresses.filter(({ type }) => type === 'InternalIP').map(({ address }) => address),
      ]),
  )
}
