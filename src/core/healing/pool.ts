/**
 * The result of connecting to both etcd ports on another host. `refused` means that nothing is listening, or that a
 * firewall rejects the connection.
 */
export const linkStates = ['open', 'refused', 'silent'] as const
export type Link = (typeof linkStates)[number]

/** What each master and spare writes to etcd about itself. */
export interface HostReport {
  /** Its control plane manifests are prepared but not running. */
  isStandingBy: boolean
  /** Why it cannot run a new member, such as a disk that is not mounted. */
  unfit?: string | undefined
  /** Why its member can never start again. */
  lostData?: string | undefined
  /** Covers its manifests and the files that they reference. Equal on hosts that would run the same control plane. */
  fingerprint?: string | undefined
  /** A fingerprint of only its CAs, service account keys and encryption keys. */
  keys?: string | undefined
  /** The version in those manifests. */
  kubernetesVersion?: string | undefined
  /** From the spec, or else from its Node's label. */
  zone?: string | undefined
  /** The hosts whose members it can reach and that have quorum. */
  reaches: string[]
  /** It is a spare that listens on the etcd ports, so that the others can test their connectivity to it. */
  isListening?: boolean | undefined
  /** Its connectivity to the other masters and spares. */
  links?: Record<string, Link> | undefined
  /** What an operator is doing there. */
  pause?: string | undefined
  /** An anomaly on this host that needs an operator, with its remedy. */
  doubt?: string | undefined
}

export interface PoolMember {
  id: string
  /** `unstarted` is a learner that has never run. */
  state: 'voter' | 'learner' | 'unstarted'
  /** Someone has added it as a voter, and it has never run. */
  isAwaited?: boolean
  /** A voter responds and has quorum; a learner only has to respond. */
  serves: boolean
}

/** A master or a spare. */
export interface PoolHost {
  name: string
  member?: PoolMember | undefined
  /** Its last report, however old. */
  report?: HostReport | undefined
  /** That report is at most seconds old. */
  isReporting: boolean
  /** Its next report is not due yet. */
  isFresh?: boolean
}

/** A report is written at least this often. */
export const reportEveryMs = 5_000
/** It counts as current for this long. */
export const reportLastsMs = 4 * reportEveryMs

/** One agent's view of the masters and spares, read through a member that has quorum. */
export interface Pool {
  hosts: readonly PoolHost[]
  /** How many masters are declared. */
  masters: number
  /** Describes a member that belongs to no master or spare. */
  stranger?: string | undefined
  /** Describes an etcd on one of the hosts that belongs to another cluster. */
  rival?: string | undefined
  /** etcd rejects writes, so reports are out of date and no decision can be recorded. */
  isFull?: boolean
  record: HealingRecord
}

/** Healing state shared by successive leaders. It contains no timestamps, because their clocks may differ. */
export interface HealingRecord {
  /** The IDs of the members that the current failover removes. Defined until etcd has all its voters again. */
  swap?: string[] | undefined
  /** etcd had all its voters when the first of them was recorded, so there was no earlier vacancy to fill. */
  wasComplete?: boolean | undefined
  /** Those removals leave a single voter, as when a stalled agent applies one late. */
  leavesOneVoter?: boolean | undefined
  /** Failure counts of new members that are not yet stable, by host. */
  failures?: Record<string, number> | undefined
  /** The sum of those failures. Only agents of earlier releases read it. */
  attempts: number
  /** The host that got the last learner. */
  lastLearner?: string | undefined
  /** The host that lost its data, and is the first choice for the next learner. */
  rejoining?: string | undefined
  /** The masters that were removed since all masters were last healthy for a while. */
  removed?: string[] | undefined
  /** Before a failover, quorum could survive the loss of any zone. Defined until that is true again. */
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

/** Its own agent reports that its member has quorum, whether or not the observer can reach it. */
export const reportsHealthy = (host: PoolHost): boolean => !!currentReport(host)?.reaches.includes(host.name)

/** The voters that are healthy according to the observer or to their own agents. */
export const workingIn = (pool: Pool): PoolHost[] =>
  votersIn(pool).filter((host) => host.member?.serves || reportsHealthy(host))

export const hasVacancy = (pool: Pool): boolean => votersIn(pool).length < pool.masters

/** Agents up to release 64de1afc neither test connectivity nor report keys. */
export const isFromOldAgent = ({ isListening }: HostReport): boolean => isListening === undefined

/** Undefined unless `from` has tested it recently. */
export const linkBetween = (from: PoolHost, to: PoolHost): Link | undefined =>
  currentReport(from)?.links?.[to.name]

/** While a voter is down or a failover is running, spares open the etcd ports. */
export const needsReplacement = (pool: Pool): boolean =>
  downIn(pool).length > 0 || pool.record.swap !== undefined

/** Hosts test their connectivity often while a decision may depend on it. */
export const needsLinks = (pool: Pool): boolean => needsReplacement(pool) || learnerIn(pool) !== undefined

/** What an operator is doing on one of the hosts. */
export function operatorsWorkIn({ hosts }: Pool): string | undefined {
  const host = hosts.find((one) => currentReport(one)?.pause)
  return host && `${host.report?.pause} on ${host.name}`
}

const doubtOf = (hosts: readonly PoolHost[]): string | undefined =>
  hosts.flatMap((host) => currentReport(host)?.doubt ?? [])[0]

/** An anomaly of a member that needs an operator. */
export const anomalyIn = ({ hosts, stranger }: Pool): string | undefined =>
  stranger ?? doubtOf(hosts.filter(({ member }) => member))

/** An anomaly on a host without a member, such as a master that was removed during an administrator's restore. */
export const spareAnomalyIn = (pool: Pool): string | undefined => doubtOf(sparesIn(pool))

/** Describes an etcd that competes with the cluster, or will once it has quorum. */
export const rivalIn = (pool: Pool): string | undefined => pool.rival ?? spareAnomalyIn(pool)

/** Why healing takes no step at all. */
export const whyPaused = (pool: Pool): string | undefined => operatorsWorkIn(pool) ?? anomalyIn(pool)

/** Describes an unfinished upgrade. */
export function mixedVersionsIn(pool: Pool): string | undefined {
  const versions = new Set(votersIn(pool).flatMap((host) => currentReport(host)?.kubernetesVersion ?? []))
  return versions.size > 1 ? `the masters run versions ${[...versions].sort().join(' and ')}` : undefined
}

/** A removal is recorded before it is applied, and etcd may refuse it. Until then, healing has changed nothing. */
function hasFailoverBegun({ hosts, record: { swap, wasComplete } }: Pool): boolean {
  const isMember = (id: string): boolean => hosts.some(({ member }) => member?.id === id)
  return swap !== undefined && !(wasComplete && swap.every(isMember))
}

/** Describes a membership change that healing did not start. An administrator may be halfway through it. */
export function manualChangeIn(pool: Pool): string | undefined {
  const { record, masters } = pool
  if (hasFailoverBegun(pool)) return undefined
  const learner = learnerIn(pool)
  if (learner && learner.name !== record.lastLearner)
    return `healing did not add the learner on ${learner.name}`
  const voters = votersIn(pool).length
  return voters < masters ? `etcd has ${voters} of ${masters} voters, and healing removed none` : undefined
}

/**
 * Why healing starts nothing new: someone else has changed the cluster, or the observations conflict. Unlike a pause,
 * a hold lets a running failover finish, because stopping halfway would leave etcd short of a voter.
 */
export function whyHeld(pool: Pool): string | undefined {
  const alone = votersIn(pool).length < 2 ? 'etcd has only one voter' : undefined
  const full = pool.isFull ? 'etcd is full' : undefined
  return mixedVersionsIn(pool) ?? rivalIn(pool) ?? manualChangeIn(pool) ?? alone ?? full
}
