import type { EtcdName, Role } from '../spec/types.ts'
import type { UserData } from './user-data.ts'

/** The resources of one cluster in a cloud. Plans compare them with the spec. */

/** One master behind the endpoint; `name` is its machine's id. */
export interface EndpointTarget {
  name: string
  up: boolean
}

export interface Inventory {
  network?: { cidr: string; gateway: string; device: string }
  /**
   * `certificateName`: the name in the apiservers' certificates, if it is not the address. `dnsName`: a name that is in
   * them too, and survives an address change.
   */
  endpoint?: { address: string; port: number; certificateName?: string; dnsName?: string }
  groups: ObservedGroup[]
  machines: Machine[]
  volumes: Volume[]
  /** Load balancers that Kubernetes created for Services, if the cloud has them. */
  services?: { id: string; service: string }[]
  claims?: StoredClaim[]
  /** By machine: its image ID and its group's, if they differ. The same image name can resolve to both. */
  otherImages?: Record<string, { had: string; gets: string }>
}

/** A PersistentVolumeClaim's data. */
export interface StoredClaim {
  id: string
  namespace: string
  name: string
  /** Set if it attaches only to machines in this zone. */
  zone?: string
}

export interface ObservedGroup {
  name: string
  role: Role
  zones: string[]
  size: number
  /** The settings for its next machine, if the cloud knows them. */
  userData?: UserData
  /** Whether the cloud terminates workers to even out zones. If it can, `zones` has only those that are enabled now. */
  rebalances?: boolean
  /** Why it has fewer machines than it should, if the cloud reports that. */
  trouble?: string
}

export interface Machine {
  /** Also the Kubernetes node's name. Never used twice. */
  id: string
  group: string
  role: Role
  zone: string
  address: string
  state: 'starting' | 'running' | 'stopped'
  /** RFC 3339. */
  bootedAt: string
  /** Why it is not running, if the cloud reports that. */
  trouble?: string
  /** The settings it was created with, if the cloud knows them. */
  userData?: UserData
}

export interface Volume {
  id: string
  seat: string
  etcd: EtcdName
  zone: string
  sizeGib: number
  /** A machine ID. */
  attachedTo?: string
}
