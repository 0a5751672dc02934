import type { MachineAssets } from '../assets/machine-assets.ts'
import { HoldfastError, type Problem } from '../base/errors.ts'
import type { Report } from '../base/events.ts'
import type { Host } from '../base/exec/host.ts'
import type { Home } from '../base/system/home.ts'
import type { EndpointTarget, Inventory } from '../core/inventory.ts'
import type { Consent } from '../core/plan/consent.ts'
import type { ZonalClaim } from '../core/plan/zones.ts'
import type { CloudStep, DrainSettings, PlanStep } from '../core/steps.ts'
import type { Declaration } from '../spec/types.ts'
import type { HostRoute } from '../spec/validate-ranges.ts'
import type { BackupStore } from '../state/backups/store.ts'
import type { StateStore } from '../state/store/store.ts'
import type { SshOptions } from './ssh.ts'

/** What a cloud or a control plane gets from the running command. */
export interface OperatorContext extends Consent {
  readonly home: Home
  readonly store: StateStore
  readonly report: Report
  /** Set when the user wants to stop after the current step. */
  readonly stop: AbortSignal
  /** Trust unknown SSH host keys on first use. */
  readonly acceptNewHostKeys: boolean
  readonly probes?: Probes
}

/** Facts about this workstation that tests can override. A cloud may add more. */
export interface Probes {
  agent?: () => Promise<{ path: string; sha256: string }>
  hostRoutes?: () => Promise<HostRoute[]>
}

/** The `cloud.ts` of each cloud exports this as `openCloud`. */
export type OpenCloud = (context: OperatorContext) => Cloud | Promise<Cloud>

/**
 * The operator's side of a cloud: machines, plus optional capabilities. Everything is looked up by cluster name, so an
 * interrupted command can be rerun.
 */
export interface Cloud extends Machines, Partial<Power & ClusterNetwork & ClusterFiles & OnThisHost> {
  /** The cluster's SSH options, if its machines are reached over SSH. */
  ssh?(cluster: string): SshOptions
}

/** Finds and connects to machines, even while the cluster is down. */
export interface Machines {
  readonly limits: MachineLimits
  /** Determines which drills the cloud supports. */
  readonly faults: FaultSupport
  /** The cluster's current resources. With `needsWorkers: false`, a cloud may omit the workers' machines. */
  observe(cluster: string, options?: { needsWorkers: boolean }): Promise<Inventory>
  /** Runs commands on a machine as root. */
  host(machineId: string): Promise<Host>
  /** The command line that runs `command` on the machine as root, in the user's terminal. */
  terminal(machineId: string, command: readonly string[]): Promise<[string, ...string[]]>
  /** Undefined if the cloud has no machine types. @param type undefined for the default one */
  machineType?(declaration: Declaration, type: string | undefined): Promise<MachineType>
  /** A machine's console output; undefined if the cloud does not record it. */
  console?(machineId: string): Promise<string | undefined>
}

export interface MachineType {
  name: string
  /** As in the label `kubernetes.io/arch`. */
  architecture: string
  cpus: number
  memoryBytes: number
  hasGpus: boolean
}

export interface FaultSupport {
  /** Others may depend on the cluster, so a drill asks for confirmation. */
  needsConsent: boolean
  /** Killing a machine destroys its own disks. etcd data is on volumes that outlive it and can be deleted. */
  hasVolumes: boolean
  /** The directory through which a machine reaches the state store. */
  storeFolder: string | undefined
}

interface MachineLimits {
  /** How many machines can get a large file at the same time. */
  transfersAtOnce: number
  /** How long a killed machine or its replacement may take to come online. */
  returnsWithinMs: number
  /** Machine operations take minutes, and the cloud should not be polled often. */
  isSlow: boolean
}

/** Manages groups that replace failed machines, and volumes that outlive them. Seats require this. */
export interface InstanceGroups extends Provisioner {
  /** The cloud's version of the steps that delete a cluster. */
  planDeletion(cluster: string, steps: readonly CloudStep[]): Promise<readonly CloudStep[]>
  /** Where the masters keep the cluster's backups. */
  backups(cluster: string): Promise<BackupStore>
}

export const hasGroups = (cloud: Cloud): cloud is Cloud & InstanceGroups => 'planDeletion' in cloud

export interface PlacedWorkers {
  steps: readonly PlanStep[]
  problems: Problem[]
  /** Warnings about volumes that the steps leave without a worker. */
  losses: Problem[]
}

/** Plans and applies changes to a cluster's machines. */
export interface Provisioner {
  /** Problems that would keep this cluster from working here. Changes nothing. */
  check(declaration: Declaration): Promise<Problem[]>
  /**
   * Translates the cloud-independent plan. It may merge several steps into one.
   * @param renewed groups whose machines are all replaced on request, so that they can get a newer image
   */
  plan(
    cluster: string,
    steps: readonly PlanStep[],
    declaration: Declaration,
    renewed?: readonly string[],
  ): Promise<readonly PlanStep[]>
  /** Chooses the zones of the workers that the steps from `plan` start. Undefined if volumes attach in any zone. */
  placeWorkers?(
    steps: readonly PlanStep[],
    facts: { declaration: Declaration; inventory: Inventory; claims: readonly ZonalClaim[] },
  ): Promise<PlacedWorkers>
  /** The agent that a new machine gets. */
  agentSha256(): Promise<string>
  /** Runs one step. Does nothing if the step is already done. */
  apply(cluster: string, step: CloudStep, report: Report, drain?: DrainSettings): Promise<void>
}

export interface Power {
  /** `kill` is like pulling the plug; the group replaces the machine, or it restarts automatically. */
  power(machineId: string, action: 'kill' | 'reboot'): Promise<void>
}

/** @throws HoldfastError `cloud-not-there` if the cloud cannot power machines off */
export async function powerOff(cloud: Cloud, machineId: string): Promise<void> {
  if (cloud.power) return cloud.power(machineId, 'kill')
  throw new HoldfastError('cloud-not-there', `This cloud cannot power off ${machineId}`)
}

/** How this workstation reaches a cluster. */
export interface ClusterNetwork {
  /** Restores network rules that other programs may have removed. Does nothing if the network does not exist yet. */
  refreshNetwork(cluster: string): Promise<void>
  /**
   * URL of a local HTTPS proxy to the machines and the endpoint, if there is one. It lasts as long as this process.
   * @param through the ID of the master to tunnel through
   */
  proxy(cluster: string, through?: string): Promise<string | undefined>
  /** Each master's health according to the load balancer; undefined if the cloud cannot tell. */
  endpointTargets(cluster: string): Promise<EndpointTarget[] | undefined>
}

/** Files that outlast a cluster's machines. */
export interface ClusterFiles {
  /** Images in this directory are loaded into new machines. */
  imagesFolder(cluster: string): string
  /** The directory on this host that has a subdirectory for each PVC. */
  claimsFolder(cluster: string): string
  /** Stores a file where machines can download it. */
  upload(cluster: string, file: { path: string; sha256: string }): Promise<void>
  /** Publishes the keys that the cloud uses to verify service account tokens. */
  publishKeys(cluster: string): Promise<void>
}

/** A cloud whose machines run on this host. */
export interface OnThisHost {
  /** The clusters that have resources on this host. It works without the state store. */
  clusters(): Promise<string[]>
  /**
   * The machines' assets. Missing host packages are installed first, and missing assets are downloaded or built, once.
   * See `AssetOptions.canPull`.
   */
  assets(kubernetesVersion: string, machines?: { canPull: boolean }): Promise<MachineAssets>
}
