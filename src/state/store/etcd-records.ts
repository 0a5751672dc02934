import { jsonFormat } from '../../base/format.ts'
import { listOf, number, object, oneOf, optional, string } from '../../base/shape.ts'
import type { Genesis, MemberRecord, SeatRecord, Stamp } from '../../core/quorum/records.ts'
import type { EtcdName } from '../../spec/types.ts'
import { keys } from './keys.ts'
import { readRecord, type StateStore } from './store.ts'

export const genesisFormat = jsonFormat(
  object<Genesis>({
    uuid: string,
    generation: number,
    attempt: number,
    phase: oneOf('forming', 'formed'),
    founders: listOf(string),
  }),
)

const member = object<MemberRecord>({
  state: oneOf('unused', 'founding', 'learner', 'voter', 'lost'),
  memberId: optional(string),
  volumeId: optional(string),
  epoch: number,
})

export const seatFormat = jsonFormat(
  object<SeatRecord>({
    seat: string,
    group: string,
    zone: string,
    epoch: number,
    nonce: string,
    machine: string,
    address: string,
    members: object({ main: member, events: member }),
    leaving: optional(oneOf(true)),
  }),
)

export const stampFormat = jsonFormat(
  object<Stamp>({
    uuid: string,
    etcd: string,
    seat: string,
    volumeId: string,
    epoch: number,
    generation: number,
    attempt: number,
    memberId: string,
    clusterId: string,
    formed: optional(oneOf(true)),
    founders: optional(listOf(string)),
  }),
)

/** Undefined if this etcd cluster was never bootstrapped. */
export async function readGenesis(
  store: Pick<StateStore, 'get'>,
  cluster: string,
  etcd: EtcdName,
): Promise<Genesis | undefined> {
  return readRecord(store, keys.genesis(cluster, etcd), genesisFormat)
}

/** Every seat that has a record. */
export async function readSeatRecords(store: StateStore, cluster: string): Promise<SeatRecord[]> {
  return (await store.entries(keys.seats(cluster))).map(({ key, value }) => seatFormat.parse(value, key))
}
