import type { ControlPlane } from '../control-plane/control-plane.ts'
import { type EtcdMembers, etcdMembers } from '../kube/etcd/members.ts'
import type { ClusterSpec, Declaration } from '../spec/types.ts'
import { readDeclared } from '../state/declared.ts'
import type { Operation } from './operation.ts'

type Opener = (operation: Operation, cluster: string) => Promise<ControlPlane>

const withSeats: Opener = async (operation, cluster) =>
  (await import('../control-plane/seats/control-plane.ts')).seatControlPlane(operation, cluster)

const openers: Record<ClusterSpec['spec']['cloud'], Opener> = {
  local: withSeats,
  aws: withSeats,
  hosts: async (operation, cluster) => (await operation.hostsCloud()).controlPlane(cluster),
}

/** @throws HoldfastError `cluster-not-found` */
export async function controlPlaneOf(operation: Operation, cluster: string): Promise<ControlPlane> {
  return openControlPlane(operation, (await readDeclared(operation.store, cluster)).declaration)
}

/** The same for a caller that has read the declaration. */
export const openControlPlane = (operation: Operation, { cluster }: Declaration): Promise<ControlPlane> =>
  openers[cluster.spec.cloud](operation, cluster.metadata.name)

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
