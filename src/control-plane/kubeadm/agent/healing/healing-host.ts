import type { Gate } from '../../../../agent/actions/gate.ts'
import type { recordEvent } from '../../../../agent/events/record.ts'
import type { ClusterMemory } from '../../../../core/healing/cluster.ts'
import type { OwnState, OwnStep } from '../../../../core/healing/own.ts'
import type { HostReport, Link } from '../../../../core/healing/pool.ts'
import type { EtcdMember } from '../../../../kube/etcd/client.ts'
import type { LogOwner } from '../../../../kube/etcd/wal.ts'
import type { CatchUp } from '../settings/catch-up.ts'
import type { Probe } from './pool.ts'

/** What a host can determine about itself without querying etcd. */
export interface OwnFacts
  extends Pick<OwnState, 'hasManifests' | 'hasSpareManifests' | 'hasEveryManifest'>,
    Omit<HostReport, 'reaches' | 'isListening' | 'links'> {
  /** The etcd data disk is mounted, or none is recorded yet. */
  isMounted: boolean
}

/** The healer's interface to its host. The simulation implements it too, and so runs the same loop. */
export interface HealingHost {
  nowMs(): number
  uptimeMs(): number
  isDrilled(): Promise<boolean>
  /** What an operator is doing on this host. */
  pause(): Promise<string | undefined>
  /** Fetches the changes to the spec that this host has missed. */
  catchUp: CatchUp
  /** Queries etcd on every master and spare. */
  probe(): Promise<Probe[]>
  /** Connects to both etcd ports at this address. */
  testLink(address: string): Promise<Link>
  /** Writes and syncs a file wherever a new master has to write. @throws Error */
  testDisk(): Promise<void>
  /** Opens or closes the etcd ports, so that peers can test connectivity to a spare. @throws Error if one is in use */
  listen(isOn: boolean): Promise<void>
  describe(etcd: { state: OwnState['etcd']; sizeBytes: number }): Promise<OwnFacts>
  /** Which member the data directory belongs to. etcd cannot report this: it does not serve until it has had quorum. */
  readLogOwner(): Promise<LogOwner | undefined>
  readMemory(): Promise<ClusterMemory | undefined>
  /** @param knowsDisk the data directory is on the right disk now, so record the disk too */
  remember(memory: ClusterMemory, knowsDisk: boolean): Promise<void>
  takeStep(step: OwnStep, members: readonly EtcdMember[]): Promise<void>
  /** Closes etcd's connections to a member that is about to be removed. */
  disconnect(address: string): Promise<void>
  /** Removes the control-plane label from these hosts. */
  demote(hosts: readonly string[]): Promise<void>
  permits: Gate['permits']
  recordEvent: typeof recordEvent
  reportWaiting(part: string, reason: string | undefined): void
}
