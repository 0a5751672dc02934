import { valueAt } from '../../spec/value-at.ts'
import type { KubeApi } from '../api/api.ts'

/** An operator's resource that owns pods. */
export interface Owner {
  uid: string
  /** There is no common field for this, so it may be unknown. */
  replicas: number | undefined
}

/**
 * Undefined if it has been deleted.
 * @param key `NAMESPACE/KIND/NAME`
 */
export async function readOwner(
  api: Pick<KubeApi, 'tryGet'>,
  apiVersion: string,
  key: string,
): Promise<Owner | undefined> {
  const [namespace, kind, name] = key.split('/')
  const group = `${apiVersion.includes('/') ? '/apis' : '/api'}/${apiVersion}`
  const served = await api.tryGet<{ resources: { kind: string; name: string; namespaced: boolean }[] }>(group)
  const resource = served?.resources.find((one) => one.kind === kind && !one.name.includes('/'))
  if (!resource) return undefined
  const owner = await api.tryGet(
    `${group}${resource.namespaced ? `/namespaces/${namespace}` : ''}/${resource.name}/${name}`,
  )
  if (!owner || owner.metadata?.deletionTimestamp) return undefined
  const counts = ['replicas', 'instances', 'size'].map((field) => valueAt(owner, ['spec', field]))
  // Strimzi lists its pods.
  const pods = valueAt(owner, ['spec', 'pods'])
  return {
    uid: owner.metadata?.uid ?? '',
    replicas: Array.isArray(pods) ? pods.length : counts.find((count) => typeof count === 'number'),
  }
}
