import { setTimeout as sleep } from 'node:timers/promises'
import { eventsFile } from '../../../base/constants.ts'
import { type Format, jsonFormat } from '../../../base/format.ts'
import { boolean, listOf, mapOf, object, objectWith, optional, string } from '../../../base/shape.ts'
import { isManaged } from '../../../core/plan/host-node.ts'
import {
  type EndpointFields,
  endpointFieldsOf,
  isConfiguredForHa,
  withEndpointFields,
} from '../../../kube/kubeadm/cluster-configuration.ts'
import type { BalancerSpec } from '../../../spec/types.ts'
import { keys } from '../../../state/store/keys.ts'
import type { StateStore } from '../../../state/store/store.ts'
import { restartDaemonSetPods } from '../../restart-daemonsets.ts'
import { stopGateway } from '../balancer/gateway.ts'
import { removeUnits } from '../balancer/rooted-service.ts'
import { agentUnit, guardFile, originalEtcdManifest } from '../host/paths.ts'
import { urlOf } from '../observe/endpoint-choice.ts'
import type { ObservedCluster } from '../observe/observe.ts'
import { stopBalancer } from './balancer.ts'
import {
  hostsFileCacheMs,
  restartKubeProxies,
  serversIn,
  setServers,
  writeConfiguration,
} from './endpoint.ts'
import { pointKubelet } from './kubelet.ts'
import { removeMember } from './members.ts'
import { leaveControlPlane } from './retire-master.ts'
import { removeAgent } from './start-agents.ts'
import { nodesNamed, type StepContext } from './step-context.ts'

/** A cluster's state before a `convert`. */
export interface Conversion {
  masters: string[]
  spares?: string[] | undefined
  balancer?: BalancerSpec | undefined
  /** If set, the next `convert` starts a new record. */
  isFinished: boolean
  /** Only for the first conversion. */
  original?: Original | undefined
  /** Its masters had read-only agents. */
  wasProtected?: boolean | undefined
}

/** How nodes reached the API before the conversion. */
interface Original {
  /** The endpoint name that the conversion uses. */
  endpoint: string
  fields: EndpointFields
  /** By ConfigMap. */
  servers: Record<string, string>
  nodes: Record<string, { servers: Record<string, string>; endpointAddress?: string | undefined }>
}

export const conversionFormat: Format<Conversion> = jsonFormat(
  object<Conversion>({
    masters: listOf(string),
    spares: optional(listOf(string)),
    balancer: optional(objectWith<BalancerSpec>({})),
    isFinished: boolean,
    wasProtected: optional(boolean),
    original: optional(
      object<Original>({
        endpoint: string,
        fields: object<EndpointFields>({
          controlPlaneEndpoint: optional(string),
          certSANs: optional(listOf(string)),
          clusterState: optional(string),
        }),
        servers: mapOf(string),
        nodes: mapOf(
          object<Original['nodes'][string]>({ servers: mapOf(string), endpointAddress: optional(string) }),
        ),
      }),
    ),
  }),
)

export async function readConversion(store: StateStore, cluster: string): Promise<Conversion | undefined> {
  const stored = await store.get(keys.conversion(cluster))
  return stored && conversionFormat.parse(stored.value, keys.conversion(cluster))
}

/** Undefined if Holdfast has changed the cluster already. Pure. */
export function originalOf(observed: ObservedCluster): Original | undefined {
  const { nodes, facts, configuration, endpoint } = observed
  if (isManaged(nodes) || isConfiguredForHa(configuration, endpoint)) return undefined
  const entries = nodes.flatMap(({ name, endpointAddress }) => {
    const servers = facts.get(name)?.servers
    return servers ? [[name, { servers, endpointAddress }] as const] : []
  })
  return {
    endpoint: endpoint.name,
    fields: endpointFieldsOf(configuration),
    servers: serversIn(observed),
    nodes: Object.fromEntries(entries),
  }
}

/** Restores every node's original route to the API. Its load balancer is removed last. */
export async function restoreEndpoint(context: StepContext, names: readonly string[]): Promise<void> {
  const original = (await readConversion(context.store, context.cluster.metadata.name))?.original
  if (!original) throw new Error('there is no record of the cluster before its conversion')
  const observed = await context.observe()
  const api = await context.api()
  const nodes = nodesNamed(context, observed, names)
  const isRouted = !observed.endpoint.existing
  if (isRouted) await setServers(api, observed, original.servers)
  for (const { node, host } of isRouted ? nodes : []) {
    context.progress(node.name)
    // A node that joined later gets the server that a new node would have used.
    const { servers, endpointAddress } = original.nodes[node.name] ?? {
      servers: { 'kubelet.conf': original.servers['cluster-info'] ?? observed.server },
    }
    await pointKubelet(context, { node, host }, servers)
    await context.agents.run(host, 'name-endpoint', {
      name: original.endpoint,
      address: endpointAddress,
      isReleased: true,
    })
  }
  if (observed.nodes.some(({ targets, gateway }) => targets.length > 0 || gateway)) {
    await Promise.all([restartKubeProxies(api, observed), sleep(hostsFileCacheMs)])
    await restartDaemonSetPods(api, observed.nodes, context.progress)
  }
  const configuration = withEndpointFields(observed.configuration, original.fields)
  if (isConfiguredForHa(observed.configuration, observed.endpoint))
    await writeConfiguration(api, configuration)
  for (const { host } of nodes) {
    await stopGateway(host)
    await stopBalancer(host)
  }
}

/** Also removes the masters' applied settings, because no update follows to replace them with a worker's. */
export async function undoMasters(context: StepContext, names: readonly string[]): Promise<void> {
  const observed = await context.observe()
  for (const one of nodesNamed(context, observed, names)) {
    const { unreachable, manifests } = one.node
    if (observed.endpoint.existing && manifests.includes('kube-apiserver'))
      await pointKubelet(context, one, { 'kubelet.conf': urlOf(observed.endpoint) })
    await (unreachable
      ? removeMember(context, observed, one.node)
      : leaveControlPlane(context, observed, one, { keepsData: false, forgetsSettings: true }))
  }
}

/** Keeps the backups that the agents took. */
export async function restoreHosts(context: StepContext, names: readonly string[]): Promise<void> {
  const observed = await context.observe()
  for (const { node, host } of nodesNamed(context, observed, names)) {
    if (node.wasPromoted) await context.agents.run(host, 'restore-certificate')
    await removeUnits(host, { stop: [agentUnit], files: [guardFile, originalEtcdManifest, eventsFile] })
    await removeAgent(context, host)
  }
}
