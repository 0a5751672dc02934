import type { Backup } from '../backups/backup.ts'
import type { Report } from '../common/events.ts'
import type { EtcdIdentity } from '../etcd/client.ts'
import type { Copy, Left } from '../quorum/recovery.ts'
import type { EtcdName } from '../spec/types.ts'

/** Looks after etcd on machines that run no agent of ours. They have one cluster, `main`. */
export interface OwnEtcd {
  /** Every member, also silent ones. */
  status(): Promise<MemberStatus[]>
  /** An administrator's identity. It has a private key, so keep it in memory only. */
  identity(): Promise<EtcdIdentity>
  /** Takes a verified backup and copies it to `file` on this computer. `keys` is an archive of what else a master needs. */
  backUp(file: string): Promise<{ backup: Backup; keys: Buffer }>
  /** Backups that masters keep on their own disks. Those of masters that do not answer are missing. */
  backups(): Promise<Backup[]>
  /** Copies one of them to `file` on this computer. */
  fetchBackup(backup: Backup, file: string): Promise<void>
  /** What is left of the data. `gone` are masters that will never come back. */
  left(gone: readonly string[]): Promise<OwnLeft>
  /**
   * Replaces the data of all masters that answer with one copy, as the next generation. It can be killed at any moment
   * and run again.
   */
  rebuild(from: OwnSource, generation: number, report: Report): Promise<void>
  /** Starts what an interrupted `rebuild` left stopped. */
  finish(report: Report): Promise<void>
  /** Returns unused space to the disk, one member after the other. */
  defragment(progress: (detail: string) => void): Promise<Defragmented[]>
  /** Makes this master's member the leader. */
  lead(master: string): Promise<void>
  /** Removes the automatic backups' timer, but no backup. */
  release(): Promise<void>
}

/** A member's data in a folder of a host. */
export type FolderCopy = Copy & { folder: string }

/** That, or a snapshot on this computer. */
export type OwnSource = FolderCopy | (Copy & { file: string })

export interface OwnLeft extends Left<FolderCopy> {
  /** Never changes while the cluster exists. */
  uuid: string
  /** Masters that cannot be reached and are not gone. */
  silent: readonly string[]
  /** The same, but only if they could still form a quorum of the old cluster. */
  rivals: readonly string[]
}

export interface MemberStatus {
  etcd: EtcdName
  /** Empty until the member has started once. */
  seat: string
  id: string
  /** `silent`: no answer. `stuck`: it answers, but serves nothing. */
  state: 'leader' | 'follower' | 'learner' | 'silent' | 'stuck'
  machine?: string
  sizeBytes?: number
  quotaBytes: number
  revision?: number
  /** Alarms of the member, such as `NOSPACE` or `CORRUPT`. */
  errors: string[]
}

export interface Defragmented {
  etcd: EtcdName
  machine: string
  beforeBytes: number
  afterBytes: number
}
