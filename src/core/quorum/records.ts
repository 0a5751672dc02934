/** Records about etcd clusters and their members, in the store and on disks. */

/** `CLUSTER/etcd/NAME/genesis.json`: how etcd was bootstrapped. uuid, generation and attempt form its token. */
export interface Genesis {
  uuid: string
  /** Incremented when the cluster is rebuilt from a backup or a surviving member. */
  generation: number
  /** Incremented when bootstrapping starts over. No write was acknowledged in an earlier attempt. */
  attempt: number
  phase: 'forming' | 'formed'
  /** The seats that bootstrap the cluster together. */
  founders: string[]
}

export const nextAttempt = (genesis: Genesis): Genesis => ({ ...genesis, attempt: genesis.attempt + 1 })

export const formed = (genesis: Genesis): Genesis => ({ ...genesis, phase: 'formed' })

/** One member in its seat's record. */
export interface MemberRecord {
  state: 'unused' | 'founding' | 'learner' | 'voter' | 'lost'
  /** Lower-case hexadecimal, 16 digits, as etcd prints it. */
  memberId?: string
  volumeId?: string
  /** The claim's epoch when this member's disk was last stamped. */
  epoch: number
}

/** `CLUSTER/seats/a.json`: one record per seat, so that a claim is a single compare-and-swap. */
export interface SeatRecord {
  seat: string
  group: string
  zone: string
  /** Incremented by each claim. */
  epoch: number
  /** Identifies our own claim if the response to the write was lost. */
  nonce: string
  machine: string
  address: string
  members: { main: MemberRecord; events: MemberRecord }
  /** An operator is removing this master, so its members must not rejoin. The next claim clears it. */
  leaving?: true
}

/** `MOUNT/holdfast.json`: describes the disk's content. */
export interface Stamp {
  uuid: string
  etcd: string
  seat: string
  volumeId: string
  epoch: number
  generation: number
  attempt: number
  /** Written and synced before etcd's first start on this disk. */
  memberId: string
  clusterId: string
  /**
   * Set at the first start after the cluster was recorded as formed. From then on, a genesis with phase `forming` or
   * another attempt comes from a rolled-back store.
   */
  formed?: true
  /** The seats that a recovery gave this generation's data. The genesis is recorded from it. */
  founders?: string[]
}

export const etcdToken = (genesis: Pick<Genesis, 'uuid' | 'generation' | 'attempt'>): string =>
  `${genesis.uuid}/${genesis.generation}/${genesis.attempt}`

export const unusedMember = (): MemberRecord => ({ state: 'unused', epoch: 0 })

/**
 * Each generation's revisions start this much higher than the previous one's, so no client has seen a revision
 * that a restored cluster will use, however often the same backup is restored.
 */
export const revisionsPerGeneration = 1_000_000_000

/** On existing hosts, every rebuild bumps the revision, so the generation can be derived from it. */
export const generationOf = (revision: number): number => Math.floor(revision / revisionsPerGeneration) + 1
