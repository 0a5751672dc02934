import type { Backup } from '../backups/backup.ts'
import type { Cloud, EndpointTarget, Inventory, Machine } from '../clouds/cloud.ts'
import { ports } from '../common/constants.ts'
import { admissionTimeoutMs } from '../controlplane/admission.ts'
import { type KubeApi, type KubeObject, kubeApi } from '../controlplane/api.ts'
import { healthExclusions } from '../controlplane/kubeadm-config.ts'
import { type EtcdClient, type EtcdMember, type EtcdStatus, etcdClient } from '../etcd/client.ts'
import type { CertificatePair } from '../pki/certificates.ts'
import type { Genesis } from '../quorum/records.ts'
import type { Declaration, EtcdName } from '../spec/types.ts'
import type { Heartbeat } from '../store/heartbeats.ts'
import type { Deployment, Node, Pod } from './kube-shapes.ts'

/** Limit for any answer. After that it counts as missing. */
const directTimeoutMs = 2_000
const proxiedTimeoutMs = 10_000

export interface CheckSubject {
  cloud: Cloud
  declaration: Declaration
  /** A machine's last report about itself. */
  heartbeat: (machine: string) => Promise<Heartbeat | undefined>
  genesis: (etcd: EtcdName) => Promise<Genesis | undefined>
  backups: () => Promise<Backup[]>
  credentials: {
    admin: CertificatePair
    caPem: string
    etcd: CertificatePair
    etcdCaPem: string
    /** URL of an HTTPS proxy, where this host does not reach the cluster itself. */
    proxy?: string | undefined
  }
}

/** What the checks of one round read. Answers that several checks need are requested only once. */
export interface CheckContext {
  readonly declaration: Declaration
  inventory(): Promise<Inventory>
  /** A machine's last report about itself; undefined if it has never reported. */
  heartbeat(machine: string): Promise<Heartbeat | undefined>
  /** Which members formed this etcd cluster; undefined until its first master has begun. */
  genesis(name: EtcdName): Promise<Genesis | undefined>
  /** Whether an earlier round, or this one, found an etcd cluster that was not formed yet. */
  sawFounding(): boolean
  /** Backups of every cluster that ever had this name, newest first. */
  backups(): Promise<Backup[]>
  /** `/readyz` through the endpoint. */
  readyz(): Promise<string>
  nodes(): Promise<Node[]>
  /** A kubelet's health as seen by the apiserver, through the same connection as `kubectl logs`. */
  kubeletHealth(node: string): Promise<string>
  /** `/readyz` of one master's own apiserver, ignoring `events`. */
  readyzOf(machine: Machine): Promise<string>
  /** Pods in kube-system. */
  systemPods(): Promise<Pod[]>
  coredns(): Promise<Deployment | undefined>
  /** The Kubernetes version whose CoreDNS and kube-proxy the agents installed last. */
  installedVersion(): Promise<string | undefined>
  /** Every object of a resource, such as `/api/v1/services`. The path has no query. */
  objects<T extends KubeObject>(path: string): Promise<T[]>
  /**
   * Sends a write through admission, but stores nothing.
   * @throws KubeApiError
   */
  dryRun(method: 'POST' | 'PATCH', path: string, body: object): Promise<void>
  etcd(name: EtcdName): Promise<EtcdView>
  /** The balancer's view of each master; undefined if the cloud cannot report it. */
  endpointTargets(): Promise<EndpointTarget[] | undefined>
  /** Forgets all answers but keeps the connections. */
  nextRound(): void
  close(): void
}

/** One etcd cluster, seen from outside. */
export interface EtcdView {
  members: EtcdMember[]
  /** By machine; undefined if it did not answer. `serves` is true if it answered a linearizable read. */
  statuses: { machine: Machine; status: EtcdStatus | undefined; serves: boolean }[]
}

export function createCheckContext({
  cloud,
  declaration,
  heartbeat,
  genesis,
  backups,
  credentials,
}: CheckSubject): CheckContext {
  const cluster = declaration.cluster.metadata.name
  const answerTimeoutMs = credentials.proxy ? proxiedTimeoutMs : directTimeoutMs
  const clients = new Map<string, EtcdClient>()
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
    const { admin, caPem, proxy } = credentials
    const known = apis.get(server)
    if (known) return known
    const made = kubeApi({
      server,
      ...(serverName ? { serverName } : {}),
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
    if (!endpoint) throw new Error('there is no endpoint yet')
    return apiAt(`https://${endpoint.address}:${endpoint.port}`, endpoint.certificateName)
  }
  const items = <T>(path: string) =>
    once(path, async () => (await (await api()).list<T>(`${path}?resourceVersion=0`)).items)

  const etcdAt = (machine: Machine, name: EtcdName): EtcdClient => {
    const endpoint = `https://${machine.address}:${ports.etcd[name].client}`
    const known = clients.get(endpoint)
    if (known) return known
    const client = etcdClient({
      endpoints: [endpoint],
      ca: credentials.etcdCaPem,
      cert: credentials.etcd.certPem,
      key: credentials.etcd.keyPem,
      proxy: credentials.proxy,
      timeoutMs: answerTimeoutMs,
    })
    clients.set(endpoint, client)
    return client
  }
  const viewEtcd = async (name: EtcdName): Promise<EtcdView> => {
    const masters = (await inventory()).machines.filter(
      ({ role, state }) => role === 'master' && state === 'running',
    )
    const statuses = await Promise.all(
      masters.map(async (machine) => {
        const client = etcdAt(machine, name)
        const [status, list] = await Promise.all([
          client.status().catch(() => undefined),
          client.memberList({ linearizable: true }).catch(() => undefined),
        ])
        return { machine, status, serves: list !== undefined, list }
      }),
    )
    const agreed = statuses.find(({ list }) => list !== undefined)?.list
    if (agreed) return { members: agreed.members, statuses }
    const leader = statuses.find(({ status }) => status && status.leaderId === status.memberId)
    const answering = leader ?? statuses.find(({ status }) => status !== undefined)
    if (!answering) return { members: [], statuses }
    // Not linearizable, so that it also works without a quorum.
    const { members } = await etcdAt(answering.machine, name).memberList({ linearizable: false })
    return { members, statuses }
  }

  return {
    declaration,
    inventory,
    heartbeat,
    async genesis(name) {
      const found = await genesis(name)
      sawFounding ||= found?.phase !== 'formed'
      return found
    },
    sawFounding: () => sawFounding,
    backups,
    readyz: () => once('readyz', async () => (await api()).rawGet('/readyz', { timeoutMs: answerTimeoutMs })),
    readyzOf: ({ id, address }) =>
      once(`readyz of ${id}`, () =>
        apiAt(`https://${address}:${ports.apiserver}`).rawGet(`/readyz?${healthExclusions}`),
      ),
    objects: items,
    nodes: () => items<Node>('/api/v1/nodes'),
    kubeletHealth: (node) =>
      once(`kubelet of ${node}`, async () => (await api()).rawGet(`/api/v1/nodes/${node}/proxy/healthz`)),
    async dryRun(method, path, body) {
      await (await api())[method === 'POST' ? 'create' : 'patch'](`${path}?dryRun=All`, body)
    },
    systemPods: () => items<Pod>('/api/v1/namespaces/kube-system/pods'),
    coredns: () =>
      once('coredns', async () =>
        (await api()).tryGet<Deployment>('/apis/apps/v1/namespaces/kube-system/deployments/coredns'),
      ),
    installedVersion: () =>
      once('installed version', async () => {
        const path = '/api/v1/namespaces/kube-system/configmaps/holdfast'
        const marker = await (await api()).tryGet<KubeObject & { data?: Record<string, string> }>(path)
        return marker?.data?.['phases']?.split('/')[0]
      }),
    etcd: (name) => once(`etcd ${name}`, () => viewEtcd(name)),
    endpointTargets: () => once('targets', async () => cloud.endpointTargets?.(cluster)),
    nextRound() {
      answers = new Map()
    },
    close() {
      for (const one of apis.values()) one.close()
      for (const client of clients.values()) client.close()
    },
  }
}
