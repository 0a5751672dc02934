import type { Identity } from '../../../agent/instance-provider.ts'
import type { MachineAssets } from '../../../assets/machine-assets.ts'
import type { ProcessIdentity } from '../../../base/exec/process.ts'
import type { Home } from '../../../base/system/home.ts'
import type { BalancerTarget } from '../../../kube/balancer/render.ts'
import type { LocalCluster, LocalMachine, LocalVolume } from '../types.ts'

type Network = NonNullable<LocalCluster['network']>

export type CpuPriority = 'low' | 'normal'

/**
 * What the daemon does to this host. Tests use a simulated host instead. Every action can be killed at any moment and
 * repeated.
 */
export interface LocalActions {
  ensureNetwork(
    home: Home,
    cluster: LocalCluster,
    options: { cidr?: string; taken?: readonly string[]; egress: 'none' | 'nat' },
  ): Promise<Network>
  deleteNetwork(home: Home, cluster: LocalCluster): Promise<void>
  networkExists(home: Home, cluster: LocalCluster): Promise<boolean>
  /** Updates the rules of an existing network, for a new endpoint or after other programs changed them. */
  ensureRules(home: Home, cluster: LocalCluster): Promise<void>

  /** Reuses the machine's disk from an earlier start, or creates one. */
  startMachine(
    home: Home,
    machine: LocalMachine,
    identity: Identity,
    assets: MachineAssets,
  ): Promise<ProcessIdentity>
  /** For a running machine whose start may have been interrupted before it was on its network. */
  joinNetwork(home: Home, machine: LocalMachine): Promise<void>
  /** Must be cheap: it is called four times a second. */
  isAlive(machine: LocalMachine): boolean | Promise<boolean>
  /** The same for any of our processes. */
  isRunning(process: ProcessIdentity): boolean | Promise<boolean>
  setCpuPriority(home: Home, machine: LocalMachine, priority: CpuPriority): Promise<void>
  /** Returns once all of the machine's processes are gone, however it died. */
  killMachine(home: Home, machine: LocalMachine): Promise<void>
  /** Removes its disk and network links. */
  removeMachine(home: Home, machine: LocalMachine): Promise<void>
  /** The running machines of this HOLDFAST_HOME, according to the kernel. */
  findMachines(home: Home): Promise<FoundMachine[]>

  createVolume(home: Home, volume: LocalVolume): Promise<void>
  attachVolume(home: Home, volume: LocalVolume, machine: LocalMachine): Promise<{ device: string }>
  /** Maps each volume ID to the machine it is attached to, according to the kernel. */
  attachments(home: Home, cluster: string, machines: LocalMachine[]): Promise<Map<string, string>>
  hasData(home: Home, volume: LocalVolume): Promise<boolean>
  /** Marks its data for deletion. `deleteVolume` or the next `sweepVolumes` completes it. */
  condemnVolume(home: Home, volume: LocalVolume): Promise<void>
  deleteVolume(home: Home, volume: LocalVolume): Promise<void>
  /**
   * Removes volumes that were half created or half deleted. Returns files that belong to no known volume and are
   * kept.
   */
  sweepVolumes(home: Home, cluster: string, known: ReadonlySet<string>): Promise<string[]>

  ensureBalancer(home: Home, cluster: LocalCluster, targets: BalancerTarget[]): Promise<void>
  setTargets(home: Home, cluster: LocalCluster, targets: BalancerTarget[]): Promise<void>
  /** undefined if it is not running. */
  balancerState(home: Home, cluster: LocalCluster): Promise<BalancerObservation | undefined>
  /** Closes connections through a master whose checks fail. */
  closeDeadSessions(home: Home, cluster: LocalCluster): Promise<void>
  stopBalancer(home: Home, cluster: LocalCluster): Promise<void>
}

interface BalancerObservation {
  process: ProcessIdentity
  /** Names of masters that new connections may go to. */
  targets: string[]
  servers: { name: string; state: string }[]
}

export interface FoundMachine {
  cluster: string
  id: string
  process: ProcessIdentity
}
