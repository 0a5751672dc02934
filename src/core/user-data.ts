import type { TokenIssuer } from '../spec/service-accounts.ts'
import type { Fingerprint } from '../spec/settings/of-group.ts'
import type { ClusterSpec, EtcdName, Role } from '../spec/types.ts'

/** A machine's settings at boot. They contain no secrets. */
export interface UserData {
  cluster: string
  group: string
  role: Role
  /** Masters only: the seat whose record and volumes are this machine's. */
  seat?: string
  kubernetesVersion: string
  /** SHA-256 of the agent's bundle, hexadecimal: the machine starts no other. */
  agentSha256: string
  /** Missing on legacy machines; see `src/core/legacy.ts`. */
  settings?: MachineSettings
}

/** What else a declaration says about a machine. A machine keeps its settings for as long as it lives. */
export interface MachineSettings {
  machineType?: string
  image?: string
  rootVolumeSizeGib?: number
  rawDisks?: { sizeGib: number }[]
  nodeLabels: Record<string, string>
  taints: string[]
  /** Masters only: more names for the apiserver's certificate. */
  apiNames?: string[]
  /** Masters only. */
  etcdQuotaBytes?: Record<EtcdName, number>
  /** Masters only. */
  podSecurity?: ClusterSpec['spec']['podSecurity']
  /** Masters only. */
  tokenIssuer?: TokenIssuer
  /** Names the record with its declared settings, if it has any. */
  fingerprint?: Fingerprint
}
