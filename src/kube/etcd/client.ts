import { type EtcdConnection, type Gateway, openGateway } from './gateway.ts'
import { hashKv, type KvHash } from './hash.ts'
import { type EtcdId, idFromWire, idToWire } from './ids.ts'
import { type KeyValues, keyValues, wholeDatabaseMs } from './key-values.ts'

export { EtcdError, type EtcdErrorKind } from './errors.ts'
export type { EtcdConnection, EtcdIdentity } from './gateway.ts'

export interface EtcdMember {
  id: EtcdId
  /** Empty until the member has started for the first time. */
  name: string
  peerUrls: string[]
  clientUrls: string[]
  isLearner: boolean
}

export interface EtcdStatus {
  clusterId: EtcdId
  memberId: EtcdId
  /** `0000000000000000` if the member has no leader. */
  leaderId: EtcdId
  version: string
  dbSizeBytes: number
  dbSizeInUseBytes: number
  /** 0 before etcd 3.6. */
  quotaBytes: number
  revision: number
  raftTerm: number
  raftIndex: number
  raftAppliedIndex: number
  isLearner: boolean
  errors: string[]
}

export interface EtcdAlarm {
  memberId: EtcdId
  type: 'NONE' | 'NOSPACE' | 'CORRUPT'
}

export interface EtcdClient extends KeyValues {
  /** With `linearizable: false`, the member responds from local state, which works without quorum. */
  memberList(options?: { linearizable?: boolean }): Promise<{ clusterId: EtcdId; members: EtcdMember[] }>
  memberAdd(member: { peerUrls: string[]; isLearner?: boolean }): Promise<EtcdMember>
  memberRemove(id: EtcdId): Promise<void>
  memberUpdate(id: EtcdId, peerUrls: string[]): Promise<void>
  memberPromote(id: EtcdId): Promise<void>
  /** Status of the responding member. */
  status(): Promise<EtcdStatus>
  alarms(): Promise<EtcdAlarm[]>
  disarm(alarm: EtcdAlarm): Promise<void>
  /** Hash of all keys up to `revision` (0: all). Members with the same data have the same hash. */
  hashKv(revision?: number, timeoutMs?: number): Promise<KvHash>
  /** Must be sent to the leader. */
  moveLeader(target: EtcdId): Promise<void>
  /** Blocks the member while it runs. Defragment one member at a time. */
  defragment(timeoutMs?: number): Promise<void>
  /** In Prometheus' text format. */
  metrics(): Promise<string>
  close(): void
}

/** A thin client for etcd's JSON gateway. Every error is an EtcdError. */
export function etcdClient(connection: EtcdConnection): EtcdClient {
  const gateway = openGateway(connection)
  const metrics = (): Promise<string> => gateway.text('/metrics')
  return {
    ...membership(gateway),
    ...maintenance(gateway),
    ...keyValues(gateway),
    metrics,
    close: gateway.close,
  }
}

/** The gateway omits zeros, empty values and false. 64-bit numbers are strings. */
interface WireMember {
  ID?: string
  name?: string
  peerURLs?: string[]
  clientURLs?: string[]
  isLearner?: boolean
}

interface WireHeader {
  cluster_id?: string
  member_id?: string
  revision?: string
}

const memberFromWire = (member: WireMember): EtcdMember => ({
  id: idFromWire(member.ID),
  name: member.name ?? '',
  peerUrls: member.peerURLs ?? [],
  clientUrls: member.clientURLs ?? [],
  isLearner: member.isLearner ?? false,
})

function membership(gateway: Gateway) {
  return {
    async memberList(options: { linearizable?: boolean } = {}) {
      const answer = await gateway.call<{ header?: WireHeader; members?: WireMember[] }>(
        '/v3/cluster/member/list',
        {
          linearizable: options.linearizable ?? true,
        },
      )
      return {
        clusterId: idFromWire(answer.header?.cluster_id),
        members: (answer.members ?? []).map(memberFromWire),
      }
    },
    async memberAdd(member: { peerUrls: string[]; isLearner?: boolean }) {
      const answer = await gateway.call<{ member?: WireMember }>('/v3/cluster/member/add', {
        peerURLs: member.peerUrls,
        isLearner: member.isLearner ?? false,
      })
      return memberFromWire(answer.member ?? {})
    },
    async memberRemove(id: EtcdId) {
      await gateway.call('/v3/cluster/member/remove', { ID: idToWire(id) })
    },
    async memberUpdate(id: EtcdId, peerURLs: string[]) {
      await gateway.call('/v3/cluster/member/update', { ID: idToWire(id), peerURLs })
    },
    async memberPromote(id: EtcdId) {
      await gateway.call('/v3/cluster/member/promote', { ID: idToWire(id) })
    },
  }
}

interface WireStatus {
  header?: WireHeader
  version?: string
  dbSize?: string
  dbSizeInUse?: string
  dbSizeQuota?: string
  leader?: string
  raftIndex?: string
  raftTerm?: string
  raftAppliedIndex?: string
  errors?: string[]
  isLearner?: boolean
}

function maintenance(gateway: Gateway) {
  return {
    async status(): Promise<EtcdStatus> {
      const answer = await gateway.call<WireStatus>('/v3/maintenance/status')
      return {
        clusterId: idFromWire(answer.header?.cluster_id),
        memberId: idFromWire(answer.header?.member_id),
        leaderId: idFromWire(answer.leader),
        version: answer.version ?? '',
        dbSizeBytes: Number(answer.dbSize ?? 0),
        dbSizeInUseBytes: Number(answer.dbSizeInUse ?? 0),
        quotaBytes: Number(answer.dbSizeQuota ?? 0),
        revision: Number(answer.header?.revision ?? 0),
        raftTerm: Number(answer.raftTerm ?? 0),
        raftIndex: Number(answer.raftIndex ?? 0),
        raftAppliedIndex: Number(answer.raftAppliedIndex ?? 0),
        isLearner: answer.isLearner ?? false,
        errors: answer.errors ?? [],
      }
    },
    async alarms(): Promise<EtcdAlarm[]> {
      const answer = await gateway.call<{ alarms?: { memberID?: string; alarm?: EtcdAlarm['type'] }[] }>(
        '/v3/maintenance/alarm',
        { action: 'GET' },
      )
      return (answer.alarms ?? []).map((alarm) => ({
        memberId: idFromWire(alarm.memberID),
        type: alarm.alarm ?? 'NONE',
      }))
    },
    async disarm(alarm: EtcdAlarm) {
      await gateway.call('/v3/maintenance/alarm', {
        action: 'DEACTIVATE',
        memberID: idToWire(alarm.memberId),
        alarm: alarm.type,
      })
    },
    hashKv: (revision = 0, timeoutMs = wholeDatabaseMs) => hashKv(gateway, revision, timeoutMs),
    async moveLeader(target: EtcdId) {
      await gateway.call('/v3/maintenance/transfer-leadership', { targetID: idToWire(target) })
    },
    async defragment(timeoutMs = 60_000) {
      await gateway.call('/v3/maintenance/defragment', {}, timeoutMs)
    },
  }
}
