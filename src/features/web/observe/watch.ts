import { stoppedFolder } from '../../../base/constants.ts'
import { silent } from '../../../base/events.ts'
import type { Cloud } from '../../../clouds/cloud.ts'
import { certificatesOn } from '../../../control-plane/certificate-files.ts'
import type { Inventory, Machine } from '../../../core/inventory.ts'
import { isComponent } from '../../../core/quorum/components.ts'
import { backupsOf } from '../../../operations/backups/store.ts'
import { listMachines } from '../../../operations/cluster/lists.ts'
import { planCluster } from '../../../operations/cluster/plan.ts'
import { listEvents } from '../../../operations/events/events.ts'
import { type Cluster, type Operation, openCluster } from '../../../operations/operation.ts'
import { ignoreUnreadable } from '../../../state/backups/backup.ts'
import { certificateInfo } from '../../../state/pki/certificates.ts'
import { readGenesis } from '../../../state/store/etcd-records.ts'
import { describeWaiting, stoppedOnPurpose } from '../../../state/store/heartbeats.ts'
import type { DrillContext } from '../../drills/drill.ts'
import { declaredHealing } from '../../drills/hosts-healing.ts'
import type { Observation } from '../../drills/observation.ts'
import { drillOffers } from '../../drills/operations/list.ts'
import { type Sample, sampleOf, timelineEventsOf } from '../../drills/timeline.ts'
import { headlineOf, notCreated } from '../status/headline.ts'
import { type MachineDetails, machinesOf } from '../status/machines.ts'
import { masterOffers } from '../status/offers.ts'
import type { ClusterStatus, Headline, Offer, Summary, TimelineEntry } from '../status/status.ts'
import { cachingStore } from './caching-store.ts'
import { continuousObserver } from './observe.ts'
import { type Poll, poll } from './poll.ts'

export interface ClusterWatch {
  summary(): Summary
  /** The first call starts the sources that a summary does not need. */
  status(): ClusterStatus
  /** Reads the slow sources again, after a change. */
  refresh(): void
}

/** Poll intervals. On slow clouds, each read costs a connection or money. */
const paces = {
  fast: { observation: 300, store: 0, details: 1_000, events: 1_000, backup: 10_000, rarely: 120_000 },
  slow: {
    observation: 2_000,
    store: 15_000,
    details: 30_000,
    events: 15_000,
    backup: 60_000,
    rarely: 600_000,
  },
}
const maxEntries = 200

/**
 * Keeps the status of a cluster up to date until the operation is stopped. Each source is polled independently, so one
 * that hangs does not delay the others.
 * @throws HoldfastError `cluster-not-found`
 */
export async function watchCluster(given: Operation, cluster: string): Promise<ClusterWatch> {
  const pace = paces[(await openCluster(given, cluster)).cloud.limits.isSlow ? 'slow' : 'fast']
  const store = cachingStore(given.store, pace.store)
  const operation = given.fork({ store, report: silent, stop: given.stop })
  const { cloud, provider, declaration } = await openCluster(operation, cluster)
  const every = <T>(ms: number, read: () => Promise<T>): Poll<T> => poll(read, ms, operation.stop)
  // The cluster spec may change at any time.
  const current = (): Promise<Cluster> => openCluster(operation, cluster)
  const startSlowSources = () => ({
    events: every(pace.events, () => recordedEntries(operation, cluster)),
    backup: every(pace.backup, async () => lastBackup(operation, await current())),
    certificates: every(pace.rarely, async () => firstToExpire(await current())),
    pending: every(pace.rarely, () => pendingSteps(operation, cluster)),
  })
  let slow: ReturnType<typeof startSlowSources> | undefined
  const entries: TimelineEntry[] = []
  const levels: ClusterStatus['levels'] = []
  let last: Sample | undefined
  let before: Headline | undefined
  let declared = declaration

  const details = every(pace.details, async () => {
    const opened = await current()
    const now = opened.declaration
    if (JSON.stringify(now) !== JSON.stringify(declared)) slow?.pending.refresh()
    declared = now
    return machineDetails(operation, opened)
  })
  const observe = continuousObserver(operation, cloud, cluster)
  const observed = every(pace.observation, async () => {
    const now = await observe()
    if (now) remember(now)
    return now
  })

  function headlineFor(observation: Observation): Headline {
    return headlineOf({
      cluster,
      observation,
      machines: machinesOf(observation, details.known.value ?? {}),
      before,
      returnsWithinMs: cloud.limits.returnsWithinMs,
    })
  }

  function remember(now: Observation): void {
    const sample = sampleOf(now)
    const news = last ? timelineEventsOf([last, sample]) : []
    if (last && last.machines.join() !== sample.machines.join()) slow?.pending.refresh()
    if (news.length > 0) details.refresh()
    last = sample
    entries.push(...news.map(({ atMs, text }) => ({ atMs, by: 'observed', text })))
    before = headlineFor(now)
    const { level } = before
    if (level !== levels.at(-1)?.level) levels.push({ atMs: sample.atMs, level })
    for (const list of [entries, levels]) list.splice(0, list.length - maxEntries)
  }

  function summary(): Summary {
    const { value, atMs: seenMs, error } = observed.known
    const { cloud: kind, kubernetesVersion } = declared.cluster.spec
    const inventory = value?.inventory
    const known = value ? headlineFor(value) : value === null ? notCreated(cluster) : loading
    return {
      ...{ name: cluster, cloud: kind, kubernetesVersion, seenMs },
      headline: error === undefined ? known : { level: 'unknown', text: 'Status unavailable', detail: error },
      masters: countOf(inventory, 'master'),
      workers: countOf(inventory, 'node'),
    }
  }

  function status(): ClusterStatus {
    slow ??= startSlowSources()
    const { value } = observed.known
    const machines = value ? machinesOf(value, details.known.value ?? {}) : []
    const { events, backup, certificates, pending } = slow
    const groups = value?.inventory.groups ?? []
    return {
      ...summary(),
      zones: [
        ...new Set([...groups.flatMap(({ zones }) => zones), ...machines.map(({ zone }) => zone)]),
      ].sort(),
      machines,
      levels,
      backup: backup.known,
      certificates: certificates.known,
      pending: pending.known,
      timeline: [...(events.known.value ?? []), ...entries]
        .sort((a, b) => a.atMs - b.atMs)
        .slice(-maxEntries)
        .reverse(),
      troubles: [
        ...new Set(
          [store.trouble(), details.known.error, events.known.error].filter((one) => one !== undefined),
        ),
      ],
      offers: value
        ? [
            ...clusterOffers({ cluster, cloud, healing: declaredHealing(declared.cluster) }, value),
            ...masterOffers(value, machines, provider.masterComponents),
          ]
        : [],
    }
  }

  return {
    summary,
    status,
    refresh() {
      for (const source of [details, ...Object.values(slow ?? {})]) source.refresh()
    },
  }
}

const loading: Headline = { level: 'unknown', text: 'Loading…' }

const countOf = (inventory: Inventory | undefined, role: 'master' | 'node'): Summary['masters'] => ({
  running: inventory?.machines.filter((one) => one.role === role && one.state === 'running').length ?? 0,
  wanted: (inventory?.groups ?? []).reduce((sum, one) => sum + (one.role === role ? one.size : 0), 0),
})

function clusterOffers(
  context: Pick<DrillContext, 'cluster' | 'cloud' | 'healing'>,
  observation: Observation,
): Offer[] {
  const consent = context.cloud.faults.needsConsent
    ? ' This is not a local cluster: its clients and pods may be affected.'
    : ''
  return [
    {
      action: { kind: 'back-up' },
      label: 'Back up now',
      refusal: observation.etcd.main?.leaderMachine ? undefined : 'etcd has no leader',
    },
    ...drillOffers(context, observation).map(
      ({ name, summary, refusal }): Offer => ({
        action: { kind: 'drill', drill: name },
        label: name,
        warning: `${summary.replace(/\.?$/, '.')}${consent}`,
        refusal,
      }),
    ),
  ]
}

/** The web UI's slow-changing data sources. None of them needs the Kubernetes API, or changes a machine. */

type Fact<Name extends 'backup' | 'certificates' | 'pending'> = Exclude<
  ClusterStatus[Name]['value'],
  undefined
>

async function machineDetails(
  operation: Operation,
  cluster: Cluster,
): Promise<Record<string, MachineDetails>> {
  const { cloud } = cluster
  const entries = (await listMachines(operation, cluster)).map(async (machine) => {
    const { id, heartbeat, repair, differences = [] } = machine
    const stopped = heartbeat ? stoppedOnPurpose(heartbeat) : await marksOn(cloud, machine)
    const notes = [describeWaiting(heartbeat, Date.now()), repair].filter((note) => note !== undefined)
    return [id, { stopped, notes, differences }] as const
  })
  return Object.fromEntries(await Promise.all(entries))
}

/** Existing hosts have no heartbeats. */
async function marksOn(cloud: Cloud, { id, state }: Machine): Promise<string[]> {
  if (state !== 'running') return []
  const list = async (): Promise<string> =>
    (await (await cloud.host(id)).run(['ls', stoppedFolder], { timeoutMs: 5_000 })).stdout
  return (await list().catch(() => '')).split('\n').filter(isComponent)
}

async function lastBackup(operation: Operation, cluster: Cluster): Promise<Fact<'backup'>> {
  // An earlier cluster may have had the same name.
  const uuid = (await readGenesis(operation.store, cluster.name, 'main'))?.uuid
  const all = await (await backupsOf(operation, cluster)).list(
    cluster.name,
    ignoreUnreadable,
    uuid ? { uuid } : undefined,
  )
  const last = all.find((backup) => backup.etcd === 'main' && backup.uuid === (uuid ?? backup.uuid))
  return last ? { id: last.id, takenMs: Date.parse(last.takenAt), copiedTo: last.copiedTo } : null
}

/** The CA and the leaf certificate that expire first. Unreachable masters are skipped. */
async function firstToExpire(cluster: Cluster): Promise<Fact<'certificates'>> {
  const { cloud } = cluster
  const masters = (await cloud.observe(cluster.name)).machines.filter(({ role }) => role === 'master')
  const files = await Promise.all(masters.map(({ id }) => certificatesOn(cloud, id).catch(() => [])))
  const all = files.flat().flatMap(({ machine, certificates: [first] }) => {
    if (!first) return []
    const { commonName: name, isCa, notAfter } = certificateInfo(first)
    return [{ name, machine, isCa, expiresMs: notAfter.getTime() }]
  })
  if (all.length === 0) throw new Error('cannot read certificates from any master')
  all.sort((one, other) => one.expiresMs - other.expiresMs)
  return [false, true].flatMap((isCa) => all.find((one) => one.isCa === isCa) ?? [])
}

async function pendingSteps(operation: Operation, cluster: string): Promise<Fact<'pending'>> {
  const { steps } = await planCluster(operation, cluster, { errorsOnly: true, stepsOnly: true })
  return steps.map(({ where, reason }) => `${where}: ${reason}`)
}

async function recordedEntries(operation: Operation, cluster: string): Promise<TimelineEntry[]> {
  return (await listEvents(operation, cluster)).map(({ at, source, machine, message, severity }) => ({
    atMs: Date.parse(at),
    by: source === 'agent' ? (machine ?? source) : source,
    text: message,
    isWarning: severity === 'warning',
  }))
}
