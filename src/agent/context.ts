import type { ClusterSpec } from '../spec/types.ts'
import type { SettingsRecord } from '../state/store/settings.ts'
import type { Identity, InstanceProvider } from './instance-provider.ts'
import type { RememberingStore } from './remembering-store.ts'
import type { WorkloadsExtras } from './workloads/context.ts'
import type { Workloads } from './workloads/supervise.ts'

/** What a cloud's agents do besides, such as its add-ons. */
export interface Extras extends WorkloadsExtras {
  /** Answers kubelet's question for the credentials of the cloud's image registry. */
  registryCredentials?(question: string): Promise<string>
}

/** What every part of the agent works with. */
export interface AgentContext {
  /** The second process, which does everything that reads users' objects. The agent itself reads none. */
  workloads: Workloads
  identity: Identity
  provider: InstanceProvider
  /** One answer of the cloud. It costs less than `provider.machines`, but a machine that it lacks may be alive. */
  listUnconfirmedMachines: InstanceProvider['machines']
  store: RememberingStore
  /** Something happened, so `store` must not repeat old answers. `reportWaiting` with a reason does this, too. */
  wake(): void
  cluster: ClusterSpec
  /** The declared settings that this machine was created with. */
  settings: SettingsRecord
  /** Why each part waits, for the heartbeat and for `logs`: part → last reason; undefined when it is done. */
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
