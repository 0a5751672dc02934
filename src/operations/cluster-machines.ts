import type { Cloud } from '../clouds/cloud.ts'
import type { Machine } from '../core/inventory.ts'
import { clusterNotMade } from '../state/declared.ts'
import type { Cluster } from './operation.ts'

/** @throws HoldfastError `cluster-not-made`, or `cloud-not-there` if kubeadm keeps its keys. */
export async function clusterMachines(
  cluster: Cluster,
): Promise<{ cloud: Cloud; masters: Machine[]; workers: Machine[] }> {
  const { cloud } = cluster
  const controlPlane = await cluster.controlPlane()
  controlPlane.checkRotation()
  const { machines } = await cloud.observe(cluster.name)
  if (machines.length === 0) throw clusterNotMade(cluster.name)
  return {
    cloud,
    masters: machines.filter(({ role }) => role === 'master'),
    workers: machines.filter(({ role }) => role !== 'master'),
  }
}
