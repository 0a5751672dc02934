import type { EtcdMembers } from '../kube/etcd/members.ts'
import { etcdMembers } from '../kube/etcd/members.ts'
import type { Cluster } from './operation.ts'

/** Lets `action` change the members of etcd. */
export async function withEtcdMembers<T>(
  cluster: Cluster,
  action: (members: EtcdMembers) => Promise<T>,
): Promise<T> {
  const members = etcdMembers(await (await cluster.controlPlane()).etcdAccess())
  try {
    return await action(members)
  } finally {
    members.close()
  }
}
