import type { Report } from '../../../base/events.ts'
import type { ProcessIdentity } from '../../../base/exec/process.ts'
import type { Home } from '../../../base/system/home.ts'
import type { BalancerTarget } from '../../../kube/balancer/render.ts'
import type { StateStore } from '../../../state/store/store.ts'
import type { ApiSocket } from '../api/server.ts'
import { localPaths, removeRecord, writeRecord } from '../records/records.ts'
import type { LocalCluster, LocalMachine, LocalVolume } from '../types.ts'
import type { CpuPriority, LocalActions } from './actions.ts'

/** What the daemon needs. Clock and randomness are passed in, so that tests can control them. */
export interface DaemonOptions {
  home: Home
  actions: LocalActions
  openStore(url: string): Promise<StateStore>
  report: Report
  /** Milliseconds since 1970, for records. */
  now?: () => number
  /** A monotonic clock in milliseconds, for delays. */
  monotonicNow?: () => number
  /** Five letters or digits. */
  randomSuffix?: () => string
  /** Default 250. */
  pollMs?: number
}

export interface Runtime extends Required<Omit<DaemonOptions, 'pollMs'>> {
  clusters: Map<string, HeldCluster>
  /** Clusters with an unreadable record, and the reason. Nothing is done to them until it can be read. */
  leftAlone: Map<string, unknown>
  /** Reconciles now instead of at the next tick. */
  wake(): void
}

/** `removing`: all its processes have exited, and its disk is being removed. */
export type Busy = 'starting' | 'stopping' | 'removing'

/** One cluster in the daemon's memory, with the contents of its records. */
export interface HeldCluster {
  name: string
  cluster: LocalCluster
  machines: Map<string, LocalMachine>
  volumes: Map<string, LocalVolume>
  busy: Map<string, Busy>
  sockets: Map<string, ApiSocket>
  /** The earliest next attempt (`monotonicNow`) for each machine or task, such as after a failure. */
  notBefore: Map<string, number>
  /** Addresses that are reserved but not recorded yet. */
  promised: string[]
  networkThere: boolean
  /** The network is being restored after a host reboot. */
  recovery?: Promise<void>
  /** Why the network could not be restored after a host reboot. */
  networkTrouble?: string
  /** The load balancer's last targets; undefined without an endpoint. */
  targets?: BalancerTarget[]
  balancerProcess?: ProcessIdentity
  /** The priority last set for each machine, and the boot it applies to. */
  cpuPriorities: Map<string, { bootedAt: string; priority: CpuPriority }>
  /** Why each group waits. */
  waits: Map<string, string>
  /** Serializes attaching, creating and deleting volumes. */
  volumeWork: Serial
  /** Serializes load balancer changes. */
  balancerWork: Serial
  writes: Serial
}

/** Runs actions one at a time. A failing action does not stop the next. */
export type Serial = <T>(action: () => Promise<T>) => Promise<T>

export function serial(): Serial {
  let last: Promise<unknown> = Promise.resolve()
  return <T>(action: () => Promise<T>): Promise<T> => {
    const next = last.then(action)
    last = next.catch(() => {})
    return next
  }
}

export function holdCluster(
  cluster: LocalCluster,
  machines: readonly LocalMachine[] = [],
  volumes: readonly LocalVolume[] = [],
): HeldCluster {
  return {
    name: cluster.name,
    cluster,
    machines: new Map(machines.map((machine) => [machine.id, machine])),
    volumes: new Map(volumes.map((volume) => [volume.id, volume])),
    busy: new Map(),
    sockets: new Map(),
    notBefore: new Map(),
    promised: [],
    networkThere: true,
    cpuPriorities: new Map(),
    waits: new Map(),
    volumeWork: serial(),
    balancerWork: serial(),
    writes: serial(),
  }
}

/** Updates the cluster's record on disk and then in memory, so the daemon never acts on state it could lose. */
export function updateCluster(
  home: Home,
  held: HeldCluster,
  change: (cluster: LocalCluster) => LocalCluster,
): Promise<void> {
  return held.writes(async () => {
    const next = change(held.cluster)
    await writeRecord(localPaths(home).clusterRecord(held.name), next)
    held.cluster = next
  })
}

/** Like `updateCluster`. Does nothing if the machine is gone. */
export function updateMachine(
  home: Home,
  held: HeldCluster,
  id: string,
  change: (machine: LocalMachine) => LocalMachine,
): Promise<void> {
  return held.writes(async () => {
    const machine = held.machines.get(id)
    if (!machine) return
    const next = change(machine)
    await writeRecord(localPaths(home).machineRecord(held.name, id), next)
    held.machines.set(id, next)
  })
}

export function addVolumeRecord(home: Home, held: HeldCluster, volume: LocalVolume): Promise<void> {
  return held.writes(async () => {
    await writeRecord(localPaths(home).volumeRecord(held.name, volume.id), volume)
    held.volumes.set(volume.id, volume)
  })
}

export function removeVolumeRecord(home: Home, held: HeldCluster, id: string): Promise<void> {
  return held.writes(async () => {
    await removeRecord(localPaths(home).volumeRecord(held.name, id))
    held.volumes.delete(id)
  })
}

export const note = ({ report }: Runtime, held: HeldCluster, what: string): void =>
  report({ type: 'note', message: `${held.name}: ${what}` })

export const warn = ({ report }: Runtime, held: HeldCluster, what: string): void =>
  report({ type: 'warning', message: `${held.name}: ${what}` })
