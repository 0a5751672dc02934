/**
 * Types shared by the two parts of the local cloud: `network`, `machine`, `volume` and the load balancer act on this
 * host; the daemon (`daemon.ts`) decides when.
 */
import type { MachineAssets } from '../../assets/machine-assets.ts'
import type { ProcessIdentity } from '../../base/exec/process.ts'
import type { Machine, Volume } from '../../core/inventory.ts'
import type { UserData } from '../../core/user-data.ts'
import type { EtcdName } from '../../spec/types.ts'

/** The record of one local cluster, `HOME/local/clusters/NAME/cluster.json`. */
export interface LocalCluster {
  name: string
  /** A small number, unique among this home's clusters. It is part of interface names. */
  index: number
  network?: { cidr: string; gateway: string; device: string; egress: 'none' | 'nat' }
  endpoint?: { address: string; port: number }
  groups: Record<string, LocalGroup>
  /** Location of the state store. The machines reach it through the daemon. */
  storeUrl?: string
  /** Sizes of volumes that masters may request after losing one; from the last create-volume steps. */
  volumeSizesGib?: Partial<Record<EtcdName, number>>
  /** The last address that was given out. A replacement should not get its predecessor's address at once. */
  lastAddress?: string
}

export interface LocalGroup {
  name: string
  role: 'master' | 'node'
  zones: string[]
  size: number
  userData: UserData
  /** What its machines are made from. */
  assets?: MachineAssets
  /** The last machines of this group that died unexpectedly, oldest first; see `reconcile.ts`. */
  deaths?: Death[]
}

export interface Death {
  machine: string
  /** RFC 3339. */
  at: string
  /** How long it lived, at least; 0 if it never started. */
  livedMs: number
  /** The reason, if known. */
  reason?: string
}

/** `HOME/local/clusters/NAME/machines/ID/machine.json`. */
export interface LocalMachine extends Machine {
  cluster: string
  /** Name of the veth's end on the host: `PREFIX-…`, at most 15 characters. */
  device: string
  /** The nspawn process. */
  process?: ProcessIdentity
  /** What it was made from. Later changes of the group only affect later machines, even if this one reboots. */
  made?: { userData: UserData; assets: MachineAssets }
  /** Why it will start again on its own disk with its own ID. Written before it is stopped. */
  restart?: string
  /** The last requested reboot; see `PowerOptions.request`. */
  reboot?: string
  /** Why it will be removed. */
  doomed?: string
  /** The load balancer sends it nothing any more, because it is about to be removed. */
  drained?: true
  /**
   * Volumes cannot be attached until they are released. For drills where a volume does not come back after a reboot.
   */
  withholdVolumes?: boolean
}

/** `HOME/local/clusters/NAME/volumes/ID.json`; the data is in `ID.img` beside it. */
export interface LocalVolume extends Volume {
  cluster: string
}
