import { isIP } from 'node:net'
import { kubernetes } from '../../base/constants.ts'
import { HoldfastError } from '../../base/errors.ts'
import { parseKubernetesYaml, stringifyKubernetesYaml } from '../../base/kubernetes-yaml.ts'
import { type Endpoint, hostPortOf } from '../../core/plan/host-node.ts'
import { configFile, fromOwnFormat, inOwnFormat, knownFormats } from './formats.ts'
import type { Component, Flag } from './static-pod.ts'

export interface ExtraVolume {
  name: string
  hostPath: string
  mountPath: string
  pathType?: string
}

interface ComponentSettings {
  extraArgs?: Flag[]
  extraVolumes?: ExtraVolume[]
}

/** The parts of kubeadm's ClusterConfiguration that Holdfast reads or changes. The rest is preserved. */
export interface ClusterConfiguration {
  apiVersion: string
  kind: 'ClusterConfiguration'
  kubernetesVersion: string
  clusterName?: string
  certificatesDir?: string
  certificateValidityPeriod?: string
  controlPlaneEndpoint?: string
  apiServer?: ComponentSettings & { certSANs?: string[] }
  controllerManager?: ComponentSettings
  scheduler?: ComponentSettings
  etcd?: {
    local?: {
      dataDir?: string
      imageTag?: string
      extraArgs?: Flag[]
      serverCertSANs?: string[]
      peerCertSANs?: string[]
    }
    external?: object
  }
  networking?: { podSubnet?: string; serviceSubnet?: string; dnsDomain?: string }
}

/** The configuration section for each static pod. */
export const sections = {
  etcd: 'etcd.local',
  'kube-apiserver': 'apiServer',
  'kube-controller-manager': 'controllerManager',
  'kube-scheduler': 'scheduler',
} as const

export function settingsOf(
  configuration: ClusterConfiguration,
  component: Component,
): Required<ComponentSettings> {
  const section = sections[component]
  const settings: ComponentSettings | undefined =
    section === 'etcd.local' ? configuration.etcd?.local : configuration[section]
  return { extraArgs: settings?.extraArgs ?? [], extraVolumes: settings?.extraVolumes ?? [] }
}

/** As in kubeadm, the port defaults to that of the apiservers. */
export function endpointIn(
  { controlPlaneEndpoint = '' }: EndpointFields,
  apiPort: number,
): { host: string; port: number } {
  const [, host = '', port = apiPort] = /^(.*?)(?::(\d+))?$/.exec(controlPlaneEndpoint) ?? []
  return { host, port: Number(port) }
}

/** How an administrator changes the configuration, for remedies. */
export const editCommand = '`kubectl -n kube-system edit configmap kubeadm-config`'

/** @throws HoldfastError `cluster-not-supported` for an unknown format. */
export function parseClusterConfiguration(text: string | undefined): ClusterConfiguration {
  if (text === undefined) {
    throw new HoldfastError('cluster-not-supported', 'ConfigMap kubeadm-config not found', {
      remedy: 'Holdfast can only adopt clusters created with kubeadm.',
    })
  }
  const parsed = parseKubernetesYaml<ClusterConfiguration>(text)
  if (knownFormats.includes(parsed.apiVersion)) return fromOwnFormat(parsed)
  throw new HoldfastError(
    'cluster-not-supported',
    `The cluster's kubeadm configuration uses ${parsed.apiVersion}, which Holdfast cannot read`,
    {
      remedy: /v1(alpha|beta[12])/.test(parsed.apiVersion)
        ? `Upgrade the cluster to Kubernetes ${kubernetes.oldestAdopted} or later first. Until then, \`inspect\` works with only a kubeconfig.`
        : 'Use a newer Holdfast release.',
    },
  )
}

export const writeClusterConfiguration = (configuration: ClusterConfiguration): string =>
  stringifyKubernetesYaml(inOwnFormat(configuration))

/**
 * Configures a cluster for multiple masters: a shared control plane endpoint, certificate SANs for all masters, and
 * etcd members that never bootstrap a new cluster if their data is missing.
 */
export function withMasters(
  configuration: ClusterConfiguration,
  endpoint: Endpoint,
  names: readonly string[],
): ClusterConfiguration {
  const { apiServer, etcd } = configuration
  const known = apiServer?.certSANs ?? []
  const others = (etcd?.local?.extraArgs ?? []).filter(({ name }) => name !== existing.name)
  return {
    ...configuration,
    ...(!endpoint.existing && { controlPlaneEndpoint: hostPortOf(endpoint) }),
    ...(names.length > 0 && { apiServer: { ...apiServer, certSANs: [...new Set([...known, ...names])] } }),
    etcd: { ...etcd, local: { ...etcd?.local, extraArgs: [...others, existing] } },
  }
}

/** What kubeadm accepts in `certSANs`. */
export const canCertify = (name: string): boolean =>
  isIP(name) !== 0 || /^(\*\.)?[a-z\d]([a-z\d-]*[a-z\d])?(\.[a-z\d]([a-z\d-]*[a-z\d])?)*$/i.test(name)

/** Adds names to etcd's certificates. */
export function withEtcdNames(
  configuration: ClusterConfiguration,
  { server, peer }: Record<'server' | 'peer', readonly string[]>,
): ClusterConfiguration {
  const { local = {} } = configuration.etcd ?? {}
  const joined = (known: readonly string[] = [], more: readonly string[]) => [...new Set([...known, ...more])]
  const names = {
    ...(server.length > 0 && { serverCertSANs: joined(local.serverCertSANs, server) }),
    ...(peer.length > 0 && { peerCertSANs: joined(local.peerCertSANs, peer) }),
  }
  return { ...configuration, etcd: { ...configuration.etcd, local: { ...local, ...names } } }
}

/** Whether `withMasters` has been applied, so that later kubeadm operations preserve its settings. */
export const isConfiguredForHa = (
  { controlPlaneEndpoint, etcd }: ClusterConfiguration,
  endpoint: Endpoint,
): boolean =>
  (endpoint.existing !== undefined || controlPlaneEndpoint === hostPortOf(endpoint)) &&
  etcd?.local?.extraArgs?.findLast((argument) => argument.name === existing.name)?.value === existing.value

const existing: Flag = { name: 'initial-cluster-state', value: 'existing' }

/** The fields that `withMasters` changes. */
export interface EndpointFields {
  controlPlaneEndpoint?: string | undefined
  certSANs?: string[] | undefined
  clusterState?: string | undefined
}

export const endpointFieldsOf = ({
  controlPlaneEndpoint,
  apiServer,
  etcd,
}: ClusterConfiguration): EndpointFields => ({
  controlPlaneEndpoint,
  certSANs: apiServer?.certSANs,
  clusterState: etcd?.local?.extraArgs?.find(({ name }) => name === existing.name)?.value,
})

/** Reverts `withMasters`, preserving other changes that an administrator has made since. */
export function withEndpointFields(
  { controlPlaneEndpoint: _, ...configuration }: ClusterConfiguration,
  { controlPlaneEndpoint, certSANs, clusterState }: EndpointFields,
): ClusterConfiguration {
  const { certSANs: _names, ...apiServer } = configuration.apiServer ?? {}
  const { extraArgs: flags = [], ...local } = configuration.etcd?.local ?? {}
  const extraArgs = [
    ...flags.filter(({ name }) => name !== existing.name),
    ...(clusterState ? [{ ...existing, value: clusterState }] : []),
  ]
  return {
    ...configuration,
    ...(controlPlaneEndpoint && { controlPlaneEndpoint }),
    apiServer: { ...apiServer, ...(certSANs && { certSANs }) },
    etcd: { ...configuration.etcd, local: { ...local, ...(extraArgs.length > 0 && { extraArgs }) } },
  }
}

export interface NodeIdentity {
  name: string
  address: string
  port: number
  criSocket?: string | undefined
}

/** The configuration that `kubeadm init phase …` uses to generate one master's files. */
export function nodeConfiguration(
  configuration: ClusterConfiguration,
  { name, address, port, criSocket }: NodeIdentity,
): string {
  const documents = [
    {
      apiVersion: configuration.apiVersion,
      kind: 'InitConfiguration',
      localAPIEndpoint: { advertiseAddress: address, bindPort: port },
      nodeRegistration: { name, taints: [], criSocket },
    },
    configuration,
  ]
  return configFile(documents)
}
