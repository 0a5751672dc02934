import { setTimeout as sleep } from 'node:timers/promises'
import { readEtcdClientPki } from '../../../agent/etcd/pki.ts'
import { ports } from '../../../base/constants.ts'
import { type Format, jsonFormat } from '../../../base/format.ts'
import { boolean, listOf, number, object, optional, string } from '../../../base/shape.ts'
import {
  emptyRecord,
  type HealingRecord,
  type HostReport,
  type Pool,
  type PoolHost,
  type PoolMember,
} from '../../../core/healing/pool.ts'
import { type EtcdClient, type EtcdMember, type EtcdStatus, etcdClient } from '../../../kube/etcd/client.ts'
import { peerUrl } from '../manifests/new-manifests.ts'
import { memberFile } from '../paths.ts'
import type { PoolAddress } from '../settings.ts'
import { generationOf } from './etcd.ts'

/** How masters and spares see each other: through etcd's member list, and through keys that no user of the API can reach. */

const folder = '/holdfast/healing/'
const recordKey = `${folder}record`
const reportKey = (host: string): string => `${folder}hosts/${host}`

export const hostReportFormat: Format<HostReport> = jsonFormat(
  object<HostReport>({
    isStandingBy: boolean,
    unfit: optional(string),
    lostData: optional(string),
    fingerprint: optional(string),
    kubernetesVersion: optional(string),
    reaches: listOf(string),
    pause: optional(string),
  }),
)

/** A record that came with a backup belongs to an earlier generation. */
export const healingRecordFormat: Format<HealingRecord & { generation: number }> = jsonFormat(
  object<HealingRecord & { generation: number }>({
    generation: number,
    attempts: number,
    lastLearner: optional(string),
    rejoining: optional(string),
    removed: optional(listOf(string)),
  }),
)

const timeoutMs = 3_000
const silentTimeoutMs = 200
/** A report is written at least this often, and counts as recent for four times as long. */
const reportEveryMs = 5_000

/** One host's etcd, whatever cluster it belongs to. */
export interface Probe extends PoolAddress {
  client: EtcdClient
  status?: EtcdStatus | undefined
  /** Its linearizable member list. Only a voter with a quorum has one. */
  members?: EtcdMember[] | undefined
}

export interface ObservedPool extends Pool {
  members: readonly EtcdMember[]
  /** The member that was asked. */
  client: EtcdClient
  generation: number
  /** @returns false if another agent has changed the record since this observation */
  store(record: HealingRecord): Promise<boolean>
}

export interface PoolObserver {
  probe(): Promise<Probe[]>
  /** @param leastGeneration the latest that this host has seen. @throws EtcdError */
  observe(probes: readonly Probe[], leastGeneration: number): Promise<ObservedPool | undefined>
  report(pool: ObservedPool, report: HostReport): Promise<void>
}

export function poolObserver(self: string, addresses: readonly PoolAddress[]): PoolObserver {
  let clients = { cert: '', all: [] as Probe[] }
  const silent = new Set<string>()
  const changes = new Map<string, { modRevision: number; atMs: number }>()
  let written = { text: '', atMs: 0 }

  /** A renewed certificate gets new clients. */
  async function connect(): Promise<Probe[]> {
    const tls = await readEtcdClientPki()
    if (tls.cert === clients.cert) return clients.all
    for (const { client } of clients.all) client.close()
    const open = ({ address }: PoolAddress): EtcdClient =>
      etcdClient({ ...tls, endpoints: [`https://${address}:${ports.etcd.main.client}`], timeoutMs })
    clients = { cert: tls.cert, all: addresses.map((host) => ({ ...host, client: open(host) })) }
    return clients.all
  }

  /** A report is recent if this agent saw it change recently, so no other host's clock matters. */
  function isRecent(key: string, modRevision: number): boolean {
    const last = changes.get(key)
    if (last?.modRevision !== modRevision)
      changes.set(key, { modRevision, atMs: last ? performance.now() : Number.NEGATIVE_INFINITY })
    return performance.now() - (changes.get(key)?.atMs ?? 0) < 4 * reportEveryMs
  }

  /** A dead host would hold up every tick for seconds. If it answers late, the next tick waits for it again. */
  function probeUnlessSilent(host: Probe): Promise<Probe> {
    const probing = probe(host).then((found) => {
      if (found.status || host.name === self) silent.delete(host.name)
      else silent.add(host.name)
      return found
    })
    return silent.has(host.name) ? Promise.race([probing, sleep(silentTimeoutMs, host)]) : probing
  }

  return {
    probe: async () => Promise.all((await connect()).map(probeUnlessSilent)),
    async observe(probes, leastGeneration) {
      const generation = Math.max(leastGeneration, ...probes.map(generationIn))
      const [source] = probes
        .filter((one) => one.members)
        .sort(
          (one, other) =>
            generationIn(other) - generationIn(one) ||
            Number(other.name === self) - Number(one.name === self),
        )
      if (!source?.members) {
        changes.clear()
        return undefined
      }
      const { client, members: list } = source
      const { items } = await client.range(folder)
      const hosts = probes.map((host): PoolHost => {
        const { value, modRevision = 0 } = items.find(({ key }) => key === reportKey(host.name)) ?? {}
        const report = value ? hostReportFormat.tryParse(value, reportKey(host.name)) : undefined
        const isReporting = isRecent(host.name, modRevision) && report !== undefined
        return { name: host.name, member: describeMember(host, list), report, isReporting }
      })
      const stored = items.find(({ key }) => key === recordKey)
      const record = stored && healingRecordFormat.tryParse(stored.value, recordKey)
      return {
        hosts,
        doubt:
          generationIn(source) < generation
            ? `a recovery has replaced this cluster of etcd. If you have restored it yourself, remove ${memberFile} on every host`
            : whyStranger(probes, list),
        record: record?.generation === generation ? record : emptyRecord,
        members: list,
        client,
        generation,
        store: (next) =>
          client.putIfRevision(
            recordKey,
            healingRecordFormat.write({ ...next, generation }),
            stored?.modRevision ?? 0,
          ),
      }
    },
    async report({ client }, report) {
      const text = hostReportFormat.write(report)
      if (text === written.text && performance.now() - written.atMs < reportEveryMs) return
      await client.put(reportKey(self), text)
      written = { text, atMs: performance.now() }
    },
  }
}

async function probe(host: Probe): Promise<Probe> {
  const [status, list] = await Promise.all([
    host.client.status().catch(() => undefined),
    host.client.memberList().catch(() => undefined),
  ])
  return { ...host, status, members: status && list?.members }
}

/** 0 if it does not answer. */
export const generationIn = ({ status }: Probe): number => (status ? generationOf(status.revision) : 0)

export const memberOf = (host: PoolAddress, members: readonly EtcdMember[]): EtcdMember | undefined =>
  members.find(({ name, peerUrls }) => peerUrls.includes(peerUrl(host)) || name === host.name)

function describeMember(host: Probe, members: readonly EtcdMember[]): PoolMember | undefined {
  const member = memberOf(host, members)
  if (!member) return undefined
  const { id, name, isLearner } = member
  const state = !isLearner ? 'voter' : name === '' ? 'unstarted' : 'learner'
  return { id, state, serves: host.status?.memberId === id && (isLearner || host.members !== undefined) }
}

function whyStranger(hosts: readonly PoolAddress[], members: readonly EtcdMember[]): string | undefined {
  const stranger = members.find((member) => !hosts.some((host) => memberOf(host, [member])))
  return (
    stranger &&
    `the member at ${stranger.peerUrls[0]} belongs to no master or spare. Run \`holdfast update cluster\``
  )
}
