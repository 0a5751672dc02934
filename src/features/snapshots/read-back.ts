import { HoldfastError, succeeds } from '../../base/errors.ts'
import { mapLimit } from '../../base/pool.ts'
import { KubeApiError } from '../../kube/api/api-transport.ts'
import type { Operation } from '../../operations/operation.ts'
import type { ReadBack } from '../../operations/recovery/salvage.ts'
import { apiVersionOf, collectionOf, type Resource, rootOf } from './objects.ts'
import { closeSnapshots, type OpenSnapshot, openSnapshot } from './open/open.ts'
import { discover, maxConcurrentRequests, typeOfResource } from './read-namespace.ts'
import { snapshotInFile } from './snapshot.ts'

/** The resources that etcd has under another name. */
const storedAs: Record<string, string> = {
  nodes: 'minions',
  services: 'services/specs',
  endpoints: 'services/endpoints',
  ingresses: 'ingress',
  replicationcontrollers: 'controllers',
  apiservices: 'apiregistration.k8s.io/apiservices',
  customresourcedefinitions: 'apiextensions.k8s.io/customresourcedefinitions',
}

/** Has a scratch apiserver decode every object of a salvaged snapshot. */
export async function readBack(
  operation: Operation,
  file: string,
  encryption: string | undefined,
): Promise<ReadBack> {
  if (process.platform !== 'linux') throw new HoldfastError('snapshot-not-opened', 'That requires Linux.')
  const owner = `salvage-${process.pid}`
  const snapshot = { ...(await snapshotInFile(file, encryption)), title: 'the salvaged data', cluster: owner }
  const open = await openSnapshot(operation, snapshot, undefined)
  try {
    const found: ReadBack = { objects: 0, undecodable: [], unchecked: [] }
    // Both API groups of Events list the same objects.
    const resources = (await discover(open, [])).filter(({ group }) => group !== 'events.k8s.io')
    for (const resource of resources) {
      const all = `${rootOf(apiVersionOf(resource))}/${resource.plural}`
      if (await succeeds(open.api.each(all, () => found.objects++))) continue
      // A custom resource may need its conversion webhook.
      const keys = resource.isCustom ? [] : await undecodableIn(open, resource)
      if (keys.length > 0) found.undecodable.push(...keys)
      else found.unchecked.push(typeOfResource(resource))
    }
    return found
  } finally {
    open.release()
    await closeSnapshots(operation, owner)
  }
}

/** One such object makes the whole list fail. */
async function undecodableIn({ api, etcd }: OpenSnapshot, resource: Resource): Promise<string[]> {
  const prefix = `/registry/${storedAs[resource.plural] ?? resource.plural}/`
  const { items } = await etcd.range(prefix, { keysOnly: true })
  const failed = await mapLimit(items, maxConcurrentRequests, ({ key }) => {
    const [name = '', namespace = ''] = key.slice(prefix.length).split('/').reverse()
    return api.get(`${collectionOf(resource, namespace)}/${encodeURIComponent(name)}`).then(
      () => [],
      (error: unknown) => (error instanceof KubeApiError && error.status === 500 ? [key] : []),
    )
  })
  const keys = failed.flat()
  // Without its key, a sound object fails too.
  const isEncrypted = await mapLimit(keys, 1, async (key) =>
    (await etcd.get(key))?.value.startsWith('k8s:enc:'),
  )
  return keys.filter((_, at) => !isEncrypted[at])
}
