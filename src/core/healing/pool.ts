/**
 * What a connection to both of etcd's ports on another host finds. `refused` means that nothing listens there, or that a
 * firewall rejects it.
 */
export const linkStates = ['open', 'refused', 'silent'] as const
export type Link = (typeof linkStates)[number]

/** What each master and spare writes to etcd about itself. */
export interface HostReport {
  /** It has the manifests of a control plane ready, and runs none of them. */
  isStandingBy: boolean
  /** Why it cannot take a new member, such as a disk that is not mounted. */
  unfit?: string | undefined
  /** Why its member can never start again. */
  lostData?: string | undefined
  /** Of its manifests and the files that they name. Equal on hosts that would run the same control plane. */
  fingerprint?: string | undefined
  /** A fingerprint of only its CAs, service account keys and encryption keys. */
  keys?: string | undefined
  /** Of those manifests. */
  kubernetesVersion?: string | undefined
  /** The declared one, or that of its Node's label. */
  zone?: string | undefined
  /** The hosts whose members answer it with a quorum. */
  reaches: string[]
  /** It is a spare that has opened etcd's ports, so that the others can test their links to it. */
  isListening?: boolean | undefined
  /** Its links to the other masters and spares. */
  links?: Record<string, Link> | undefined
  /** What an operator is doing there. */
  pause?: string | undefined
  /** What it has found there that only an operator can explain, and what to do. */
  doubt?: string | undefined
}

export interface PoolMember {
  id: string
  /** `unstarted` is a learner that has never run. */
  state: 'voter' | 'learner' | 'unstarted'
  /** Someone has added it as a voter, and it has never run. */
  isAwaited?: boolean
  /** A voter answers with a quorum; a learner answers at all. */
  serves: boolean
}

/** A master or a spare. */
export interface PoolHost {
  name: string
  member?: PoolMember | undefined
  /** Its last report, however old. */
  report?: HostReport | undefined
  /** That report is seconds old. */
  isReporting: boolean
}

/** What one agent has observed of the masters and spares, through a member that has a quorum. */
export interface Pool {
  hosts: readonly PoolHost[]
  /** How many masters are declared. */
  masters: number
  /** Describes a member that belongs to no master or spare. */
  stranger?: string | undefined
  /** Describes an etcd on one of the hosts that belongs to another cluster. */
  rival?: string | undefined
  record: HealingRecord
}

/** What the leaders have done. It contains no times, because clocks differ. */
export interface HealingRecord {
  /** The IDs of the members that healing has set out to remove. Defined until etcd has all its voters again. */
  swap?: string[] | undefined
  /** The new members that have not lasted yet, by host: how often each has failed. */
  failures?: Record<string, number> | undefined
  /** The sum of those failures. Only agents of earlier releases read it. */
  attempts: number
  /** The host that got the last learner. */
  lastLearner?: string | undefined
  /** The host that lost its data, and is the first choice for the next learner. */
  rejoining?: string | undefined
  /** The masters that were removed since all masters were last healthy for a while. */
  removed?: string[] | undefined
  /** Before a swap, no zone had the quorum. Defined until that is so again. */
  wasSpread?: boolean | undefined
}

export const emptyRecord: HealingRecord = { attempts: 0 }

export const isVoter = ({ member }: PoolHost): boolean => member?.state === 'voter'

export const votersIn = ({ hosts }: Pool): PoolHost[] => hosts.filter(isVoter)
export const servingIn = (pool: Pool): PoolHost[] => votersIn(pool).filter(({ member }) => member?.serves)
export const downIn = (pool: Pool): PoolHost[] => votersIn(pool).filter(({ member }) => !member?.serves)
export const sparesIn = ({ hosts }: Pool): PoolHost[] => hosts.filter(({ member }) => !member)
export const learnerIn = ({ hosts }: Pool): PoolHost | undefined =>
  hosts.find((host) => host.member && !isVoter(host))

export const namesOf = (hosts: readonly PoolHost[]): string[] => hosts.map(({ name }) => name)

/** Undefined unless the report is recent. */
export const currentReport = ({ report, isReporting }: PoolHost): HostReport | undefined =>
  isReporting ? report : undefined

/** Agents up to the release 64de1afc test no links and report no keys. */
export const isFromOldAgent = ({ isListening }: HostReport): boolean => isListening === undefined

/** Undefined unless `from` has tested it recently. */
export const linkBetween = (from: PoolHost, to: PoolHost): Link | undefined =>
  currentReport(from)?.links?.[to.name]

/** A voter is down or healing has removed one, so the hosts test their links often and spares open etcd's ports. */
export const needsSuccessor = (pool: Pool): boolean =>
  downIn(pool).length > 0 || pool.record.swap !== undefined

/** What an operator is doing on one of the hosts. */
export function operatorsWorkIn({ hosts }: Pool): string | undefined {
  const host = hosts.find((one) => currentReport(one)?.pause)
  return host && `${host.report?.pause} on ${host.name}`
}

/** What only an operator can explain. */
export const doubtIn = ({ hosts, stranger }: Pool): string | undefined =>
  stranger ?? hosts.flatMap((host) => currentReport(host)?.doubt ?? [])[0]

/** Why healing takes no step at all. */
export const whyPaused = (pool: Pool): string | undefined => operatorsWorkIn(pool) ?? doubtIn(pool)

/** Describes an unfinished upgrade. */
export function mixedVersionsIn(pool: Pool): string | undefined {
  const versions = new Set(votersIn(pool).flatMap((host) => currentReport(host)?.kubernetesVersion ?? []))
  return versions.size > 1 ? `the masters have the versions ${[...versions].sort().join(' and ')}` : undefined
}

/** Describes a change of the members that healing did not begin. An administrator may be halfway through it. */
export function foreignChangeIn(pool: Pool): string | undefined {
  const { record, masters } = pool
  if (record.swap) return undefined
  const learner = learnerIn(pool)
  if (learner && learner.name !== record.lastLearner)
    return `healing did not add the learner on ${learner.name}`
  const voters = votersIn(pool).length
  return voters < masters ? `etcd has ${voters} of ${masters} voters, and healing removed none` : undefined
}

/**
 * Why healing begins nothing new: the cluster is not as it was left, or the evidence disagrees. Healing still finishes
 * what it has begun, because half a swap is worse than none.
 */
export function whyHeld(pool: Pool): string | undefined {
  const alone = votersIn(pool).length < 2 ? 'etcd has only one voter' : undefined
  return mixedVersionsIn(pool) ?? pool.rival ?? foreignChangeIn(pool) ?? alone
}
