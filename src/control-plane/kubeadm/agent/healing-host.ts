import type { recordEvent } from '../../../agent/events/record.ts'
import type { ClusterMemory } from '../../../core/healing/cluster.ts'
import type { OwnState, OwnStep } from '../../../core/healing/own.ts'
import type { HostReport, Link } from '../../../core/healing/pool.ts'
import type { EtcdMember } from '../../../kube/etcd/client.ts'
import type { LogOwner } from '../../../kube/etcd/wal.ts'
import type { Probe } from './pool.ts'

/** What a host finds out about itself, without asking etcd. */
export interface OwnFacts
  extends Pick<OwnState, 'hasManifests' | 'hasSpareManifests' | 'hasEveryManifest'>,
    Omit<HostReport, 'reaches' | 'isListening' | 'links'> {
  /** The disk that had etcd's data is mounted, or none is known yet. */
  isMounted: boolean
}

/** Everything that the healer needs of its host. The simulation implements it too, and so runs the same loop. */
export interface HealingHost {
  nowMs(): number
  uptimeMs(): number
  isDrilled(): Promise<boolean>
  /** What an operator is doing on this host. */
  pause(): Promise<string | undefined>
  /** Asks the etcd of every master and spare. */
  probe(): Promise<Probe[]>
  /** Connects to both of etcd's ports at this address. */
  testLink(address: string): Promise<Link>
  /** Writes and syncs a file wherever a new master has to write. @throws Error */
  testDisk(): Promise<void>
  /** Opens or closes etcd's ports, so that the others can test their links to a spare. @throws Error if one is taken */
  listen(isOn: boolean): Promise<void>
  describe(etcd: { state: OwnState['etcd']; sizeBytes: number }): Promise<OwnFacts>
  /** Whose data is in etcd's folder. etcd cannot tell, because it answers nothing until it has had a quorum. */
  readLogOwner(): Promise<LogOwner | undefined>
  readMemory(): Promise<ClusterMemory | undefined>
  /** @param knowsDisk etcd's folder is on the right disk now, so that is remembered too */
  remember(memory: ClusterMemory, knowsDisk: boolean): Promise<void>
  takeStep(step: OwnStep, members: readonly EtcdMember[]): Promise<void>
  /** Ends etcd's connections to a member that is about to be removed. */
  disconnect(address: string): Promise<void>
  /** Takes a master's label from these hosts. */
  demote(hosts: readonly string[]): Promise<void>
  recordEvent: typeof recordEvent
  reportWaiting(part: string, reason: string | undefined): void
}
