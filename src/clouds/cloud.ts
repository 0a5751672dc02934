import type { Problem } from '../base/errors.ts'
import type { Report } from '../base/events.ts'
import type { Host } from '../base/exec/host.ts'
import type { EndpointTarget, Inventory } from '../core/inventory.ts'
import type { ComponentName } from '../core/quorum/components.ts'
import type { CloudStep, PlanStep } from '../core/steps.ts'
import type { Declaration } from '../spec/types.ts'
import type { BackupStore } from '../state/backups/store.ts'
import type { MachineEvents } from '../state/store/events.ts'
import type { StateStore } from '../state/store/store.ts'
import type { FaultSupport, MachineLimits } from './machine-limits.ts'
import type { CloudName } from './registry.ts'

/**
 * The operator's side of a cloud. Everything is found by the cluster's name, so an interrupted command can be
 * repeated.
 */
export interface Cloud extends Provisioner, MachineAccess, ClusterNetwork, ClusterFiles {
  readonly kind: CloudName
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
