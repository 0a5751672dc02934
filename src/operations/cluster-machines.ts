import type { Cloud, Machine } from '../clouds/cloud.ts'
import { HoldfastError } from '../common/errors.ts'
import { clusterNotMade } from './credentials.ts'
import { type Operation, openDeclared } from './operation.ts'

/** @throws HoldfastError `cluster-not-made`, or `cloud-not-there` if the masters have no agents. */
export async function clusterMachines(
  operation: Operation,
  cluster: string,
): Promise<{ cloud: Cloud; masters: Machine[]; workers: Machine[] }> {
  const { cloud } = await openDeclared(operation, cluster)
  if (cloud.administrator) {
    throw new HoldfastError('cloud-not-there', `kubeadm keeps the keys of ${cluster}, not Holdfast`, {
      remedy:
        'Replace them by hand: https://kubernetes.io/docs/tasks/tls/manual-rotation-of-ca-certificates/',
      exitCode: 2,
    })
  }
  const { machines } = await cloud.observe(cluster)
  if (machines.length === 0) throw clusterNotMade(cluster)
  return {
    cloud,
    masters: machines.filter(({ role }) => role === 'master'),
    workers: machines.filter(({ role }) => role !== 'master'),
  }
}
