import type { Problem } from '../base/errors.ts'
import type { Report } from '../base/events.ts'
import type { Host } from '../base/exec/host.ts'
import type { ComponentName } from '../core/quorum/components.ts'
import type { UserData } from '../core/user-data.ts'
import type { Declaration, EtcdName, Role } from '../spec/types.ts'
import type { BackupStore } from '../state/backups/store.ts'
import type { MachineEvents } from '../state/store/events.ts'
import type { StateStore } from '../state/store/store.ts'
import type { HostsAction } from './hosts-actions.ts'
import type { FaultSupport, MachineLimits } from './machine-limits.ts'

export type { MachineSettings, UserData } from '../core/user-data.ts'

/**
 * The operator's side of a cloud. Everything is found by the cluster's name, so an interrupted command can be
 * repeated.
 */
export interface Cloud extends Provisioner, MachineAccess, ClusterNetwork, ClusterFiles {
  readonly kind: 'local' | 'aws' | 'hosts'
}

/** Plans and changes what a cloud holds. */
export interface Provisioner {
  /** Problems that would keep this cluster from working here. Changes nothing. */
  check(declaration: Declaration): Promise<Problem[]>
  /** What currently exists of this cluster. */
  observe(cluster: string): Promise<Inventory>
  /**
   * The cloud's version of the general plan. It may change several things at once.
   * @param renewed groups whose machines are all replaced on request, so that they can get a newer image
   */
  plan(
    cluster: string,
    steps: readonly PlanStep[],
    declaration: Declaration,
    renewed?: readonly string[],
  ): Promise<readonly PlanStep[]>
  /** The same for the steps that delete a cluster. */
  planDeletion(cluster: string, steps: readonly CloudStep[]): Promise<readonly CloudStep[]>
  /** The agent that a new machine gets. */
  agentSha256(): Promise<string>
  /** Carries out one step. Does nothing if the step is already done. */
  carryOut(cluster: string, step: CloudStep, report: Report, drain?: DrainSettings): Promise<void>
  /**
   * Runs an action while no operator with another state store can change the cluster.
   * @throws HoldfastError `operation-busy`
   */
  withOperatorLock<T>(cluster: string, action: () => Promise<T>): Promise<T>
}

/** Reaches single machines. It works while the cluster does not. */
export interface MachineAccess {
  readonly limits: MachineLimits
  /** What decides which drills the cloud can do. */
  readonly faults: FaultSupport
  /** The components that a master runs. */
  readonly masterComponents: readonly ComponentName[]
  /** Runs commands on a machine as root. */
  host(machineId: string): Promise<Host>
  /** The same, once the machine has the agent's files in /opt/holdfast. */
  agentHost(machineId: string): Promise<Host>
  /** Lets a machine stop and start components as its marks say. It continues if this process ends. */
  followMarks(machineId: string): Promise<void>
  /** The program that runs a command there as root, in the user's terminal. */
  terminal(machineId: string, command: readonly string[]): Promise<[string, ...string[]]>
  /** What a machine wrote to its console; undefined if the cloud has no such record. */
  console(machineId: string): Promise<string | undefined>
  /**
   * Faults and power, for operators and drills. `kill` is like pulling the plug; the group replaces the machine, or it
   * starts again by itself.
   */
  power(machineId: string, action: 'kill' | 'reboot'): Promise<void>
}

/** The way from this computer to a cluster. */
export interface ClusterNetwork {
  /** Restores network rules that other programs may have removed. Does nothing if the network does not exist yet. */
  refreshNetwork(cluster: string): Promise<void>
  /**
   * URL of an HTTPS proxy on this computer that leads to the machines and the endpoint while this process runs; undefined
   * if there is none.
   * @param through the ID of the master that it should lead through
   */
  proxy(cluster: string, through?: string): Promise<string | undefined>
  /** Each master's health according to the load balancer; undefined if the cloud cannot tell. */
  endpointTargets(cluster: string): Promise<EndpointTarget[] | undefined>
}

/** Files that outlast a cluster's machines. */
export interface ClusterFiles {
  /** Where the cluster's backups are kept. */
  backups(cluster: string): Promise<BackupStore>
  /** What the agents did, also on machines that are gone. */
  events(store: StateStore, cluster: string): Promise<MachineEvents[]>
  /** Images in this folder are loaded into machines that are created later; undefined if machines cannot read one. */
  imagesFolder(cluster: string): string | undefined
  /** Keeps a file where machines can download it. Missing if the cloud has no such place. */
  upload?(cluster: string, file: { path: string; sha256: string }): Promise<void>
}

/** How a command drains nodes. */
export interface DrainSettings {
  /** Ends machines without draining them, and without waiting for Kubernetes. */
  cloudOnly?: boolean | undefined
  /** For each node. */
  timeoutMs?: number | undefined
  stop?: AbortSignal | undefined
}

/** One master behind the endpoint; `name` is its machine's id. */
export interface EndpointTarget {
  name: string
  up: boolean
}

export interface Inventory {
  network?: { cidr: string; gateway: string; device: string }
  /**
   * `certificateName`: the name in the apiservers' certificates, if it is not the address. `dnsName`: a name that is in
   * them too, and stays when the address changes.
   */
  endpoint?: { address: string; port: number; certificateName?: string; dnsName?: string }
  groups: ObservedGroup[]
  machines: Machine[]
  volumes: Volume[]
  /** Load balancers that Kubernetes created for Services, where the cloud has such. */
  services?: { id: string; service: string }[]
  /** Data of persistent volumes that pods claimed, where there is any. */
  claims?: StoredClaim[]
  /** By machine: the ID of its image and of its group's, if they differ. One name can stand for both. */
  otherImages?: Record<string, { had: string; gets: string }>
}

/** A PersistentVolumeClaim's data. */
export interface StoredClaim {
  id: string
  namespace: string
  name: string
}

export interface ObservedGroup {
  name: string
  role: Role
  zones: string[]
  size: number
  /** The settings for its next machine, if the cloud knows them. */
  userData?: UserData
  /** Why it has fewer machines than it should, where the cloud knows. */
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
  /** Why it does not run, where the cloud knows. */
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
  /** The machine that has it now. */
  attachedTo?: string
}

interface CreateNetwork {
  action: 'create-network'
  cidr?: string
  /** Ranges that the machines' network must not overlap: those of pods and Services. */
  taken?: readonly string[]
  egress: 'none' | 'nat'
}

/** Every step's description: what it changes, and why. */
export interface StepWords {
  where: string
  reason: string
  /** It may run at the same time as the step before it. */
  beside?: true
}

/** One change to what the cloud holds. */
export type CloudStep = StepWords &
  (
    | CreateNetwork
    | { action: 'create-endpoint'; port: number }
    | { action: 'create-volume'; volume: { seat: string; etcd: EtcdName; zone: string; sizeGib: number } }
    /** Creates the group or changes its size; the cloud keeps that many machines alive. `removes`: workers that go. */
    | { action: 'set-group'; group: ObservedGroup; userData: UserData; removes?: readonly string[] }
    /** Stops sending requests to a master that is about to be removed. */
    | { action: 'drain-endpoint'; machine: string }
    /** Its group creates another one, or with `shrink` has one machine less from then on. */
    | { action: 'terminate-machine'; machine: string; shrink?: true }
    | { action: 'delete-group'; group: string }
    | { action: 'delete-volume'; volume: string }
    | { action: 'delete-claim'; claim: string }
    /** Changes everything that is declared at once. `changes` says what, for people. */
    | {
        action: 'apply-stack'
        changes: readonly string[]
        groups: readonly ObservedGroup[]
        /** The ID of each group's image. */
        images?: Record<string, string>
        /** Changes only how operators reach machines. */
        isAccessOnly?: true
      }
    | { action: 'delete-stack' }
    | { action: 'upload-programs' }
    | { action: 'publish-keys' }
    | { action: 'delete-load-balancer'; balancer: string }
    | { action: 'delete-endpoint' }
    | { action: 'delete-network' }
    | ChangeHosts
  )

/** One step towards the declared masters of a cluster on existing hosts; see `src/core/plan/convert.ts`. */
export interface ChangeHosts {
  action: HostsAction
  nodes: readonly string[]
  /** Members of etcd that vote after this step. */
  votersAfter: number
  /** Members that vote while this step runs, if some restart. */
  votersMeanwhile?: number
}

/** One step of a plan. Steps run one after the other, except those marked `beside`. */
export type PlanStep = CloudStep | NodeStep | EtcdStep | UncordonStep | RecordStep | ChartStep
/** Changes a record in the state store that machines follow. */
type RecordStep = StepWords & { action: 'set-backup-destination' | 'store-settings' }

/** Moves pods and leadership away, and terminates the machine. */
export type NodeStep = StepWords & {
  action: 'replace-machine'
  machine: string
  group: string
  role: Role
  /** Its successor runs already. */
  shrink?: true
}

/** Removes the members of one seat from both etcd clusters. */
export type EtcdStep = StepWords & {
  action: 'remove-member'
  seat: string
  group: string
  machine?: string
  /** The step waits until etcd has this many voters and all of them answer. */
  voters: number
}

/** Lifts a cordon that Holdfast made. */
export type UncordonStep = StepWords & { action: 'uncordon-node'; node: string }

/** Runs Helm for one release. */
export type ChartStep = StepWords & {
  action: 'install-chart' | 'upgrade-chart' | 'remove-chart'
  namespace: string
  release: string
}

export const isChartStep = (step: PlanStep): step is ChartStep => 'release' in step

export const isCloudStep = (step: PlanStep): step is CloudStep =>
  !isChartStep(step) &&
  !['replace-machine', 'remove-member', 'uncordon-node', 'set-backup-destination', 'store-settings'].includes(
    step.action,
  )
