import { type Format, jsonFormat } from '../../../base/format.ts'
import { boolean, listOf, mapOf, number, object, oneOf, optional, string } from '../../../base/shape.ts'
import { type HealingRecord, type HostReport, linkStates } from '../../../core/healing/pool.ts'

/** What masters and spares store in etcd, under a prefix that the Kubernetes API does not expose. */

export const healingFolder = '/holdfast/healing/'
export const recordKey = `${healingFolder}record`
export const recoveryKey = `${healingFolder}recovery`
export const reportKey = (host: string): string => `${healingFolder}hosts/${host}`

export const hostReportFormat: Format<HostReport> = jsonFormat(
  object<HostReport>({
    isStandingBy: boolean,
    unfit: optional(string),
    lostData: optional(string),
    fingerprint: optional(string),
    keys: optional(string),
    kubernetesVersion: optional(string),
    zone: optional(string),
    reaches: listOf(string),
    isListening: optional(boolean),
    links: optional(mapOf(oneOf(...linkStates))),
    pause: optional(string),
    doubt: optional(string),
  }),
)

/** A record restored from a snapshot has another generation or cluster ID, or a raft index beyond the new log. */
interface StoredRecord extends HealingRecord {
  generation: number
  clusterId?: string | undefined
  raftIndex?: number | undefined
}

export const healingRecordFormat: Format<StoredRecord> = jsonFormat(
  object<StoredRecord>({
    generation: number,
    clusterId: optional(string),
    raftIndex: optional(number),
    swap: optional(listOf(string)),
    wasComplete: optional(boolean),
    leavesOneVoter: optional(boolean),
    failures: optional(mapOf(number)),
    attempts: number,
    lastLearner: optional(string),
    rejoining: optional(string),
    removed: optional(listOf(string)),
    wasSpread: optional(boolean),
  }),
)

/** A recovery writes this into the cluster that it bootstrapped, so that hosts that were offline follow it. */
export const recoveryRecordFormat: Format<{ clusterId: string }> = jsonFormat(object({ clusterId: string }))

export const recoveredIdIn = (stored: { value: string } | undefined): string | undefined =>
  stored && recoveryRecordFormat.tryParse(stored.value, recoveryKey)?.clusterId
