/** What the agent beside etcd's leader knows after one observation. Hosts are named by their nodes. */
export interface Leadership {
  self: string
  /** The hosts whose members vote. */
  voters: readonly string[]
  /** Those whose members answer the leader with a quorum. */
  serving: readonly string[]
  /** Those whose members answer any voter, according to its last report. */
  reached: readonly string[]
  /** Why nothing may be healed now, such as an operator's command. */
  pause: string | undefined
  /** Its host started less than `boot` ago, so the others may still be starting after a power cut. */
  isBooting: boolean
}

/** What will happen to a host, or why nothing will. */
export interface HealingNote {
  host: string
  text: string
  /** The time until the step that `text` ends with. */
  inMs?: number
}
