import { isIPv4 } from 'node:net'
import { tryCall } from '../../../base/errors.ts'
import { stringifyKubernetesYaml } from '../../../base/kubernetes-yaml.ts'
import { masterManifests } from '../../../core/plan/host-node.ts'
import { hardened } from '../../../kube/config/kubeadm-config.ts'
import {
  type ClusterConfiguration,
  canCertify,
  endpointIn,
} from '../../../kube/kubeadm/cluster-configuration.ts'
import { configFile } from '../../../kube/kubeadm/formats.ts'
import { isWithin } from '../../../kube/kubeadm/paths.ts'
import { apiPortIn, type Flag, flagsOf, type Manifests, versionIn } from '../../../kube/kubeadm/static-pod.ts'
import { compareVersions } from '../../../spec/kubernetes-version.ts'
import type { NewMaster } from '../agent/backups/rebuild-master.ts'
import { addressesOf } from '../host/facts.ts'
import { addressIn } from '../host/hosts-file.ts'
import { kubeVipImage } from '../host/kube-vip.ts'
import { manifestsFolder } from '../host/paths.ts'
import { forcesNewCluster, withoutBootstrap } from '../manifests/etcd-guard.ts'
import { translateKubeVip } from '../manifests/kube-vip.ts'
import { forNewHost, type KubeletConfig, parseKubeletConfig } from '../manifests/kubelet-config.ts'
import { type CarriedFile, cniFolder, type MasterFiles, textOfFile } from '../manifests/master-files.ts'
import { addressMap, manifestsFor, peerUrl } from '../manifests/new-manifests.ts'
import { isOwnName } from '../observe/endpoint-choice.ts'
import type { Runtime } from '../preflight/runtime.ts'
import { withMoves } from '../rescue/moved-files.ts'
import type { Move } from '../revisions/moves.ts'
import { isCreatedByHoldfast } from '../steps/create-cluster.ts'
import type { FormerCluster, NewMasterHost, Roles } from './roles.ts'

/** Adapts the backup's one master to each new host. Pure. */

type Rebuilt = FormerCluster & Pick<Roles, 'management' | 'masters' | 'survivors' | 'moves'>

/** What is known only once the host has its binaries. */
export interface NewHost {
  runtime: Runtime
  /** Which of the files that kubelet's configuration names it has, and whether it has `criSocketOf`. */
  present: Pick<ReadonlySet<string>, 'has'>
  /** The kubelet flags of any host that Holdfast sets up, for a backup without its own. */
  defaultFlags: Flag[]
}

/** The master's own settings, or else the cluster's. Undefined if the backup has neither. */
export const kubeletConfigOf = ({ former, data }: FormerCluster): KubeletConfig | undefined =>
  parseKubeletConfig(former.kubelet ?? data.kubelet) ??
  (isCreatedByHoldfast(former.pods) ? hardened.kubelet : undefined)

/** The path of the master's CRI socket. Before Kubernetes 1.34, kubeadm has it in a flag. */
export const criSocketOf = (lost: FormerCluster): string | undefined =>
  /container-runtime-endpoint=unix:\/\/([^\s"]+)/.exec(lost.former.kubeletFlags ?? '')?.[1] ??
  /^unix:\/\/(.+)/.exec(String(kubeletConfigOf(lost)?.['containerRuntimeEndpoint']))?.[1]

/** From the backed-up master's addresses to this host's. A VIP that it held stays. */
function ownMoves(former: MasterFiles, { name, at, facts }: NewMasterHost): Move[] {
  const networks = former.networks.filter((network) => !network.endsWith('/32'))
  return [...addressMap({ ...former, networks }, { name, address: at, networks: facts.networks })]
    .filter(([from]) => isIPv4(from) && !addressesOf(facts).includes(from))
    .map(([from, to]) => ({ name, from, to }))
}

export function manifestsOf(lost: Rebuilt, host: NewMasterHost): Required<Manifests> {
  const { former, cluster, masters, management } = lost
  const members = masters.map(({ name, at }) => `${name}=${peerUrl({ address: at })}`).join()
  const next = { name: host.name, address: host.at, networks: host.facts.networks }
  const other =
    host.name !== former.name && manifestsFor(former, next, masters.length > 1 ? members : undefined)
  const entries = masterManifests.map((name) => {
    const text = (
      other ? other[name] : withMoves(former.pods[name] ?? '', ownMoves(former, host))
    ).replaceAll(`:v${versionIn(former.pods)}`, `:v${cluster.spec.kubernetesVersion}`)
    return [
      name,
      name === 'etcd' && (management !== 'none' || forcesNewCluster(text)) ? withoutBootstrap(text) : text,
    ]
  })
  return Object.fromEntries(entries) as Required<Manifests>
}

/** @returns also the kubelet settings that had to be omitted, because the host lacks their files */
export function newMaster(
  lost: Rebuilt,
  host: NewMasterHost,
  { runtime, present, defaultFlags }: NewHost,
): NewMaster & { missing: string[] } {
  const { former, cluster, management } = lost
  const hostFiles = hostFilesOf(lost, host)
  const has = (path: string): boolean => present.has(path) || hostFiles.some((file) => file.path === path)
  const { config, missing } = forNewHost(kubeletConfigOf(lost) ?? {}, { has })
  const { providerID: _, ...shared } = config
  const knowsCgroupField = compareVersions(cluster.spec.kubernetesVersion, '1.31.0') >= 0
  const configuration = configurationOf(lost)
  const socket = criSocketOf(lost)
  const kubeadm = configFile([
    {
      apiVersion: configuration.apiVersion,
      kind: 'InitConfiguration',
      localAPIEndpoint: { advertiseAddress: host.at, bindPort: apiPortIn(former.pods) },
      nodeRegistration: {
        name: host.name,
        kubeletExtraArgs: kubeletFlagsOf(former, host) ?? defaultFlags,
        // Otherwise kubeadm looks for a runtime.
        ...(socket && present.has(socket) && { criSocket: `unix://${socket}` }),
      },
    },
    configuration,
    {
      apiVersion: 'kubelet.config.k8s.io/v1beta1',
      kind: 'KubeletConfiguration',
      ...JSON.parse(
        withMoves(JSON.stringify(host.name === former.name ? config : shared), ownMoves(former, host)),
      ),
      // kubelet does not start unless these fit the host.
      ...(runtime.cgroupVersion === 1 && knowsCgroupField && { failCgroupV1: false }),
      ...(runtime.containerd && { cgroupDriver: runtime.containerd.driver }),
    },
  ])
  return {
    ...{ management, hostFiles, kubeadm, missing, files: former.files, issued: former.issued },
    otherCas: former.otherCas,
    manifests: manifestsOf(lost, host),
    certificatesDir: configuration.certificatesDir,
    endpoint: endpointEntry(lost, host),
  }
}

/** The apiservers' certificates keep every name that the old one had. */
function configurationOf({
  cluster,
  former,
  data,
  moves,
  masters,
  management,
}: Rebuilt): ClusterConfiguration {
  const moved: ClusterConfiguration = JSON.parse(withMoves(JSON.stringify(data.configuration), moves))
  const names = [
    ...(moved.apiServer?.certSANs ?? []),
    ...former.certificateNames.map((name) => name.toLowerCase()).filter(canCertify),
    ...(management === 'routed' ? masters.map(({ at }) => at) : []),
  ]
  return {
    ...moved,
    kubernetesVersion: `v${cluster.spec.kubernetesVersion}`,
    apiServer: { ...moved.apiServer, certSANs: [...new Set(names)] },
  }
}

/** kubeadm derives these from the host. */
const derivedFlags = ['container-runtime-endpoint', 'hostname-override', 'pod-infra-container-image']
/** These describe one machine. */
const machineFlags = ['provider-id', 'node-labels']

function kubeletFlagsOf(former: MasterFiles, host: NewMasterHost): Flag[] | undefined {
  if (former.kubeletFlags === undefined) return undefined
  const words = /KUBELET_KUBEADM_ARGS="?(.*?)"?$/m.exec(former.kubeletFlags)?.[1] ?? ''
  const omitted = [...derivedFlags, ...(host.name === former.name ? [] : machineFlags)]
  return flagsOf({ command: withMoves(words, ownMoves(former, host)).split(/\s+/).filter(Boolean) }).filter(
    ({ name }) => !omitted.includes(name),
  )
}

function hostFilesOf({ former, moves }: Rebuilt, host: NewMasterHost): CarriedFile[] {
  const isSameNode = host.name === former.name
  return (former.hostFiles ?? []).flatMap((file) => {
    const { path } = file
    const text = textOfFile(file)
    // It has the node's own pod CIDR, and a network plugin that is running knows better.
    if (isWithin(path, cniFolder)) return isSameNode ? { ...file, isBlank: true } : []
    const isKubelets = /\/kubelet(\.service\.d\/.*)?$/.test(path)
    // Holdfast's own kubelet is somewhere else.
    if (isKubelets && !host.facts.hasKubeadm && text.includes('ExecStart=')) return []
    if (isKubelets && !isSameNode && /--(hostname-override|provider-id)/.test(text)) return []
    const kubeVip =
      isWithin(path, manifestsFolder) && kubeVipImage.test(text) && kubeVipOn(former, host, text)
    const own = isKubelets || isWithin(path, manifestsFolder) ? ownMoves(former, host) : []
    const next = kubeVip || withMoves(text, [...own, ...moves])
    return next === text ? file : { ...file, base64: Buffer.from(next).toString('base64') }
  })
}

/** Undefined if the manifest fits as it is, or cannot be adapted. The new host's interfaces may have other names. */
function kubeVipOn(
  former: MasterFiles,
  { name, at, facts }: NewMasterHost,
  text: string,
): string | undefined {
  const { interfaces = [] } = former
  const deviceOf = (all: typeof interfaces, address: string): string | undefined =>
    all.find(({ network }) => network.startsWith(`${address}/`))?.device
  if (name === former.name && deviceOf(interfaces, former.address) === deviceOf(facts.interfaces, at))
    return undefined
  const next = { name, address: at, interfaces: facts.interfaces }
  return tryCall(() => stringifyKubernetesYaml(translateKubeVip(text, { ...former, interfaces }, next)))
}

/** Undefined if the endpoint is an address, or is in DNS. @param own the address of the master that gets the entry */
export function endpointEntry(lost: Rebuilt, { at: own }: Pick<NewMasterHost, 'at'>): NewMaster['endpoint'] {
  const { former, data, survivors, moves, management } = lost
  const { host: name } = endpointIn(data.configuration, 0)
  if (management === 'routed' || isOwnName(name)) return { name, address: own }
  const [recorded] = [
    ...(former.server?.includes(`//${name}:`) ? [former.serverAddress] : []),
    ...survivors.map(({ facts }) => addressIn(facts.hostsFile, name)),
  ].filter((address) => address !== undefined)
  return name && recorded ? { name, address: withMoves(recorded, moves) } : undefined
}
