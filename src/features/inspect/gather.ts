import { isIP } from 'node:net'
import { ports } from '../../base/constants.ts'
import { tryCall } from '../../base/errors.ts'
import { parseKubernetesYaml } from '../../base/kubernetes-yaml.ts'
import { KubeApiError } from '../../kube/api/api.ts'
import { collect } from '../../kube/api/collect.ts'
import { deprecatedApis, deprecatedApisMetric, samplesOf } from '../../kube/api/metrics.ts'
import type { ConfigMap, Node, Pod, PodDisruptionBudget, Service } from '../../kube/api/objects.ts'
import { type ClusterConfiguration, isConfiguredForHa } from '../../kube/kubeadm/cluster-configuration.ts'
import { fromOwnFormat, knownFormats } from '../../kube/kubeadm/formats.ts'
import {
  type ApiSetting,
  hostKubeconfigsOf,
  hostsIn,
  reusesKubeconfig,
  settingsOf,
  sourcesOf,
} from '../../kube/kubeadm/pod-clients.ts'
import { guardsData } from '../../kube/scheduling/operators.ts'
import { certificateInfo, certificatesIn } from '../../state/pki/certificates.ts'
import {
  type Budget,
  type Client,
  type Facts,
  type FoundCertificate,
  flagOf,
  type Gap,
  hostOf,
  isLoopback,
} from './facts.ts'
import { layoutOf } from './layout.ts'
import { isQueryable, queryEtcd, queryKubelets } from './query-nodes.ts'
import { type Call, listAggregatedApis, listWebhooks, readCallees } from './read-callees.ts'
import { nodeFacts } from './read-nodes.ts'
import { addPod, type ClientPods, isKubeProxy, noPods } from './read-pods.ts'
import { reasonOf, type Source } from './source.ts'

const sizeMetric = 'apiserver_storage_size_bytes'

/** Reads the cluster. Whatever cannot be read becomes a gap, so this never fails because of the API. */
export async function gather(source: Source, { exec }: { exec: boolean }): Promise<Facts> {
  const gaps: Gap[] = []
  const attempt =
    (hidesLosses: boolean) =>
    <T>(what: string, read: () => Promise<T>): Promise<T | undefined> =>
      read().catch((error: unknown) => {
        const isForbidden = error instanceof KubeApiError && error.status === 403
        gaps.push({ what, reason: reasonOf(error), isForbidden, hidesLosses })
        return undefined
      })
  const [needed, wanted] = [attempt(true), attempt(false)]
  const configMap = (namespace: string, name: string) =>
    wanted(`the ${name} ConfigMap`, () =>
      source.tryGet<ConfigMap>(`/api/v1/namespaces/${namespace}/configmaps/${name}`),
    )

  const [
    nodes = [],
    pods = noPods(),
    webhooks = [],
    apis = [],
    budgets = [],
    metrics = [],
    service,
    ...maps
  ] = await Promise.all([
    needed('Nodes', () => collect(source, '/api/v1/nodes', (node: Node) => [nodeFacts(node)])),
    needed('pods', async () => {
      const found = noPods()
      await source.each<Pod>('/api/v1/pods', (pod) => addPod(found, pod))
      return found
    }),
    needed('webhooks', () => listWebhooks(source)),
    needed('aggregated APIs', () => listAggregatedApis(source)),
    wanted('disruption budgets', () => collect(source, '/apis/policy/v1/poddisruptionbudgets', budgetOf)),
    wanted("the apiserver's metrics (etcd's size, deprecated APIs)", () =>
      source.metrics('/metrics', [sizeMetric, deprecatedApisMetric]),
    ),
    wanted('the kubernetes Service', () =>
      source.tryGet<Service>('/api/v1/namespaces/default/services/kubernetes'),
    ),
    configMap('kube-system', 'kubeadm-config'),
    configMap('kube-public', 'cluster-info'),
    configMap('kube-system', 'extension-apiserver-authentication'),
  ])
  const [kubeadmConfig, clusterInfo, authentication] = maps.map((map) => map?.data)
  const calls = [...webhooks, ...apis]
  const apiserver = pods.staticPods.find(({ component }) => component === 'kube-apiserver')
  const port = Number((apiserver && flagOf(apiserver, 'secure-port')) ?? ports.apiserver)
  const layout = layoutOf({ version: source.version, nodes, staticPods: pods.staticPods })
  const etcdPod = pods.staticPods.find((pod) => isQueryable(pod) && layout.isUp(pod.node))

  const [clients, callees = [], members, kubeletHosts = new Map<string, string>()] = await Promise.all([
    Promise.all([...pods.clients.values()].map((client) => readClients(source, client, port))),
    needed('the endpoints of webhooks and aggregated APIs', () => readCallees(source, calls)),
    exec && etcdPod ? wanted('the etcd member list', () => queryEtcd(source, etcdPod)) : undefined,
    exec && !layout.routesKubelets
      ? wanted("the kubelets' metrics", () =>
          queryKubelets(source, nodes.map(({ name }) => name).filter(layout.isUp)),
        )
      : undefined,
  ])
  const server = /\bserver"?: *["']?([^\s"']+)/.exec(clusterInfo?.['kubeconfig'] ?? '')?.[1]
  const facts: Facts = {
    ...pods,
    version: source.version,
    nodes,
    clients: clients.flat(),
    kubeadm: kubeadmOf(kubeadmConfig?.['ClusterConfiguration']),
    joinHost: server && hostOf(server),
    serviceAddresses: service?.spec?.clusterIPs ?? [],
    callees,
    budgets,
    servingCertificate: infosIn(source.pems.serving)[0],
    certificates: certificatesOf(source, authentication ?? {}, calls),
    deprecatedApis: deprecatedApis(metrics),
    // Other storage cluster IDs come from `--etcd-servers-overrides`.
    etcdBytes: samplesOf(sizeMetric, metrics).find(({ label }) => label('storage_cluster_id') === 'etcd-0')
      ?.value,
    hasAsked: exec,
    members,
    kubeletHosts,
    resolved: new Map(),
    gaps: gaps.sort((one, other) => one.what.localeCompare(other.what)),
  }
  const isExplained = layout.routesKubelets || facts.kubeadm?.hasHoldfastRoutes
  return isExplained ? facts : { ...facts, resolved: await resolveNames(source, facts) }
}

/** Keeps only budgets that currently block evictions. */
function budgetOf({ metadata, spec, status }: PodDisruptionBudget): Budget[] {
  const {
    expectedPods: expected = 0,
    currentHealthy: healthy = 0,
    desiredHealthy: desired = 0,
  } = status ?? {}
  if (expected === 0 || status?.disruptionsAllowed || guardsData(spec?.selector)) return []
  return [{ name: `${metadata?.namespace}/${metadata?.name}`, expected, healthy, desired }]
}

function kubeadmOf(text: string | undefined): Facts['kubeadm'] {
  if (text === undefined) return undefined
  try {
    const configuration = fromOwnFormat(parseKubernetesYaml<ClusterConfiguration>(text))
    const [name = '', port] = configuration.controlPlaneEndpoint?.split(':') ?? []
    const hasHoldfastRoutes =
      knownFormats.includes(configuration.apiVersion) &&
      isConfiguredForHa(configuration, { name, port: Number(port) }) &&
      !!configuration.apiServer?.certSANs?.includes('127.0.0.1') &&
      !isIP(name)
    return { endpoint: hostOf(configuration.controlPlaneEndpoint ?? '') || undefined, hasHoldfastRoutes }
  } catch {
    return { endpoint: undefined, hasHoldfastRoutes: false }
  }
}

/** Other tools write CRLF or omit the final newline. */
const pemsIn = (text = ''): string[] => certificatesIn(`${text.replaceAll('\r', '')}\n`)

/** Skips invalid certificates, because a webhook's CA bundle often starts as a placeholder. */
const infosIn = (pems = '') => pemsIn(pems).flatMap((pem) => tryCall(() => certificateInfo(pem)) ?? [])

function certificatesOf(
  { pems }: Source,
  authentication: Record<string, string>,
  calls: readonly Call[],
): FoundCertificate[] {
  const bundles: [FoundCertificate['kind'], string, string | undefined][] = [
    ['serving', 'The API serving certificate', pems.serving],
    ['client', "This kubeconfig's certificate", pemsIn(pems.client)[0]],
    ['authority', 'The cluster CA', pems.ca],
    ['authority', 'The client CA', authentication['client-ca-file']],
    ['authority', 'The front-proxy CA', authentication['requestheader-client-ca-file']],
    ...calls.map((call): (typeof bundles)[number] => [
      'webhook',
      `The CA for ${call.kind} ${call.name}`,
      call.authority,
    ]),
  ]
  const seen = new Set<string | undefined>()
  return bundles.flatMap(([kind, title, bundle]) => {
    if (seen.has(bundle?.trim())) return []
    seen.add(bundle?.trim())
    // During a rotation, a bundle also contains the old CA.
    const [last] = infosIn(bundle).sort((one, other) => other.notAfter.getTime() - one.notAfter.getTime())
    return last ? [{ kind, title, notBefore: last.notBefore, notAfter: last.notAfter }] : []
  })
}

async function resolveNames(
  source: Source,
  { joinHost, clients, kubeletHosts }: Facts,
): Promise<Facts['resolved']> {
  const ofClients = clients.flatMap(({ settings }) => settings.flatMap(({ hosts }) => hosts))
  const names = [...new Set([joinHost ?? '', ...ofClients, ...kubeletHosts.values()])].filter(
    (host) => host.includes('.') && !isIP(host) && !isLoopback(host),
  )
  return new Map(await Promise.all(names.map(async (name) => [name, await source.resolve(name)] as const)))
}

type Maps = Map<string, ConfigMap | undefined>

const hostVariable = 'KUBERNETES_SERVICE_HOST'

/** Finds the API endpoint that these pods use. Reads their ConfigMaps, but never a Secret. */
async function readClients(source: Source, client: ClientPods, port: number): Promise<Client[]> {
  const { name, template, pods } = client
  const read = async (map: string) =>
    [
      map,
      await source.tryGet<ConfigMap>(`/api/v1/namespaces/${template.metadata?.namespace}/configmaps/${map}`),
    ] as const
  const names = sourcesOf(template).flatMap((one) => (one.kind === 'ConfigMap' ? [one.name] : []))
  return Promise.all([...new Set(names)].map(read)).then(
    (maps) => clientsOf(client, new Map(maps), port),
    (error) => [{ name, nodes: pods.map(({ node }) => node), settings: [], hidden: reasonOf(error) }],
  )
}

/** Pods that started before their ConfigMap last changed count as a separate client. Pure. */
function clientsOf({ name, template, pods }: ClientPods, maps: Maps, port: number): Client[] {
  const entries = (map: string) => maps.get(map)?.data ?? {}
  const settings = [
    ...settingsOf(template, port, (one) => (one.kind === 'ConfigMap' ? entries(one.name) : {})),
    {
      where: 'the ConfigMap kube-proxy',
      hosts: hostsIn(Object.values(entries('kube-proxy')).join('\n'), port),
    },
  ].filter(({ hosts }) => hosts.length > 0)
  const changedAt = lastChange(settings, maps)
  const groups = Map.groupBy(pods, ({ startedAt }) => startedAt !== '' && startedAt < changedAt)
  return [...groups].map(([isOlder, some]) => ({
    name,
    nodes: some.map(({ node }) => node),
    settings,
    hidden: isOlder
      ? `Its pods started before their ConfigMap changed (${changedAt}), so they may still use an older address`
      : whyHidden(template, settings, maps),
  }))
}

/** When a ConfigMap with the API address last changed, or ''. Ignores Holdfast's edits, which come with a restart. */
function lastChange(settings: readonly ApiSetting[], maps: Maps): string {
  const times = [...maps]
    .filter(([name]) => settings.some(({ where }) => where.endsWith(`the ConfigMap ${name}`)))
    .flatMap(([, map]) => map?.metadata?.managedFields ?? [])
    .filter(({ manager, fieldsV1 }) => !manager?.startsWith('holdfast') && 'f:data' in (fieldsV1 ?? {}))
    .map(({ time = '' }) => time)
  return times.sort().at(-1) ?? ''
}

function whyHidden(pod: Pod, settings: readonly ApiSetting[], maps: Maps): string | undefined {
  const containers = pod.spec?.containers ?? []
  const imports = containers.flatMap(({ envFrom = [] }) => envFrom)
  const hasVariable =
    imports.some(({ configMapRef }) => maps.get(configMapRef?.name ?? '')?.data?.[hostVariable]) ||
    containers
      .flatMap(({ env = [] }) => env)
      .some(({ name, value, valueFrom }) => name === hostVariable && (value || valueFrom?.secretKeyRef))
  if (hasVariable && !settings.some(({ where }) => where.startsWith(hostVariable)))
    return `Its ${hostVariable} comes from a Secret, or is not a hostname or IPv4 address`
  if (settings.length > 0) return undefined
  if (imports.some(({ secretRef }) => secretRef)) return 'It reads environment variables from a Secret'
  const hasFile = reusesKubeconfig(pod) || hostKubeconfigsOf(pod).some((path) => path.includes('kubeconfig'))
  return hasFile || isKubeProxy(pod) ? 'Its kubeconfig is not in a ConfigMap' : undefined
}
