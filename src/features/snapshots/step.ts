import type { FieldChange } from './diff.ts'
import type { AnyObject, Item } from './objects.ts'

export interface RestoreFacts {
  /** The target namespace. */
  namespace: string
  /** From the snapshot: what is in scope, with the namespace itself and the CRDs that the cluster is missing. */
  past: readonly Item[]
  /** The objects that the user specified, by `nameOf`. */
  named: readonly string[]
  /** What is only in scope because the specified objects need it, by `nameOf`, with the reason. Never overwritten. */
  needed: ReadonlyMap<string, string>
  /** By `nameOf`. */
  live: ReadonlyMap<string, AnyObject>
  /** The live PVs that the PVCs refer to, and those whose claimRef is in the namespace. */
  volumes: ReadonlyMap<string, AnyObject>
  /** The PVs that were already released in the snapshot. */
  releasedBefore: readonly string[]
  /** The PVs that have the name of one in the snapshot, but may not have its data. */
  recreatedVolumes: readonly string[]
  /** The PVs that the user specified. */
  chosenVolumes: readonly string[]
  /** The VolumeSnapshotContents that still exist. */
  snapshotContents: readonly string[]
  /** The target is a different namespace, so the original may still be running. */
  isBeside: boolean
  isOtherCluster: boolean
  overwrites: boolean
  allowsEmpty: boolean
  nowMs: number
}

/** What a restore does to one object. */
export interface Step {
  /**
   * `finish`: an earlier run has created it, but has not added its status, owners or field managers.
   * `replace`: it cannot be updated, so it is deleted and created again.
   */
  action: 'create' | 'overwrite' | 'replace' | 'finish' | 'keep' | 'skip'
  /** From the snapshot. */
  item: Item
  /** What is written. */
  object: AnyObject
  /** The cluster's object when the plan was made. */
  live?: AnyObject
  /** PVCs only: the existing PV that it binds to. */
  volume?: string | undefined
  /** How the cluster's object differs. */
  fields: FieldChange[]
  warning?: string | undefined
  /** Why it cannot be restored now. */
  obstacle?: string
}

export const warned = (step: Step, warning: string): Step => ({
  ...step,
  warning: step.warning ? `${warning}; ${step.warning}` : warning,
})

/** Counts a workload's pods. A PVC counts as one, which is ready when it is bound. */
export interface Readiness {
  ready: number
  desired: number
  /** What the restore waits for: no more than were ready in the snapshot. */
  required: number
  /** Why not all are ready. */
  reason?: string
}

/** What has happened to a step so far. */
export interface Outcome {
  warnings: string[]
  error?: string | undefined
  /** The error may go away by itself. */
  canRetry?: boolean | undefined
  isWritten?: boolean
  /** Set if something else created the object first: how that one differs. */
  kept?: FieldChange[]
  missingOwners?: string[]
  readiness?: Readiness
}
