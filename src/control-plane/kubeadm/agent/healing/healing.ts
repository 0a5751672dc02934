import { messageOf } from '../../../../base/errors.ts'
import { type ClusterMemory, classifyData, previousClusterId } from '../../../../core/healing/cluster.ts'
import type { HealingNote, Leadership } from '../../../../core/healing/leadership.ts'
import { decideOwn, type OwnState } from '../../../../core/healing/own.ts'
import {
  type HostReport,
  type Link,
  learnerIn,
  namesOf,
  needsLinks,
  needsReplacement,
  votersIn,
} from '../../../../core/healing/pool.ts'
import { rolePart } from '../../../../state/store/heartbeats.ts'
import { memberFile } from '../../host/paths.ts'
import type { PoolAddress } from '../../host/settings.ts'
import type { HealingHost } from './healing-host.ts'
import { lastingNotes } from './lasting-notes.ts'
import { type HealingOptions, type Leading, leader, successor } from './lead.ts'
import { type ObservedPool, type Probe, poolObserver } from './pool.ts'

export interface Healer {
  /** Observes the masters and spares, and takes this host's next step. */
  tick(): Promise<void>
  /** The time until the next tick. */
  pauseMs(): number
  /** This host is changing its role. */
  isBusy(): boolean
  /** Undefined unless the local member was the leader at the last tick. */
  leadership(): Leadership | undefined
  /** At the last tick, this host followed no cluster, and no operator was working on it. */
  isLeaderless(): boolean
  /** At the last tick, the cluster had quorum, and the local etcd responded but was not one of its healthy voters. */
  hasStrayEtcd(): boolean
  /** Whether its apiserver must not serve, as of the last observation. Undefined before the first. */
  isStray(): boolean | undefined
  notes(): readonly HealingNote[]
}

const pausesMs = { usual: 2_000, urgent: 250 }
/** Such a host still follows the member list, but makes no decision and replaces no master. */
const behind = 'it has not caught up with the cluster spec'

/** The result of one tick. */
interface Outcome {
  leading?: Leading
  warnings?: HealingNote[]
  isLeaderless?: boolean
  hasStrayEtcd?: boolean
  isUrgent?: boolean
  isTakingOver?: boolean
}

/** Runs on every master and spare. Each follows the etcd member list; only the etcd leader's agent changes it. */
export function healer(options: HealingOptions, host: HealingHost): Healer {
  const { self } = options
  const observe = poolObserver(options, host.nowMs)
  const test = selfTester(
    options.pool.filter(({ name }) => name !== self),
    host,
  )
  const [lead, takeOver] = [leader(options, host), successor(self, host)]
  const [steps, lasting] = [stepRunner(host), lastingNotes(host)]
  let last: Outcome = {}
  let notes: HealingNote[] = []
  let isStray: boolean | undefined

  /** Publishes this host's report and starts its next step. */
  async function follow(
    pool: ObservedPool,
    probes: readonly Probe[],
    memory: ClusterMemory | undefined,
    { wasBusy, isBehind }: { wasBusy: boolean; isBehind: boolean },
  ): Promise<HostReport> {
    const { clusterId, generation } = pool
    const probe = probes.find(({ name }) => name === self)
    const owner = probe?.status ?? (await host.readLogOwner())
    const formerId = previousClusterId(memory, pool, owner?.clusterId)
    const member = pool.hosts.find(({ name }) => name === self)?.member
    // A member that has missed a restore keeps responding, but has no quorum.
    const isLeftOver = !member && !probe?.members && formerId !== clusterId && owner?.clusterId === formerId
    const otherData =
      pool.ownEtcd === 'silent' || (pool.ownEtcd === 'answers' && isLeftOver)
        ? classifyData(owner, { clusterId, formerId, memberId: member?.id })
        : undefined
    const etcd = otherData ?? pool.ownEtcd
    const sizeBytes = Math.max(...probes.map(({ status }) => status?.dbSizeBytes ?? 0))
    const { hasManifests, hasSpareManifests, hasEveryManifest, isMounted, ...facts } = await host.describe({
      state: etcd,
      sizeBytes,
    })
    const { isStandingBy, pause } = facts
    const isIdle = isStandingBy && !member && !wasBusy
    const isSpare = !member && (isIdle || !!memory?.isSpare)
    const next = { clusterId, formerId, generation, isSpare, voters: namesOf(votersIn(pool)) }
    await host.remember(next, etcd === 'serves' || (isStandingBy && isMounted)).catch((error: unknown) => {
      // A host with a full disk must keep reporting during a failover. Only a later restore needs the voters.
      if (clusterId !== memory?.clusterId || generation !== memory.generation || isSpare !== memory.isSpare)
        throw error
    })
    const { unfit, ...tested } = await test({
      isNeeded: needsLinks(pool),
      isStandingBy,
      listens: needsReplacement(pool) && isIdle && !pause,
    })
    const foreign = isStandingBy && pool.ownEtcd !== 'silent' ? 'it runs an unmanaged etcd' : undefined
    const reaches = probes.flatMap(({ name, members }) => (members ? name : []))
    // An administrator who restores a snapshot may have moved every manifest away.
    const isOrWasMaster = member !== undefined || (!isSpare && (hasManifests || memory !== undefined))
    const report = {
      ...facts,
      unfit: facts.unfit ?? foreign ?? unfit ?? (isBehind && isStandingBy ? behind : undefined),
      reaches,
      ...tested,
      ...(isOrWasMaster && otherData && !isStandingBy && aboutOtherData(self, otherData)),
    }
    const own: OwnState = {
      name: self,
      hasManifests,
      hasSpareManifests,
      hasEveryManifest,
      wasSpare: isSpare,
      etcd,
      keys: report.keys,
      unfit: report.unfit,
      pause,
    }
    const step = decideOwn(own, pool)
    if ((await host.permits('change-role', step?.replaceAll('-', ' '))) && step && !wasBusy)
      steps.start(() => host.takeStep(step, pool.members))
    // Only a complete master has overcome a failed step. A spare that failed to join would fail again.
    if (etcd === 'serves' && !hasSpareManifests && !wasBusy) host.reportWaiting(rolePart, undefined)
    await pool.report(report)
    return report
  }

  async function followNone(doubt: string | undefined): Promise<Outcome> {
    await host.listen(false)
    if (await host.pause()) return {}
    const remedy = `Stop any stray etcd. If you restored this cluster manually, run \`holdfast update cluster --yes\`. If the problem persists, remove ${memberFile}`
    const text = `${doubt}, so healing takes no action. ${remedy}`
    return { isLeaderless: true, warnings: doubt ? [{ host: self, text, needsOperator: true }] : [] }
  }

  async function observeAndAct(): Promise<Outcome> {
    // A step that finishes during this observation may make it stale.
    const wasBusy = steps.isBusy()
    // A member that fails a probe counts as unreachable from the start of that probe.
    const atMs = host.nowMs()
    const [probes, memory] = await Promise.all([host.probe(), host.readMemory()])
    const { pool, doubt, isStray: found } = await observe(probes, memory)
    isStray = found
    if (!pool) return followNone(doubt)
    const isBehind = await host.catchUp(pool.client, !wasBusy)
    const report = await follow(pool, probes, memory, { wasBusy, isBehind })
    const isUrgent = learnerIn(pool) !== undefined && pool.record.swap !== undefined
    const status = probes.find(({ name }) => name === self)?.status
    if (pool.ownEtcd !== 'serves') return { isUrgent, hasStrayEtcd: pool.ownEtcd !== 'silent' }
    if (!status) return { isUrgent }
    if (status.leaderId !== status.memberId)
      return { isUrgent, isTakingOver: !isBehind && (await takeOver(pool, probes, status)) }
    if (isBehind)
      return {
        warnings: [{ host: self, text: `${behind}, so healing takes no action`, needsOperator: true }],
      }
    const hosts = pool.hosts.map((one) => (one.name === self ? { ...one, report, isReporting: true } : one))
    const leading = await lead({ ...pool, hosts }, status, atMs)
    const isDue = leading.notes.some(({ inMs }) => inMs && inMs < 2 * pausesMs.usual)
    return { leading, warnings: leading.warnings, isUrgent: isUrgent || leading.hasActed || isDue }
  }

  return {
    async tick() {
      try {
        last = await observeAndAct()
      } catch (error) {
        last = {}
        notes = []
        // Do not leave the test listeners open.
        await host.listen(false)
        throw error
      }
      const { leading, warnings = [] } = last
      host.reportWaiting('labels of spares', leading?.labelProblem)
      if (!leading && !last.isTakingOver) await host.permits('fail-over', undefined)
      const [alarms, plans] = [true, false].map((is) =>
        (leading?.notes ?? []).filter(({ needsOperator }) => !!needsOperator === is),
      )
      notes = [...(plans ?? []), ...lasting([...(alarms ?? []), ...warnings])]
    },
    pauseMs: () => (last.isUrgent ? pausesMs.urgent : pausesMs.usual),
    isBusy: steps.isBusy,
    leadership: () => last.leading?.leadership,
    isLeaderless: () => last.isLeaderless ?? false,
    hasStrayEtcd: () => last.hasStrayEtcd ?? false,
    isStray: () => isStray,
    notes: () => notes,
  }
}

/** The report of a master whose data is not its own. An administrator may be restoring the masters one at a time. */
const aboutOtherData = (self: string, etcd: OwnState['etcd']): Partial<HostReport> =>
  etcd === 'outdated'
    ? { lostData: 'its data directory belongs to a previous member' }
    : { doubt: `${self} has data from another etcd cluster. Finish your restore, or move that data aside` }

/** Runs this host's steps in the background, and backs off briefly after a failure. */
function stepRunner({ nowMs, reportWaiting }: HealingHost): {
  start(step: () => Promise<void>): void
  isBusy(): boolean
} {
  let busyUntilMs = Number.NEGATIVE_INFINITY
  return {
    start(step) {
      busyUntilMs = Number.POSITIVE_INFINITY
      void step()
        .then(() => undefined, messageOf)
        .then((problem) => {
          reportWaiting(rolePart, problem)
          busyUntilMs = nowMs() + (problem ? pausesMs.usual : 0)
        })
    },
    isBusy: () => nowMs() < busyUntilMs,
  }
}

/** The self-test interval, normally and while a master needs a replacement. */
const everyMs = { usual: 30_000, needed: 2_000 }
/** A slower test counts as failed, and the previous result as stale. */
const timeoutMs = 15_000

/**
 * Repeats a test in the background, so that an unreachable host or a hung disk cannot block the loop.
 * @returns the last result, or `late` while the next one is overdue
 */
function repeated<T>(nowMs: () => number, test: () => Promise<T>, late: T): (isNeeded: boolean) => T {
  let last = { result: late, beganMs: Number.NEGATIVE_INFINITY }
  let runningSinceMs: number | undefined
  return (isNeeded) => {
    const atMs = nowMs()
    if (runningSinceMs === undefined && atMs - last.beganMs >= (isNeeded ? everyMs.needed : everyMs.usual)) {
      runningSinceMs = atMs
      void test().then((result) => {
        last = { result, beganMs: atMs }
        runningSinceMs = undefined
      })
    }
    const isOverdue =
      atMs - (runningSinceMs ?? atMs) > timeoutMs || atMs - last.beganMs > everyMs.usual + timeoutMs
    return isOverdue ? late : last.result
  }
}

interface SelfTest {
  isListening: boolean
  links: Record<string, Link> | undefined
  /** Why this spare could not run a member. */
  unfit: string | undefined
}

interface Circumstances {
  isNeeded: boolean
  isStandingBy: boolean
  /** It is a spare that may be needed, and nothing is about to start etcd there. */
  listens: boolean
}

/**
 * Tests a host's peer connectivity, and a spare's disk and ports.
 *
 * A firewall reject looks the same as a closed port, so a spare has to listen to be tested. It listens only while a
 * master needs a replacement, because holding the ports keeps anyone else from starting etcd there.
 */
function selfTester(
  others: readonly PoolAddress[],
  host: HealingHost,
): (circumstances: Circumstances) => Promise<SelfTest> {
  const testLinks = async (): Promise<Record<string, Link>> =>
    Object.fromEntries(
      await Promise.all(
        others.map(async ({ name, address }) => [name, await host.testLink(address).catch(() => 'silent')]),
      ),
    )
  const testDisk = (): Promise<string | undefined> =>
    host.testDisk().then(
      () => undefined,
      (error: unknown) => `it cannot write to its disk: ${messageOf(error)}`,
    )
  const links = repeated<SelfTest['links']>(host.nowMs, testLinks, undefined)
  const diskProblem = repeated(host.nowMs, testDisk, 'its disk write test has not finished')
  return async ({ isNeeded, isStandingBy, listens }) => {
    const portProblem = await host.listen(listens).then(
      () => undefined,
      (error: unknown) => `it cannot listen on the etcd ports: ${messageOf(error)}`,
    )
    return {
      isListening: listens && !portProblem,
      links: links(isNeeded),
      unfit: portProblem ?? (isStandingBy ? diskProblem(isNeeded) : undefined),
    }
  }
}
