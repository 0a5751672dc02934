import { ports } from '../../base/constants.ts'
import { succeeds } from '../../base/errors.ts'
import type { Host } from '../../base/exec/host.ts'
import { softLimit } from '../../base/pool.ts'
import type { Cloud } from '../../clouds/cloud.ts'
import type { EndpointTarget, Inventory, Machine } from '../../core/inventory.ts'
import type { Genesis } from '../../core/quorum/records.ts'
import { admissionTimeoutMs } from '../../kube/api/admission.ts'
import { type KubeApi, KubeApiError, type KubeObject, kubeApi } from '../../kube/api/api.ts'
import type { ConfigMap, Deployment, Node, Pod } from '../../kube/api/objects.ts'
import { healthExclusions } from '../../kube/config/kubeadm-config.ts'
import type { ComparedMember } from '../../kube/etcd/compare.ts'
import { type EtcdMaster, type EtcdView, etcdClients, viewEtcd } from '../../kube/etcd/view.ts'
import type { Declaration, EtcdName } from '../../spec/types.ts'
import type { Backup } from '../../state/backups/backup.ts'
import type { OperatorCredentials } from '../../state/pki/credentials.ts'
import type { Heartbeat } from '../../state/store/heartbeats.ts'
import type { Survey } from './machines/survey.ts'

const directTimeoutMs = 2_000
const proxiedTimeoutMs = 10_000
/** A TLS handshake costs more than most of the checks' requests, so they share a few connections. */
const connections = { count: 2, maxDelayMs: 300 }

export interface CheckSubject {
  cloud: Cloud
  declaration: Declaration
  heartbeat: (machine: string) => Promise<Heartbeat | undefined>
  genesis: (etcd: EtcdName) => Promise<Genesis | undefined>
  backups: () => Promise<Backup[]>
  /** `proxy` is an HTTPS proxy URL, set if this workstation cannot reach the cluster directly. */
  credentials: OperatorCredentials & { proxy?: string }
  isQuick?: boolean | undefined
}

/** The inputs for one round of checks. Responses are cached for the round. */
export interface CheckContext {
  readonly declaration: Declaration
  /** Checks leave out what is too expensive to repeat often, and say so. */
  readonly isQuick?: boolean | undefined
  inventory(): Promise<Inventory>
  host(machine: Machine): Promise<Host>
  /** What the machines' files and processes show. */
  survey(): Promise<Survey>
  /** The masters whose apiserver is ready. */
  readyApiservers(): Promise<string[]>
  /** A machine's last heartbeat; undefined if it has never reported. */
  heartbeat(machine: string): Promise<Heartbeat | undefined>
  /** Which members formed this etcd cluster; undefined until the first master starts to bootstrap it. */
  genesis(name: EtcdName): Promise<Genesis | undefined>
  /** Whether any round so far has seen an etcd cluster that was still bootstrapping. */
  sawFounding(): boolean
  /** Backups of every cluster that ever had this name, newest first. */
  backups(): Promise<Backup[]>
  /** `/readyz` through the endpoint. */
  readyz(): Promise<string>
  nodes(): Promise<Node[]>
  /** A kubelet's health as seen by the apiserver, through the same connection as `kubectl logs`. */
  kubeletHealth(node: string): Promise<string>
  /** The configuration that a kubelet is running with. */
  kubeletConfig(node: string): Promise<unknown>
  /** A kubelet's `/stats/summary`. */
  kubeletStats(node: string): Promise<{ node?: { fs?: { availableBytes?: number; capacityBytes?: number } } }>
  /** `/readyz` of one master's own apiserver, ignoring `events`. */
  readyzOf(machine: Machine): Promise<string>
  systemPods(): Promise<Pod[]>
  coredns(): Promise<Deployment | undefined>
  /** The Kubernetes version whose CoreDNS and kube-proxy the agents installed last. */
  installedVersion(): Promise<string | undefined>
  /** Every object of a resource, such as `/api/v1/services`. The path may have a selector. */
  objects<T extends KubeObject>(path: string): Promise<T[]>
  /** Like `objects`, but each call reads them again. */
  currentObjects<T extends KubeObject>(path: string): Promise<T[]>
  /**
   * Sends a write through admission, but stores nothing.
   * @throws KubeApiError
   */
  dryRun(method: 'POST' | 'PATCH', path: string, body: object): Promise<void>
  etcd(name: EtcdName): Promise<EtcdView<Machine>>
  etcdMembers(
    name: EtcdName,
  ): Promise<{ view: EtcdView; clientOf(master: EtcdMaster): ComparedMember['client'] }>
  /** The load balancer's view of each master; undefined if the cloud cannot report it. */
  endpointTargets(): Promise<EndpointTarget[] | undefined>
  /** Clears the cache but keeps the connections. */
  nextRound(): void
  close(): void
}

/** The Kubernetes API, the machines, and what their agents report. */
export type ApiContext = Pick<
  CheckContext,
  | 'declaration'
  | 'isQuick'
  | 'inventory'
  | 'host'
  | 'survey'
  | 'readyApiservers'
  | 'currentObjects'
  | 'etcdMembers'
  | 'heartbeat'
  | 'nodes'
  | 'objects'
  | 'kubeletHealth'
  | 'kubeletStats'
  | 'dryRun'
>

/** Lets the apiserver serve a list from its watch cache, without etcd. */
export const fromCache = (path: string): string => `${path}${path.includes('?') ? '&' : '?'}resourceVersion=0`

/** After a kubelet has restarted, the apiserver's first request fails on the old connection. */
export function askKubelet(
  api: Pick<KubeApi, 'rawGet'>,
  node: string,
  options?: { timeoutMs: number },
): Promise<string> {
  const ask = (): Promise<string> => api.rawGet(`/api/v1/nodes/${node}/proxy/healthz`, options)
  return ask().catch((error: unknown) =>
    error instanceof KubeApiError && error.status === 503 ? ask() : Promise.reject(error),
  )
}

/** Asks twice, for the same reason. */
export async function readKubeletConfig(api: Pick<KubeApi, 'get'>, node: string): Promise<unknown> {
  const ask = () => api.get<{ kubeletconfig?: unknown }>(`/api/v1/nodes/${node}/proxy/configz`)
  return (await ask().catch(ask)).kubeletconfig
}

export const kubeletStatsWith =
  (api: () => Promise<KubeApi>): CheckContext['kubeletStats'] =>
  async (node) =>
    (await api()).get(`/api/v1/nodes/${node}/proxy/stats/summary`)

export const dryRunWith =
  (api: () => Promise<KubeApi>): CheckContext['dryRun'] =>
  async (method, path, body) => {
    await (await api())[method === 'POST' ? 'create' : 'patch'](`${path}?dryRun=All`, body)
  }

export function createCheckContext({
  cloud,
  declaration,
  heartbeat,
  genesis,
  backups,
  credentials,
  isQuick,
}: CheckSubject): CheckContext {
  const cluster = declaration.cluster.metadata.name
  const answerTimeoutMs = credentials.proxy ? proxiedTimeoutMs : directTimeoutMs
  const { etcd, etcdCaPem, proxy } = credentials
  const clients = etcdClients({ ca: etcdCaPem, cert: etcd.certPem, key: etcd.keyPem, proxy }, answerTimeoutMs)
  const apis = new Map<string, KubeApi>()
  let answers = new Map<string, Promise<unknown>>()
  let sawFounding = false

  const once = <T>(key: string, ask: () => Promise<T>): Promise<T> => {
    const known = answers.get(key) as Promise<T> | undefined
    if (known) return known
    const answer = ask()
    answers.set(key, answer)
    return answer
  }
  const inventory = () => once('inventory', () => cloud.observe(cluster))
  const apiAt = (server: string, serverName?: string): KubeApi => {
    const { admin, caPem } = credentials
    const known = apis.get(server)
    if (known) return known
    const made = kubeApi({
      server,
      serverName,
      ca: caPem,
      cert: admin.certPem,
      key: admin.keyPem,
      proxy,
      timeoutMs: answerTimeoutMs,
      writeTimeoutMs: admissionTimeoutMs,
    })
    apis.set(server, made)
    return made
  }
  const api = async (): Promise<KubeApi> => {
    const { endpoint } = await inventory()
    if (!endpoint) throw new Error('the endpoint does not exist yet')
    return apiAt(`https://${endpoint.address}:${endpoint.port}`, endpoint.certificateName)
  }
  const inTurn = softLimit(connections.count, connections.maxDelayMs)
  const read = <T>(key: string, ask: (client: KubeApi) => Promise<T>): Promise<T> =>
    once(key, () => api().then((client) => inTurn(() => ask(client))))
  const items = <T>(path: string) =>
    read(path, async (client) => (await client.list<T>(fromCache(path))).items)

  const view = async (name: EtcdName): Promise<EtcdView<Machine>> => {
    const masters = (await inventory()).machines.filter(
      ({ role, state }) => role === 'master' && state === 'running',
    )
    return viewEtcd(clients, masters, name)
  }

  const etcdView = (name: EtcdName) => once(`etcd ${name}`, () => view(name))
  const host = ({ id }: Machine) => cloud.host(id)
  const readyzOf = ({ id, address }: Machine) =>
    once(`readyz of ${id}`, () =>
      apiAt(`https://${address}:${ports.apiserver}`).rawGet(`/readyz?${healthExclusions}`),
    )

  return {
    declaration,
    isQuick,
    inventory,
    host,
    survey: () =>
      once('survey', async () => {
        const { surveyMachines } = await import('./machines/survey.ts')
        return surveyMachines((await inventory()).machines, host, { isQuick })
      }),
    async readyApiservers() {
      const masters = (await inventory()).machines.filter(({ role }) => role === 'master')
      const ready = await Promise.all(masters.map((master) => succeeds(readyzOf(master))))
      return masters.flatMap(({ id }, at) => (ready[at] ? id : []))
    },
    heartbeat,
    async genesis(name) {
      const found = await genesis(name)
      sawFounding ||= found?.phase !== 'formed'
      return found
    },
    sawFounding: () => sawFounding,
    backups,
    readyz: () => read('readyz', (client) => client.rawGet('/readyz', { timeoutMs: answerTimeoutMs })),
    readyzOf,
    objects: items,
    currentObjects: async <T>(path: string) => (await (await api()).list<T>(fromCache(path))).items,
    nodes: () => items<Node>('/api/v1/nodes'),
    kubeletHealth: (node) => read(`kubelet of ${node}`, (client) => askKubelet(client, node)),
    kubeletConfig: (node) => read(`configuration of ${node}`, (client) => readKubeletConfig(client, node)),
    kubeletStats: kubeletStatsWith(api),
    dryRun: dryRunWith(api),
    systemPods: () => items<Pod>('/api/v1/namespaces/kube-system/pods'),
    coredns: () =>
      read('coredns', (client) =>
        client.tryGet<Deployment>('/apis/apps/v1/namespaces/kube-system/deployments/coredns'),
      ),
    installedVersion: () =>
      read('installed version', async (client) => {
        const path = '/api/v1/namespaces/kube-system/configmaps/holdfast'
        const marker = await client.tryGet<ConfigMap>(path)
        return marker?.data?.['phases']?.split('/')[0]
      }),
    etcd: etcdView,
    etcdMembers: async (name) => ({
      view: await etcdView(name),
      clientOf: (master) => clients.of(master, name),
    }),
    endpointTargets: () => once('targets', async () => cloud.endpointTargets?.(cluster)),
    nextRound() {
      answers = new Map()
    },
    close() {
      for (const one of apis.values()) one.close()
      clients.close()
    },
  }
}
