import type { Defragmented } from '../clouds/own-etcd.ts'
import { asStep } from '../common/events.ts'
import { ETCD_NAMES, type EtcdName } from '../spec/types.ts'
import { type EtcdMembers, withEtcdMembers } from './etcd-members.ts'
import { withOperationLock } from './lock.ts'
import { type Operation, openDeclared } from './operation.ts'
import { ownEtcdOf } from './own-etcd.ts'

/** Defragments every member of both etcd clusters, one after the other. */
export async function defragment(operation: Operation, cluster: string): Promise<Defragmented[]> {
  const own = await ownEtcdOf(operation, cluster)
  if (own) {
    return withOperationLock(operation, cluster, () =>
      asStep(operation.report, 'main', `Defragment etcd of ${cluster}`, (progress) =>
        own.defragment(progress),
      ),
    )
  }
  return withMembers(operation, cluster, async (members) => {
    const done: Defragmented[] = []
    for (const etcd of ETCD_NAMES) {
      const title = `Defragment etcd ${etcd} of ${cluster}`
      done.push(
        ...(await asStep(operation.report, etcd, title, (progress) => members.defragment(etcd, progress))),
      )
    }
    return done
  })
}

/** Makes the master in this seat the leader of these etcd clusters. Returns those that there are. */
export async function moveLeader(
  operation: Operation,
  cluster: string,
  seat: string,
  etcds: readonly EtcdName[],
): Promise<readonly EtcdName[]> {
  const own = await ownEtcdOf(operation, cluster)
  if (own) {
    await withOperationLock(operation, cluster, () => own.lead(seat))
    return ['main']
  }
  return withMembers(operation, cluster, async (members) => {
    for (const etcd of etcds) await members.lead(etcd, seat)
    return etcds
  })
}

/** No other operation stops a member meanwhile. */
const withMembers = <T>(
  operation: Operation,
  cluster: string,
  action: (members: EtcdMembers) => Promise<T>,
): Promise<T> =>
  withOperationLock(operation, cluster, async () => {
    const { cloud } = await openDeclared(operation, cluster)
    return withEtcdMembers({ operation, cloud, cluster }, action)
  })
