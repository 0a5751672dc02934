import type { Genesis, MemberRecord, Stamp } from './records.ts'

/** Everything that determines the next step of one etcd member. */
export interface MemberObservation {
  seat: string
  etcd: string
  /** The epoch of this machine's claim to the seat. */
  claimEpoch: number
  disk: Disk
  /** `unknown`: the store does not answer and nothing is remembered. */
  genesis: Genesis | 'none' | 'unknown'
  /** If false, genesis and record come from this machine's memory. */
  storeReachable: boolean
  record: MemberRecord
  /** Another seat's record, a backup or a remembered genesis shows that the cluster existed before. */
  signsOfFormation: readonly string[]
  /** Declared seats, which become the founders. */
  declaredSeats: readonly string[]
  /** How etcd runs on this machine: the short-lived founding process, the static pod, or not. */
  running: 'no' | 'founding' | 'pod'
  /** How often this agent has started the founding process in this attempt. */
  foundingStarts: number
  /** The members' own view; undefined if none of them answers. */
  cluster?: ClusterView
  /** The ID of the cluster that the genesis founded, once it is formed. */
  clusterId?: string
  /** IDs of voters that seats gave up as lost. */
  lostMemberIds: readonly string[]
  /** Ids in any seat's record. */
  recordedMemberIds: readonly string[]
  /** This machine has been running long enough for the others' connections to its predecessor to end. */
  deadConnectionsEnded: boolean
  /**
   * How long the own member has served nothing and made no progress. `silent`: it also gave no answer. `follows`: it
   * still received the others' writes.
   */
  stalled?: { ms: number; restarts: number; silent: boolean; follows: boolean }
  /** If this seat wants to join: another seat's learner that is in the way. */
  learnerAhead?: LearnerAhead
  /** An operator removes this master. */
  leaving?: boolean
  /** This member's id as a founder, computed from its peer URL and the token. */
  founderId?: string
}

export interface LearnerAhead {
  /** How long this agent has seen it as a learner. */
  ms: number
  /** How long it has not answered. */
  silentMs: number
  /** Its seat has no living machine. */
  machineGone: boolean
  /** How many earlier learners were removed before they voted. */
  removed: number
}

export type Disk =
  | { kind: 'not-proven'; reason: string }
  | { kind: 'empty'; volumeId: string }
  | {
      kind: 'stamped'
      volumeId: string
      stamp: Stamp
      data: 'none' | 'present' | 'corrupt'
      detail?: string
      /** Why there is not enough space for another copy, if this one is set aside. */
      noRoom?: string
    }

export interface ClusterView {
  /** The cluster that answered. A view of another cluster than the disk's says nothing about the disk's member. */
  clusterId?: string
  /** A linearizable read succeeded. */
  quorum: boolean
  /** Clients have written to it, so it has acknowledged writes, whatever the store says. */
  written?: boolean
  members: readonly ViewedMember[]
}

export interface ViewedMember {
  id: string
  /** The seat, as given to etcd at its start; empty until the member has started once. */
  name: string
  isLearner: boolean
  /** It answered just now, even if it has no leader. */
  answers: boolean
  /** A voter answered a linearizable read by itself. A learner, which refuses those, knows a leader. */
  healthy: boolean
  /** Learners: close enough to the leader's log to be promoted. */
  caughtUp?: boolean
}

export type MemberStep =
  /** `wait`: observe again soon. `refuse`: never use this disk. `stop`: an operator has to decide. */
  | { do: 'wait' | 'refuse' | 'stop' | 'idle'; reason: string }
  | { do: 'set-aside'; reason: string }
  | { do: 'create-genesis'; founders: readonly string[]; reason: string }
  | { do: 'record-founding'; reason: string }
  /** Runs the founding process (`--initial-cluster-state=new`); never a static pod. */
  | { do: 'found'; reason: string }
  | { do: 'new-attempt'; reason: string }
  | { do: 'record-formed'; reason: string }
  /** Writes the static pod's manifest, after stopping the founding process. */
  | { do: 'start'; reason: string; changesRefused?: true }
  /** Stops the static pod. The next pass starts it again. */
  | { do: 'restart'; reason: string }
  | { do: 'mark-lost'; reason: string }
  /** Under the membership lock. */
  | { do: 'remove-members'; ids: readonly string[]; reason: string }
  /** Under the membership lock. */
  | { do: 'add-learner'; reason: string }
  /** Under the membership lock. */
  | { do: 'promote'; id: string; reason: string }
  | { do: 'record-voter'; id: string; reason: string }
