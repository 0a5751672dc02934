import { isIPv6 } from 'node:net'
import { masterManifests } from '../../core/plan/host-node.ts'
import type { DaemonSet, Pod, PodSpec } from '../api/objects.ts'
import { masterLabel } from './nodes.ts'
import { inKubernetes, isWithin, kubeconfigs } from './paths.ts'
import {
  type Component,
  type Container,
  containersOf,
  mountsOf,
  onHost,
  type StaticPod,
} from './static-pod.ts'

/** Finds the API addresses that a pod uses instead of the `kubernetes` Service. Pure. */

type PodContainer = PodSpec['containers'][number]
type Variable = NonNullable<PodContainer['env']>[number]

/** A volume, or one source of a projected volume. */
interface VolumeSource {
  configMap?: { name?: string }
  secret?: { name?: string; secretName?: string }
}

/** A variable, argument or file that holds an API address. With several hosts, any of them will do. */
export interface ApiSetting {
  /** `KUBERNETES_SERVICE_HOST`, or `the ConfigMap cilium-config`. */
  where: string
  hosts: string[]
}

/** A ConfigMap or Secret in the pod's namespace. */
export interface Source {
  kind: 'ConfigMap' | 'Secret'
  name: string
}

/** The entries of a source. Empty if it does not exist. */
export type ReadSource = (source: Source) => Readonly<Record<string, string>>

const podContainers = (pod: Pod): PodContainer[] => containersOf(pod as StaticPod) as PodContainer[]

const sourcesAmong = (configMap: string | undefined, secret: string | undefined): Source[] => [
  ...(configMap ? [{ kind: 'ConfigMap', name: configMap } as const] : []),
  ...(secret ? [{ kind: 'Secret', name: secret } as const] : []),
]

const referenceIn = ({ valueFrom }: Variable): Source[] =>
  sourcesAmong(valueFrom?.configMapKeyRef?.name, valueFrom?.secretKeyRef?.name)

const importsOf = ({ envFrom = [] }: PodContainer): (Source & { prefix: string })[] =>
  envFrom.flatMap(({ prefix = '', configMapRef, secretRef }) =>
    sourcesAmong(configMapRef?.name, secretRef?.name).map((source) => ({ ...source, prefix })),
  )

const mountedSources = ({ spec }: Pod): Source[] =>
  (spec?.volumes ?? [])
    .flatMap((volume): VolumeSource[] => [volume, ...(volume.projected?.sources ?? [])])
    .flatMap(({ configMap, secret }) => sourcesAmong(configMap?.name, secret?.secretName ?? secret?.name))
    .filter(({ name }) => name !== 'kube-root-ca.crt')

const isKubeProxyMap = ({ metadata }: Pod, { kind, name }: Source): boolean =>
  metadata?.namespace === 'kube-system' && kind === 'ConfigMap' && name === 'kube-proxy'

/** Every source that `settingsOf` reads. */
export const sourcesOf = (pod: Pod): Source[] => [
  ...podContainers(pod).flatMap((one) => [...importsOf(one), ...(one.env ?? []).flatMap(referenceIn)]),
  ...mountedSources(pod),
]

/** Resolves the environment as kubelet does: later variables win, and `$(NAME)` expands to an earlier one. */
function variablesOf(pod: Pod, container: PodContainer, read: ReadSource): Map<string, Value> {
  const variables = new Map<string, Value>()
  const fields: Record<string, string | undefined> = {
    'status.hostIP': pod.status?.hostIP,
    'status.podIP': pod.spec?.hostNetwork ? pod.status?.hostIP : undefined,
    'spec.nodeName': pod.spec?.nodeName,
  }
  for (const source of importsOf(container))
    for (const [key, text] of Object.entries(read(source)))
      variables.set(source.prefix + key, { text, source })
  for (const variable of container.env ?? []) {
    const { name, value = '', valueFrom } = variable
    const [source] = referenceIn(variable)
    const key = (valueFrom?.configMapKeyRef ?? valueFrom?.secretKeyRef)?.key ?? ''
    const own = valueFrom ? fields[valueFrom.fieldRef?.fieldPath ?? ''] : expand(value, variables)
    const text = source ? read(source)[key] : own
    if (text !== undefined) variables.set(name, { text, source })
  }
  return variables
}

interface Value {
  text: string
  source: Source | undefined
}

const expand = (text: string, variables: ReadonlyMap<string, Value>): string =>
  text.replaceAll(/\$\(([\w.-]+)\)/g, (whole, name: string) => variables.get(name)?.text ?? whole)

/** These may hold a host without a port. client-go reads `KUBERNETES_SERVICE_HOST` and `KUBERNETES_MASTER`. */
const hostVariable =
  /^((KUBERNETES|K8S|KUBE)_(SERVICE_HOST|MASTER|API)|(\w+_)?API_?SERVER)(_?(HOST|URL|ADDRESS|IP))?$/

/** Every `HOST:PORT` with the API's port, and the servers of a kubeconfig. */
export function hostsIn(text: string, port: number): string[] {
  const form = new RegExp(
    `(?<![\\w.-])${hostForm}:${port}(?!\\d)|\\bserver"?: *["']?https://${hostForm}`,
    'g',
  )
  return [...new Set([...text.matchAll(form)].map(([, one, other = '']) => plainHost(one ?? other)))]
}

/** A name, an IPv4 address, or an IPv6 address in brackets other than the wildcard. */
const hostForm = String.raw`([\w.-]+|\[(?!::\])[\da-fA-F:.]+\])`
const plainHost = (host: string): string => host.replace(/^\[(.*)\]$/, '$1').toLowerCase()

/** The host of a value that is nothing but a host, an address or a URL. */
const onlyHostIn = (text: string): string | undefined =>
  isIPv6(text) ? text : new RegExp(`^(?:https?://)?${hostForm}(:\\d+)?/?$`).exec(text)?.[1]

const sourceName = ({ kind, name }: Source): string => `the ${kind} ${name}`

export function settingsOf(pod: Pod, port: number, read: ReadSource): ApiSetting[] {
  const ofContainers = podContainers(pod).flatMap((container) => {
    const variables = variablesOf(pod, container, read)
    const named = [...variables].map(([name, { text, source }]) => {
      const bare = hostVariable.test(name) ? onlyHostIn(text.trim()) : ''
      return {
        where: source ? `${name} in ${sourceName(source)}` : name,
        hosts: bare ? [plainHost(bare)] : hostsIn(text, port),
      }
    })
    return [...named, { where: 'its command', hosts: hostsIn(expand(commandOf(container), variables), port) }]
  })
  const mounted = mountedSources(pod)
    .filter((source) => !isKubeProxyMap(pod, source))
    .flatMap((source) =>
      Object.values(read(source)).map((text) => ({ where: sourceName(source), hosts: hostsIn(text, port) })),
    )
  return [...ofContainers, ...mounted].filter(({ hosts }) => hosts.length > 0)
}

const commandOf = ({ command = [], args = [] }: Container): string => [...command, ...args].join(' ')

/** Host files that may be kubeconfigs, and that a container mounts or refers to in its command or environment. */
export function hostKubeconfigsOf(pod: Pod): string[] {
  const paths = podContainers(pod).flatMap((container) => {
    const mounts = mountsOf(pod as StaticPod, container)
    const text = [commandOf(container), ...(container.env ?? []).map(({ value }) => value)].join(' ')
    const named = (text.match(/\/[\w./-]+/g) ?? []).flatMap((path) => onHost(path, mounts) ?? [])
    return [...mounts.map(({ hostPath }) => hostPath), ...named]
  })
  return [...new Set(paths)].filter((path) => /(kubeconfig[^/]*|\.conf|\.kube\/config)$/.test(path))
}

/** Holdfast points these at the endpoint. */
export const nodeKubeconfigs = kubeconfigs.map(inKubernetes)

/** Whether the pod reuses the kube-proxy, kubelet or admin kubeconfig, as kube-router does. */
export const reusesKubeconfig = (pod: Pod): boolean =>
  pod.metadata?.labels?.['k8s-app'] !== 'kube-proxy' &&
  (mountedSources(pod).some((source) => isKubeProxyMap(pod, source)) ||
    hostKubeconfigsOf(pod).some((path) => nodeKubeconfigs.includes(path)))

export const writesCniFiles = (pod: Pod): boolean =>
  podContainers(pod)
    .flatMap((container) => mountsOf(pod as StaticPod, container))
    .some(({ hostPath }) => isWithin(hostPath, '/etc/cni/net.d'))

export const isDaemonSetPod = ({ metadata }: Pod): boolean =>
  metadata?.ownerReferences?.[0]?.kind === 'DaemonSet'

/** Detects any pod network by its CNI hostPath, through which it installs its plugin or configuration. */
const installsCni = (spec: Pod['spec']): boolean =>
  !!spec?.hostNetwork && (spec.volumes ?? []).some(({ hostPath }) => /\/cni(\/|$)/.test(hostPath?.path ?? ''))

export const isPodNetwork = (pod: Pod): boolean => isDaemonSetPod(pod) && installsCni(pod.spec)

export const runsPodNetwork = ({ spec }: DaemonSet): boolean => installsCni(spec?.template?.spec)

/** Undefined unless the pod is a control plane static pod. */
export const componentOf = ({ metadata, spec }: Pod): Component | undefined =>
  metadata?.namespace === 'kube-system' && metadata.ownerReferences?.[0]?.kind === 'Node'
    ? masterManifests.find((component) => metadata.name === `${component}-${spec?.nodeName}`)
    : undefined

/** Whether the pod is removed when its node stops being a master. */
export function isMasterOnly(pod: Pod): boolean {
  const { nodeSelector, affinity } = pod.spec ?? {}
  const required = affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution
  const needsLabel =
    masterLabel in (nodeSelector ?? {}) ||
    (required?.nodeSelectorTerms ?? [])
      .flatMap(({ matchExpressions = [] }) => matchExpressions)
      .some(({ key, operator }) => key === masterLabel && ['Exists', 'In'].includes(operator))
  return componentOf(pod) !== undefined || (isDaemonSetPod(pod) && needsLabel)
}

export const hasEnded = ({ metadata, status }: Pod): boolean =>
  !!metadata?.deletionTimestamp || status?.phase === 'Succeeded' || status?.phase === 'Failed'

/** `kube-system/cilium`: its workload, or else the pod itself. */
export function workloadName({ metadata }: Pod): string {
  const { namespace, name, labels, ownerReferences: [owner] = [] } = metadata ?? {}
  const ownerName = owner?.name.replace(`-${labels?.['pod-template-hash']}`, '')
  return `${namespace}/${owner && owner.kind !== 'Node' ? ownerName : name}`
}
