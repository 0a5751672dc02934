import type { RotatedKeys } from '../../../base/constants.ts'
import { masterManifests } from '../../../core/plan/host-node.ts'
import { inKubernetes } from '../../../kube/kubeadm/paths.ts'
import type { Manifests } from '../../../kube/kubeadm/static-pod.ts'

/** kubelet's static pod directory. */
export const manifestsFolder = inKubernetes('manifests')
/** Manifests of components that an operator stopped. */
export const stoppedManifests = inKubernetes('holdfast-stopped')
/** Manifests that a running or interrupted recovery has moved aside. */
export const recoveryManifests = inKubernetes('holdfast-recovery')
/** The manifests that a spare would run as a master. */
export const spareManifests = inKubernetes('holdfast-spare')
export const spareManifest = (name: string): string => `${spareManifests}/${name}.yaml`
/** Where the etcd manifest is moved if the data is missing when kubelet starts. */
export const manifestWithoutData = inKubernetes('etcd-without-data.yaml')
/** The original etcd manifest, which could still bootstrap a cluster. */
export const originalEtcdManifest = inKubernetes('holdfast-etcd-original.yaml')

/** Where a component's manifest may be. The first that exists wins. */
export const manifestPlaces = (component: string): string[] => [
  ...[manifestsFolder, recoveryManifests, stoppedManifests].map((folder) => `${folder}/${component}.yaml`),
  ...(component === 'etcd' ? [manifestWithoutData] : []),
]

/** Among the member's own etcd tools, if those cannot bump a revision. */
export const newerEtcdutl = 'etcdutl-3.6'
/** kubeadm's configuration for the master on this host. Holds no secrets. */
export const kubeadmFile = inKubernetes('holdfast-kubeadm.yaml')
/** Lists the files that Holdfast copied from another master, one per line. */
export const copiedList = inKubernetes('holdfast-copied')
/** The endpoint's entry for /etc/hosts. */
export const endpointFile = inKubernetes('holdfast-endpoint')
/** Exists while a new cluster bootstraps. Without it, any etcd data belongs to another cluster. */
export const bootstrapMark = inKubernetes('holdfast-founding')
/** Exists until a cluster that `restore` bootstrapped has the backup's data. */
export const placeholderMark = inKubernetes('holdfast-placeholder')

/** The certificates, keys and kubeconfigs that the last renewal replaced. */
export const previousCertificates = inKubernetes('holdfast-previous-certificates')

/** Exists on masters and spares until a rotation has finished. */
export const rotationFile = (keys: RotatedKeys): string => inKubernetes(`holdfast-rotate-${keys}.json`)
/** Exists on masters and spares once the CAs or the service account signing key have been rotated. */
export const keyHistoryFile = inKubernetes('pki/holdfast-key-history.json')

/** The controller-manager cannot sign with a two-CA bundle, so it reads this file until ca.crt has one CA again. */
export const signerFile = inKubernetes('pki/holdfast-signing-ca.crt')

export { kubeletPaths } from '../../../kube/kubeadm/paths.ts'

/** Holds everything that Holdfast executes, because /var and /tmp may be mounted `noexec`. */
export const programsFolder = '/opt/holdfast'
/** Where `install-programs` puts the binaries. */
export const ownFolder = `${programsFolder}/bin`
export const stateFolder = '/var/lib/holdfast'
export const backupsFolder = `${stateFolder}/etcd-backups`
/** Why the last scheduled backup did not reach its destination. Absent if it did. */
export const notCopiedFile = `${stateFolder}/backup-not-copied`
/** Where a master or spare records the etcd generation and data disk. */
export const memberFile = `${stateFolder}/member.json`
/** The highest etcd generation that a recovery has reserved. Another operator's state store lacks it. */
export const reservedFile = `${stateFolder}/reserved.json`
/** The snapshot that a recovery restores from. */
export const recoverySnapshot = `${stateFolder}/etcd-rebuild.db`
/** What a salvage has read from damaged data. A preview writes it too, and holds no lock. */
export const salvagedSnapshot = `${stateFolder}/etcd-salvaged.db`

export type RescueKind = 'renewal' | 'move'
/** Has the files that an unfinished rescue has replaced, under their full paths. A finished one adds the time. */
export const rescueFolder = (kind: RescueKind): string => `${stateFolder}/before-${kind}`
/** A master's /etc/kubernetes before Holdfast first changed it. */
export const originalFolder = `${stateFolder}/kubernetes-before`
export const balancerFolder = `${stateFolder}/balancer`
export const balancerConfig = `${balancerFolder}/etc/haproxy.cfg`
/** The client certificate and key for load balancer health checks, if anonymous auth is disabled. */
export const balancerIdentity = `${balancerFolder}/etc/check.pem`
/** On a master, this script loads the nftables table that redirects its API port to its load balancer. */
export const redirect = { script: inKubernetes('holdfast-redirect.sh'), table: 'holdfast-api' } as const
/** The nftables table that closes the port of an apiserver whose etcd is not a voter. */
export const strayTable = 'inet holdfast-stray'
/** Exists for a few seconds after a boot without quorum. */
export const hurryTable = 'inet holdfast-hurry'
/** In `statusFile` while that table exists. */
export const strayReason = "its etcd is not one of this cluster's voters"
export const gatewayFolder = `${stateFolder}/gateway`
export const gatewayConfig = `${gatewayFolder}/etc/gateway.conf`

export const settingsFile = '/etc/holdfast/host.json'
/** Only on masters and spares: the newest revision of the cluster spec. */
export const specFile = '/etc/holdfast/spec.json'
/** Only on masters and spares: the fencing settings, including passwords. */
export const powerFile = '/etc/holdfast/power.json'
/** The checksums of the agent's files, written last. */
export const installedFile = `${programsFolder}/installed`
/** An operator's command holds a lock on this file. */
export const operatorLockFile = '/run/holdfast-change'
/** The holder in the lock file begins with this if it is a drill. */
export const drillHolder = 'a drill of '
/** What the running agent waits for. */
export const statusFile = '/run/holdfast/agent.json'

export const unitFile = (name: string): string => `/etc/systemd/system/${name}`
export const agentUnit = 'holdfast-agent.service'
export const workloadsUnit = 'holdfast-workloads.service'
export const balancerUnit = 'holdfast-balancer.service'
export const gatewayUnit = 'holdfast-gateway.service'
/** Provides pod networking on a host that has no agent. */
export const frozenNetwork = {
  unit: 'holdfast-pod-network.service',
  script: inKubernetes('holdfast-pod-network.sh'),
} as const
export const guardFile = unitFile('kubelet.service.d/20-holdfast-etcd.conf')
export const endpointDropIn = unitFile('kubelet.service.d/25-holdfast-endpoint.conf')

/** The fingerprint of the settings applied to this host. */
export const fingerprintFile = `${stateFolder}/settings-fingerprint.json`
/** The files and resolved references of the applied settings. */
export const appliedFile = `${stateFolder}/settings-applied.json`
/** Exists during a settings change, and holds what is needed to roll it back. */
export const settingsJournal = `${stateFolder}/settings-journal.json`
/** The edits that the settings made to a master's manifests. */
export const editsFile = inKubernetes('holdfast-edits.json')
/** The edits of the master whose manifests this one copied. Exists until this master gets its own settings. */
export const inheritedEditsFile = inKubernetes('holdfast-edits-inherited.json')
export const kubeletFlagsFile = unitFile('kubelet.service.d/zz-holdfast-settings.conf')
export const containerdConfigFile = '/etc/containerd/config.toml'

/** @param files by path */
export const manifestsIn = (files: ReadonlyMap<string, string>): Manifests =>
  Object.fromEntries(
    masterManifests.flatMap((component) => {
      const path = manifestPlaces(component).find((one) => files.has(one))
      return path ? [[component, files.get(path)]] : []
    }),
  )

/**
 * Exists until a node's upgrade finishes, which the kubelet version alone does not show. It holds what must survive an
 * interruption: the kubelet configuration patch, and the list of held packages.
 */
export const upgradeFolder = 'holdfast-upgrade'
/** The same for a master's control plane, which is upgraded in a step of its own. */
export const controlPlaneUpgradeFolder = 'holdfast-upgrade-control-plane'
/** Exists from the revert of a node's kubelet until `upgrade cluster` upgrades it again. */
export const kubeletHold = 'holdfast-kubelet-hold'
/** Copies of the kubelets that a node can return to, as `kubelet-VERSION`. */
export const keptKubeletsFolder = `${stateFolder}/kubelets`
export const keptRuntimeFolder = `${keptKubeletsFolder}/runtime`

/** Ends the name of a file that Holdfast replaced. systemd, sysctl and the shell ignore files with this ending. */
export const replacedSuffix = '.before-holdfast'
