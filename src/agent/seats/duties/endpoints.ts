import { ports } from '../../../base/constants.ts'
import type { Machine } from '../../../core/inventory.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import type { EndpointSlice } from '../../../kube/api/objects.ts'
import { type EtcdClient, etcdClient } from '../../../kube/etcd/client.ts'
import { readEtcdClientPki } from '../../etcd/client-pki.ts'

const leases = '/registry/masterleases/'

/**
 * A failed apiserver stays among the endpoints of the `kubernetes` Service until its etcd lease expires. This deletes
 * the leases of terminated machines immediately, and the remaining apiservers then remove the endpoints. Source:
 * k8s.io/kubernetes pkg/controlplane/reconcilers/lease.go.
 * @action remove-dead-nodes
 */
export async function pruneEndpoints(
  api: Pick<KubeApi, 'tryGet'>,
  machines: readonly Pick<Machine, 'role' | 'address'>[],
  openEtcd: () => Promise<EtcdClient> = ownEtcd,
): Promise<void> {
  const slice = await api.tryGet<EndpointSlice>(
    '/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes',
  )
  const masters = new Set(machines.filter(({ role }) => role === 'master').map(({ address }) => address))
  const listed = slice?.endpoints?.flatMap(({ addresses }) => addresses) ?? []
  const stale = listed.filter((address) => !masters.has(address))
  if (stale.length === 0 || masters.size === 0) return
  const etcd = await openEtcd()
  try {
    for (const address of stale) await etcd.delete(`${leases}${address}`)
  } finally {
    etcd.close()
  }
}

async function ownEtcd(): Promise<EtcdClient> {
  const endpoints = [`https://127.0.0.1:${ports.etcd.main.client}`]
  return etcdClient({ endpoints, ...(await readEtcdClientPki()) })
}
