import type { ClusterSpec } from '../spec/types.ts'
import type { SettingsRecord } from '../state/store/settings.ts'
import type { Gate } from './actions/gate.ts'
import type { Identity, InstanceProvider } from './instance-provider.ts'
import type { RememberingStore } from './remembering-store.ts'
import type { WorkloadsExtras } from './workloads/context.ts'
import type { Workloads } from './workloads/supervise.ts'

/** Cloud-specific additions to the agent, such as add-ons. */
export interface Extras extends WorkloadsExtras {
  /** Handles kubelet's credential request for the cloud's image registry. */
  registryCredentials?(request: string): Promise<string>
  /** Only where Holdfast configures the machine's own interface, instead of DHCP. */
  bootNetwork?(): Promise<BootNetworkSetup>
}

/** What a machine's boot script set up. Commands are lines for `ip -batch`. */
export interface BootNetworkSetup {
  sysctls: (readonly [path: string, value: string])[]
  /** The commands that bring the interfaces up with their addresses. */
  links: string[]
  routes: (readonly [cidr: string, command: string])[]
}

/** State shared by all parts of the agent. */
export interface AgentContext {
  /** The second process, which does everything that reads users' objects. The agent itself reads none. */
  workloads: Workloads
  gate: Gate
  identity: Identity
  provider: InstanceProvider
  /** A single listing from the cloud. It is cheaper than `provider.machines`, but may omit a live machine. */
  listUnconfirmedMachines: InstanceProvider['machines']
  store: RememberingStore
  /** Makes `store` bypass its cache for a while. Calling `reportWaiting` with a reason does this too. */
  wake(): void
  cluster: ClusterSpec
  /** The declared settings that this machine was created with. */
  settings: SettingsRecord
  /** Reports why a part waits, for the heartbeat and for `logs`. Pass undefined when the part is done. */
  reportWaiting(part: string, reason: string | undefined): void
}

export const folders = {
  state: '/var/lib/holdfast',
  volumes: '/var/lib/holdfast/volumes',
  manifests: '/etc/kubernetes/manifests',
  pki: '/etc/kubernetes/pki',
  etcdPki: '/etc/kubernetes/pki/etcd',
  patches: '/etc/holdfast/patches',
  images: '/opt/holdfast/images',
} as const

export const adminConf = '/etc/kubernetes/admin.conf'

export const superAdminConf = '/etc/kubernetes/super-admin.conf'

export const kubeletConf = '/etc/kubernetes/kubelet.conf'
