import type { ControlPlane } from '../clouds/control-plane.ts'
import { type EtcdMembers, etcdMembers } from '../etcd/members.ts'
import type { ClusterSpec } from '../spec/types.ts'
import { readDeclared } from './base/declared.ts'
import type { Operation } from './operation.ts'

type Opener = (operation: Operation, cluster: string) => Promise<ControlPlane>

const withSeats: Opener = async (operation, cluster) =>
  (await import('./seats/control-plane.ts')).seatControlPlane(operation, cluster)

const openers: Record<ClusterSpec['spec']['cloud'], Opener> = {
  local: withSeats,
  aws: withSeats,
  hosts: async (operation, cluster) => (await operation.hostsCloud()).controlPlane(cluster),
}

/** @throws HoldfastError `cluster-not-found` */
export async function controlPlaneOf(operation: Operation, cluster: string): Promise<ControlPlane> {
  const { declaration } = await readDeclared(operation.store, cluster)
  return openers[declaration.cluster.spec.cloud](operation, cluster)
}

/** Lets `action` change the members of etcd. */
export async function withEtcdMembers<T>(
  { operation, cluster }: { operation: Operation; cluster: string },
  action: (members: EtcdMembers) => Promise<T>,
): Promise<T> {
  const members = etcdMembers(await (await controlPlaneOf(operation, cluster)).etcdAccess())
  try {
    return await action(members)
  } finally {
    members.close()
  }
}
