import { systemLeases } from '../../control-plane/checks/controller-leases.ts'
import { controllers } from '../../core/quorum/components.ts'
import { generationOf } from '../../core/quorum/records.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import type { Lease } from '../../kube/api/objects.ts'

/**
 * A rebuild stops every controller-manager and scheduler, but the new ones would wait for the restored Leases to expire.
 * This releases only those that nothing has written in the new generation, so it never takes one from a running leader.
 */
export async function releaseStaleLeases(api: Pick<KubeApi, 'each' | 'patch'>): Promise<void> {
  const leases: Lease[] = []
  const revision = await api.each<Lease>(systemLeases, (lease) => void leases.push(lease))
  for (const { metadata: { name, resourceVersion } = {} } of leases) {
    const isStale = generationOf(Number(resourceVersion)) < generationOf(Number(revision))
    if (isStale && controllers.some((controller) => controller === name))
      await api.patch(`${systemLeases}/${name}`, {
        metadata: { resourceVersion },
        spec: { holderIdentity: '' },
      })
  }
}
