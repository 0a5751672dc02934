import type { EtcdClient } from '../../kube/etcd/client.ts'
import { findWastedSpace, type LastAttempt } from '../../kube/etcd/space.ts'
import type { EtcdName } from '../../spec/types.ts'
import type { Gate } from '../actions/gate.ts'
import { recordEvent } from '../events/record.ts'

interface Limits {
  quotaBytes: number
  autoDefrag: boolean | undefined
}

/**
 * Defragments the members of one etcd cluster, and reclaims space when it is full.
 * @returns one round, which closes the clients. It throws if etcd stays full, or a member is not defragmented.
 */
export function spaceKeeper(
  etcd: EtcdName,
  gate: Gate,
): (clients: readonly EtcdClient[], limits: Limits) => Promise<void> {
  const last: LastAttempt = {}
  const report = (what: string): void => recordEvent('EtcdDefragmented', `etcd ${etcd}: ${what}`)
  return async (clients, { quotaBytes, autoDefrag }) => {
    try {
      const { obstacle, remedy } = await findWastedSpace(clients, quotaBytes, last, { autoDefrag, report })
      if (remedy) Object.assign(last, { revision: undefined, reason: undefined })
      await gate.attempt('defragment-etcd', remedy, etcd)
      const why = obstacle ?? (remedy && last.reason)
      if (why) throw new Error(why)
    } finally {
      for (const client of clients) client.close()
    }
  }
}
