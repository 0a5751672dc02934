import { isIPv4 } from 'node:net'
import { posix } from 'node:path'
import { ports } from '../../base/constants.ts'
import { parseKubernetesYaml, stringifyKubernetesYaml } from '../../base/kubernetes-yaml.ts'
import { masterManifests } from '../../core/plan/host-node.ts'
import { defaultQuotaBytes } from '../etcd/space.ts'
import { isWithin, normalizePath } from './paths.ts'

/** Reads control plane manifests and adapts them to another host. Pure. */

export type Component = (typeof masterManifests)[number]

/** The text of a master's manifests. */
export type Manifests = Partial<Record<Component, string>>

interface ProbeTarget {
  host?: string
  port?: number | string
  path?: string
  scheme?: string
}

export interface Probe extends Partial<Record<'httpGet' | 'tcpSocket', ProbeTarget>> {
  failureThreshold?: number
  periodSeconds?: number
}

export interface Container extends Partial<Record<(typeof probes)[number], Probe>> {
  name?: string
  image?: string
  command?: unknown[]
  args?: unknown[]
  env?: { name: string; value?: string }[]
  volumeMounts?: { name: string; mountPath: string; subPath?: string; readOnly?: boolean }[]
  ports?: { name?: string; containerPort?: number }[]
}

export interface StaticPod {
  metadata?: { annotations?: Record<string, string> }
  spec?: {
    containers?: Container[]
    initContainers?: Container[]
    volumes?: { name: string; hostPath?: { path: string; type?: string } }[]
  }
}

const probes = ['livenessProbe', 'readinessProbe', 'startupProbe'] as const

/** @throws if the text is not YAML. The error does not quote it, because a variable may hold a password. */
export const parsePod = (manifest: string): StaticPod => parseKubernetesYaml<StaticPod | null>(manifest) ?? {}

const recentPods = new Map<string, StaticPod>()

/** Cached, because the agent reads the same few manifests every second or two. Do not mutate the result. */
export function sharedPod(manifest = ''): StaticPod {
  if (recentPods.size > 16) recentPods.clear()
  const pod = recentPods.get(manifest) ?? parsePod(manifest)
  recentPods.set(manifest, pod)
  return pod
}

export const containersOf = ({ spec }: StaticPod): Container[] => [
  ...(spec?.containers ?? []),
  ...(spec?.initContainers ?? []),
]

export const mainContainer = (pod: StaticPod, component: string): Container =>
  containersOf(pod).find(({ name }) => name === component) ?? containersOf(pod)[0] ?? {}

export interface Flag {
  name: string
  value: string
}

const wordsOf = ({ command = [], args = [] }: Container): string[] => [...command, ...args].map(String)

/** `--a=1`, `--a 1` and `--a`. */
export function flagsOf(container: Container): Flag[] {
  const words = wordsOf(container)
  return words.flatMap((word, at) => {
    const [, name, given] = /^--?([^=]+)(?:=(.*))?$/s.exec(word) ?? []
    const next = words[at + 1]?.startsWith('-') === false ? words[at + 1] : undefined
    return name ? [{ name, value: given ?? next ?? 'true' }] : []
  })
}

/** If a flag is repeated, the last value wins. */
export const flagIn = (manifests: Manifests, component: Component, name: string): string | undefined =>
  flagsOf(mainContainer(sharedPod(manifests[component]), component)).findLast((flag) => flag.name === name)
    ?.value

/** etcd also reads each flag from an environment variable, and refuses to start if both are set. */
export const etcdVariableOf = (flag: string): string => `ETCD_${flag.toUpperCase().replaceAll('-', '_')}`

/** From the flag or its variable. etcd ignores an empty variable. */
export function etcdSettingIn(manifests: Manifests, flag: string): string | undefined {
  const { env = [] } = mainContainer(sharedPod(manifests.etcd), 'etcd')
  const variable = env.findLast(({ name }) => name === etcdVariableOf(flag))
  return flagIn(manifests, 'etcd', flag) ?? (variable?.value || undefined)
}

export const apiPortIn = (manifests: Manifests): number =>
  Number(flagIn(manifests, 'kube-apiserver', 'secure-port') ?? ports.apiserver)

/** The URL of a master's local apiserver. The master's address may route to a different apiserver. */
export function ownApiserverUrl(manifests: Manifests): string {
  const bound = flagIn(manifests, 'kube-apiserver', 'bind-address') ?? ''
  return `https://${isIPv4(bound) && bound !== '0.0.0.0' ? bound : '127.0.0.1'}:${apiPortIn(manifests)}`
}

/** The URL of a component's readiness probe, or else its liveness probe. */
export function probeUrlIn(manifest: string, component: Component): string | undefined {
  const { readinessProbe, livenessProbe, ports: named } = mainContainer(sharedPod(manifest), component)
  const target = readinessProbe?.httpGet ?? livenessProbe?.httpGet
  if (!target) return undefined
  const { scheme = 'http', host = '127.0.0.1', port, path = '/' } = target
  const number = named?.find(({ name }) => name === port)?.containerPort ?? port
  return `${scheme.toLowerCase()}://${host.includes(':') ? `[${host}]` : host}:${number}${path}`
}

/** As in etcd, 0 means the default, and a negative number no limit. */
export function quotaOf(setting: string | undefined): number {
  const bytes = Number(setting ?? 0) || defaultQuotaBytes
  return bytes > 0 ? bytes : Number.MAX_SAFE_INTEGER
}

export const quotaIn = (manifests: Manifests): number =>
  quotaOf(flagIn(manifests, 'etcd', 'quota-backend-bytes'))

/** The first server URL in a kubeconfig that kubeadm wrote. */
export const serverIn = (kubeconfig = ''): string | undefined => / server: *"?([^\s"]+)/.exec(kubeconfig)?.[1]

/** The host of the first URL. */
export const hostIn = (urls = ''): string => URL.parse(urls.split(',')[0] ?? '')?.hostname ?? ''

/** `etcd.yaml.bak`, for example. */
export const isManifestCopy = (file: string): boolean =>
  masterManifests.some((component) => file.startsWith(`${component}.`) && file !== `${component}.yaml`)

export const imageIn = (manifests: Manifests, component: Component): string =>
  mainContainer(parsePod(manifests[component] ?? ''), component).image ?? ''

export const imagesIn = (manifests: Manifests): string[] =>
  Object.values(manifests).flatMap((text) => containersOf(parsePod(text)).flatMap(({ image }) => image ?? []))

/** `1.37.3`, from the apiserver's image. */
export const versionIn = (manifests: Manifests): string | undefined =>
  /:v(\d+\.\d+\.\d+)/.exec(imageIn(manifests, 'kube-apiserver'))?.[1]

/** A host directory or file mounted into a container. */
export interface Mount {
  hostPath: string
  mountPath: string
  /** `hostPath` without the mount's `subPath`. */
  volumePath: string
  /** Kubernetes' `hostPath.type`. */
  type: string
}

export const mountsOf = ({ spec }: StaticPod, { volumeMounts = [] }: Container): Mount[] =>
  volumeMounts.flatMap(({ name, mountPath, subPath = '' }) => {
    const source = spec?.volumes?.find((volume) => volume.name === name)?.hostPath
    return source
      ? [
          {
            hostPath: normalizePath(`${source.path}/${subPath}`),
            mountPath: normalizePath(mountPath),
            volumePath: normalizePath(source.path),
            type: source.type ?? '',
          },
        ]
      : []
  })

/** Maps a container path to its host path; undefined if it is in the image. */
export function onHost(inPod: string, mounts: readonly Mount[]): string | undefined {
  const path = normalizePath(inPod)
  const [mount] = mounts
    .filter(({ mountPath }) => isWithin(path, mountPath))
    .toSorted((one, other) => other.mountPath.length - one.mountPath.length)
  return mount && posix.resolve(mount.hostPath, posix.relative(mount.mountPath, path))
}

/** The etcd data directory on the host. After a manual restore, it often differs from the kubeadm configuration. */
export const dataFolderIn = (manifests: Manifests): string =>
  etcdPathOnHost(manifests, etcdSettingIn(manifests, 'data-dir') ?? '/var/lib/etcd')

/** etcd's `--wal-dir` on the host, if that is set. */
export function walDirIn(manifests: Manifests): string | undefined {
  const inPod = etcdSettingIn(manifests, 'wal-dir')
  return inPod ? etcdPathOnHost(manifests, inPod) : undefined
}

function etcdPathOnHost(manifests: Manifests, inPod: string): string {
  const pod = sharedPod(manifests.etcd)
  return onHost(inPod, mountsOf(pod, mainContainer(pod, 'etcd'))) ?? inPod
}

/** Flags that hold a master's own address. In other flags, such as an issuer URL, an address is just an identifier. */
export const isAddressFlag = ({ name, value }: Flag): boolean =>
  /^((bind|advertise)-address|(listen|advertise|initial-advertise)-.*-urls)$/.test(name) ||
  (name === 'etcd-servers' && !value.includes(','))

export interface Translation {
  /** Maps the source host's addresses and names to the target host's. */
  addresses: ReadonlyMap<string, string>
  /** Flags to override, or to remove if undefined. */
  flags?: Record<string, string | undefined>
}

/** Rewrites a manifest for another master, preserving every edit and patch. */
export function translateManifest(
  manifest: string,
  component: Component,
  { addresses, flags = {} }: Translation,
): string {
  const pod = parsePod(manifest)
  const translate = (text: string): string =>
    text.replaceAll(/\[[\da-f:]+\]|[\w.-]+/g, (word) => addresses.get(word) ?? word)
  const main = mainContainer(pod, component)
  const own = flagsOf(main).filter(({ name }) => !(name in flags))
  const given = Object.entries(flags).flatMap(([name, value]) =>
    value === undefined ? [] : [`--${name}=${value}`],
  )
  const words = wordsOf(main)
  const program = words.slice(
    0,
    words.findIndex((word) => word.startsWith('-')),
  )
  // Without `command`, the image's entrypoint supplies the binary.
  const field = main.command ? 'command' : 'args'
  delete main.args
  main[field] = [
    ...program,
    ...own.map((flag) => `--${flag.name}=${isAddressFlag(flag) ? translate(flag.value) : flag.value}`),
    ...given,
  ]
  for (const probe of probes.flatMap((name) => main[name] ?? []))
    for (const target of [probe.httpGet, probe.tcpSocket])
      if (target?.host) target.host = translate(target.host)
  const annotations = pod.metadata?.annotations ?? {}
  for (const [name, value] of Object.entries(annotations))
    if (name.startsWith('kubeadm.kubernetes.io/')) annotations[name] = translate(value)
  return stringifyKubernetesYaml(pod)
}

/** The host's path of the apiserver's EncryptionConfiguration, if it has one. */
export function encryptionFileIn(manifests: Manifests): string | undefined {
  const pod = parsePod(manifests['kube-apiserver'] ?? '')
  const inPod = flagIn(manifests, 'kube-apiserver', 'encryption-provider-config')
  return inPod && onHost(inPod, mountsOf(pod, mainContainer(pod, 'kube-apiserver')))
}
