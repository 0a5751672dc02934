import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { stoppedFolder } from '../../base/constants.ts'
import { within } from '../../base/time-limit.ts'
import { isComponent } from '../../core/quorum/components.ts'
import { mayLose } from '../../core/quorum/majority.ts'
import { type EtcdClient, etcdClient } from '../../kube/etcd/client.ts'
import { certificateFiles, inKubernetes } from '../../kube/kubeadm/paths.ts'
import type { Sample } from '../../kube/monitoring/exposition.ts'
import { ETCD_NAMES, type EtcdName } from '../../spec/types.ts'
import type { Backup } from '../../state/backups/backup.ts'
import { certificateInfo } from '../../state/pki/certificates.ts'
import { parseKubeconfig } from '../../state/pki/kubeconfig.ts'
import type { AgentEvent } from '../../state/store/events.ts'
import { adminConf, folders } from '../context.ts'
import { smokeTestSamples } from '../duties/periodic-smoke-test.ts'
import { readEtcdClientPki } from '../etcd/client-pki.ts'
import { eventCounts, recordedEvents } from '../events/record.ts'
import { ownApi } from '../node/own-api.ts'
import { waiting } from '../program.ts'
import { binSize } from '../workloads/protocol.ts'
import { kubeletCertificateSamples, otherKubeletSamples } from './kubelet-certificates.ts'

/** The cloud-specific inputs to a master's metrics. */
export interface MetricsSource {
  /** The client URL of this master's member of each etcd cluster. */
  etcdUrls(): Partial<Record<EtcdName, string>>
  apiserverUrl(): string
  /** Newest first. */
  recentBackups(): Promise<Backup[]>
  seat?: string
  /** Parts of the agents that serve no metrics themselves. */
  othersWaiting?(): Promise<string[]>
}

const etcdTimeoutMs = 2_000
/** Listing backups may cost money. */
const backupsEveryMs = 5 * 60_000
/** Prometheus scrapes time out after ten seconds. */
const partTimeoutMs = 7_000

export async function withEtcd<T>(url: string, action: (client: EtcdClient) => Promise<T>): Promise<T> {
  const client = etcdClient({ ...(await readEtcdClientPki()), endpoints: [url], timeoutMs: etcdTimeoutMs })
  return action(client).finally(() => client.close())
}

/** Metrics are collected during a scrape, so an agent that is not scraped does no work. A failing part is omitted. */
export function ownMetrics(
  source: MetricsSource,
  isApiserverReady: () => Promise<boolean>,
): () => Promise<Sample[]> {
  let backups: { atMs: number; list: Promise<Backup[]> } | undefined
  const newest = new Map<EtcdName, number>()
  async function ofBackups(): Promise<Sample[]> {
    if (!backups || performance.now() - backups.atMs > backupsEveryMs)
      backups = { atMs: performance.now(), list: source.recentBackups() }
    for (const { etcd, takenAt } of await backups.list.catch(() => [])) {
      const takenMs = Date.parse(takenAt)
      if (takenMs <= Date.now() && takenMs > (newest.get(etcd) ?? 0)) newest.set(etcd, takenMs)
    }
    return [...newest].map(([etcd, ms]) => ['holdfast_backup_timestamp_seconds', ms / 1000, { etcd }])
  }
  return async () => {
    const urls = source.etcdUrls()
    const ready = isApiserverReady()
    const parts: Promise<Sample[]>[] = [
      ...ETCD_NAMES.flatMap((etcd) => (urls[etcd] ? ofEtcd(etcd, urls[etcd], ready) : [])),
      ready.then((isReady) => [['holdfast_apiserver_ready', Number(isReady)]]),
      ofBackups(),
      ofCertificates(),
      kubeletCertificateSamples(),
      ready.then(async (isReady) => (isReady ? otherKubeletSamples(await ownApi(adminConf)()) : [])),
      ofStopped(),
      source.othersWaiting?.().then(ofWaiting) ?? Promise.resolve([]),
    ]
    return [
      ...(await Promise.all(parts.map((part) => within(partTimeoutMs, part).catch(() => [])))).flat(),
      ...ofWaiting(Object.keys(waiting)),
      ...Object.entries(eventCounts).map(
        ([reason, count]): Sample => ['holdfast_events_total', count, { reason }],
      ),
      ...(source.seat ? takeoverIn(recordedEvents(), source.seat) : []),
      ...smokeTestSamples(),
      ...ofRecycleBin(binSize.current),
      ['holdfast_agent_resident_memory_bytes', process.memoryUsage.rss()],
    ]
  }
}

const ofWaiting = (parts: readonly string[]): Sample[] =>
  parts.map((part) => ['holdfast_agent_waiting', 1, { part }])

const ofRecycleBin = (size: typeof binSize.current): Sample[] =>
  size
    ? [
        ['holdfast_recycle_bin_volumes', size.volumes],
        ['holdfast_recycle_bin_bytes', size.bytes],
        ['holdfast_bound_volume_bytes', size.boundBytes],
      ]
    : []

async function ofEtcd(etcd: EtcdName, url: string, ready: Promise<boolean>): Promise<Sample[]> {
  const { members } = await withEtcd(url, (own) => own.memberList({ linearizable: false }))
  const voters = members.filter(({ isLearner }) => !isLearner)
  const answers = await Promise.all(
    voters.map(
      ({ clientUrls: [at] }) => at && withEtcd(at, (member) => member.status()).catch(() => undefined),
    ),
  )
  const healthyIds = voters
    .filter((_, at) => {
      const status = answers[at]
      return status && members.some(({ id }) => id === status.leaderId)
    })
    .map(({ id }) => id)
  const healthy = healthyIds.length
  const unready = (await ready)
    ? undefined
    : await withEtcd(url, (own) => own.status()).catch(() => undefined)
  return [
    ...mastersDown(members, healthyIds, unready?.memberId).map(
      ([name, value, labels]): Sample => [name, value, { etcd, ...labels }],
    ),
    ['holdfast_etcd_voters', voters.length, { etcd }],
    ['holdfast_etcd_healthy_voters', healthy, { etcd }],
    ['holdfast_etcd_learners', members.length - voters.length, { etcd }],
    ['holdfast_etcd_margin', mayLose(voters.length, healthy), { etcd }],
  ]
}

/** Pure. @param unreadyId this master's member, if its apiserver is not ready */
export const mastersDown = (
  members: readonly { id: string; name: string }[],
  healthyIds: readonly string[],
  unreadyId: string | undefined,
): Sample[] =>
  members
    .filter(({ id }) => id === unreadyId || !healthyIds.includes(id))
    .map(({ id, name }) => ['holdfast_master_down', 1, { member: name || id }])

async function ofStopped(): Promise<Sample[]> {
  const names = (await readdir(stoppedFolder).catch(() => [])).filter(isComponent)
  const counts = {
    etcd: names.filter((name) => name.startsWith('etcd')).length,
    apiserver: Number(names.includes('kube-apiserver')),
  }
  return [
    ['holdfast_stopped_components', counts.etcd, { kind: 'etcd' }],
    ['holdfast_stopped_components', counts.apiserver, { kind: 'apiserver' }],
    ['holdfast_stopped_components', names.length - counts.etcd - counts.apiserver, { kind: 'other' }],
  ]
}

async function ofCertificates(): Promise<Sample[]> {
  const files = (await readdir(folders.pki, { recursive: true })).filter((file) =>
    /^(etcd\/)?[^/]+\.crt$/.test(file),
  )
  const kubeconfigs = certificateFiles.filter((file) => file.endsWith('.conf'))
  const read = async (file: string): Promise<Sample[]> => {
    const isKubeconfig = kubeconfigs.includes(file)
    const text = await readFile(isKubeconfig ? inKubernetes(file) : join(folders.pki, file), 'utf8')
    const { notAfter } = certificateInfo(isKubeconfig ? (parseKubeconfig(text, file).cert ?? '') : text)
    return [['holdfast_certificate_expiry_timestamp_seconds', notAfter.getTime() / 1000, { file }]]
  }
  return (await Promise.all([...files, ...kubeconfigs].map((file) => read(file).catch(() => [])))).flat()
}

/** Pure. */
export function takeoverIn(events: readonly AgentEvent[], seat: string): Sample[] {
  const [claimed, ready] = ['SeatClaimed', 'ApiserverReady'].map((reason) => {
    const first = events.find((event) => event.reason === reason)
    return first && Date.parse(first.at) / 1000
  })
  if (claimed === undefined) return []
  const since: Sample = ['holdfast_seat_claimed_timestamp_seconds', claimed, { seat }]
  return ready === undefined
    ? [since]
    : [since, ['holdfast_seat_takeover_duration_seconds', ready - claimed, { seat }]]
}
