import { messageOf } from '../../base/errors.ts'
import type { EtcdClient } from '../../kube/etcd/client.ts'
import { compareMembers } from '../../kube/etcd/compare.ts'
import type { EtcdName } from '../../spec/types.ts'
import { comparingPart, dataPart } from '../../state/store/heartbeats.ts'
import type { AgentContext } from '../context.ts'

/** A new etcd cluster is busy at first. */
export const firstComparisonMs = 2 * 60_000
/** How often to call a round. It repeats a comparison that failed, or found a mismatch that an operator may repair. */
export const comparisonTickMs = 60_000
/** A comparison makes the members read all their keys. */
const everyMs = 30 * 60_000
/** A member applies no writes while it hashes, so a repetition waits this many times as long as the last round took. */
const restFactor = 30

export interface Voter {
  name: string
  client: Pick<EtcdClient, 'alarms' | 'status' | 'hashKv' | 'close'>
}

export interface DataComparer {
  /** Compares if that is due, and closes the clients. Never throws. */
  tick(voters: () => Promise<Voter[]>): Promise<void>
  /** Withdraws the reports, because another master compares now. */
  forget(): void
}

/** Reports etcd members whose data differs, and etcd's CORRUPT alarm. An operator decides which data is right. */
export function dataComparer(
  etcd: EtcdName,
  { reportWaiting }: Pick<AgentContext, 'reportWaiting'>,
  now: () => number = () => performance.now(),
): DataComparer {
  let dueMs = 0
  return {
    async tick(voters) {
      if (now() < dueMs) return
      const beganMs = now()
      let isSettled = false
      try {
        const difference = await findDifference(await voters())
        reportWaiting(dataPart(etcd), difference)
        reportWaiting(comparingPart(etcd), undefined)
        isSettled = !difference
      } catch (error) {
        // Other parts report unreachable members, so this fails no check.
        reportWaiting(comparingPart(etcd), messageOf(error))
      }
      dueMs = now() + (isSettled ? everyMs : Math.min(everyMs, restFactor * (now() - beganMs)))
    },
    forget() {
      dueMs = 0
      for (const part of [dataPart(etcd), comparingPart(etcd)]) reportWaiting(part, undefined)
    },
  }
}

async function findDifference(members: readonly Voter[]): Promise<string | undefined> {
  try {
    const alarms = (await members[0]?.client.alarms()) ?? []
    const difference = members.length > 1 ? await compareMembers(members) : undefined
    return (
      difference ??
      (alarms.some(({ type }) => type === 'CORRUPT') ? 'etcd has raised the CORRUPT alarm' : undefined)
    )
  } finally {
    for (const { client } of members) client.close()
  }
}
