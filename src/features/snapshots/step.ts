import type { FieldChange } from './diff.ts'
import type { AnyObject, Item } from './objects.ts'

export interface RestoreFacts {
  /** Where the objects go. */
  namespace: string
  /** From the snapshot: what is in scope, with the namespace itself and the definitions that the cluster lacks. */
  past: readonly Item[]
  /** Those that the user has named, by `nameOf`. */
  named: readonly string[]
  /** By `nameOf`. */
  live: ReadonlyMap<string, AnyObject>
  /** The cluster's volumes that the claims name. */
  volumes: ReadonlyMap<string, AnyObject>
  /** The original may still run: this is another namespace. */
  isBeside: boolean
  isOtherCluster: boolean
  overwrites: boolean
  allowsEmpty: boolean
  nowMs: number
}

/** What a restore does to one object. */
export interface Step {
  /** `finish`: an earlier run has created it, but has not added its status or its owners. */
  action: 'create' | 'overwrite' | 'finish' | 'keep' | 'skip'
  /** From the snapshot. */
  item: Item
  /** What is written. */
  object: AnyObject
  /** A volume that has to forget its former claim first. */
  released?: AnyObject | undefined
  /** How the cluster's object differs. */
  fields: FieldChange[]
  warning?: string | undefined
  /** Why it cannot be restored now. */
  obstacle?: string
}
