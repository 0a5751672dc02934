import { error, InvalidInputError } from '../../base/errors.ts'
import { kubeApi } from '../../kube/api/api.ts'
import { groupVersionOf, removedApiUses } from '../../kube/api/removed-apis.ts'
import { truncated } from '../../spec/nearest.ts'
import type { Cluster } from '../operation.ts'

const maxNames = 10

/**
 * Finds upgrade blockers: clients of APIs that the new version removes, unless `force` is set, and etcd
 * members that are too old for the new etcd.
 * @throws InvalidInputError with each API and the objects last written through it.
 */
export async function refuseUnsafeUpgrade(
  cluster: Cluster,
  version: string,
  { force }: { force: boolean },
): Promise<void> {
  const controlPlane = await cluster.controlPlane()
  await controlPlane.checkUpgrade(version)
  if (force) return
  const { machines } = await cluster.cloud.observe(cluster.name)
  const masters = machines.filter(({ role, state }) => role === 'master' && state === 'running')
  const apis = await Promise.all(masters.map(async (master) => kubeApi(await controlPlane.apiserver(master))))
  try {
    const metrics = await Promise.all(apis.map((api) => api.rawGet('/metrics')))
    const uses = apis[0] ? await removedApiUses(apis[0], metrics.join('\n').split('\n'), version) : []
    if (uses.length === 0) return
    throw new InvalidInputError(
      `Clients of ${cluster.name} use APIs that Kubernetes ${version} no longer serves`,
      uses.map(({ objects, ...old }) =>
        error(
          `${old.resource} in ${groupVersionOf(old)}`,
          `Kubernetes ${old.removedIn} removes this API, and clients use it${objects.length > 0 ? ` for ${truncated(objects, maxNames).join(', ')}` : ''}`,
          'Update these clients.',
        ),
      ),
      'Apiservers and objects remember earlier requests. Use --force if the clients have been updated since.',
    )
  } finally {
    for (const api of apis) api.close()
  }
}
