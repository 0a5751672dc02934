import { unimplemented } from '../../base/system/grpc.ts'
import { EtcdError } from './errors.ts'
import type { Gateway } from './gateway.ts'
import { numberField, parseMessage } from './protobuf.ts'

export type KvHash = Record<'hash' | 'hashRevision' | 'compactRevision', number>

interface HashResponse {
  header?: { revision?: string | number }
  hash?: number
  hash_revision?: string
  compact_revision?: string | bigint
}

/** Before 3.5.10, the JSON gateway has no path for this method (etcd-io/etcd#16490). */
async function overGrpc(gateway: Gateway, revision: number, timeoutMs: number): Promise<HashResponse> {
  const response = parseMessage(
    await gateway.rpc('/etcdserverpb.Maintenance/HashKV', numberField(1, revision), timeoutMs),
  )
  const [header] = response?.messages(1) ?? []
  if (!response || !header) throw new Error('etcd sent an invalid hash')
  return {
    header: { revision: header.number(3) },
    hash: response.number(2),
    compact_revision: BigInt.asIntN(64, response.bigint(3)),
  }
}

/** @throws EtcdError */
export async function hashKv(gateway: Gateway, revision: number, timeoutMs: number): Promise<KvHash> {
  const answer = await gateway
    .call<HashResponse>('/v3/maintenance/hashkv', { revision: String(revision) }, timeoutMs)
    .catch((error: unknown) => {
      if (error instanceof EtcdError && error.grpcCode === unimplemented)
        return overGrpc(gateway, revision, timeoutMs)
      throw error
    })
  return {
    hash: answer.hash ?? 0,
    // etcd 3.5 does not return the revision that it hashed.
    hashRevision: Number(answer.hash_revision ?? (revision || answer.header?.revision) ?? 0),
    compactRevision: Number(answer.compact_revision ?? 0),
  }
}
