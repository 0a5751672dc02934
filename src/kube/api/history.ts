import { isKubeReason, type KubeApi } from './api.ts'

/** Reads objects as they were at an earlier etcd revision, which works until that revision is compacted. */

type Source = Pick<KubeApi, 'each'>

/** Every list has the objects of this revision. */
export const asOf = (api: Source, revision: number): Source => ({
  each: (path, onObject, options) => api.each(path, onObject, { ...options, revision }),
})

/** The revision of the last compaction. The API does not tell it, so this searches back from the current one. */
export async function oldestRevision(api: Source): Promise<number> {
  const list = (source: Source): Promise<string> => source.each('/api/v1/namespaces', () => {}, { most: 1 })
  const exists = (revision: number): Promise<boolean> =>
    list(asOf(api, revision)).then(
      () => true,
      (error: unknown) => (isKubeReason(error, 'Expired') ? false : Promise.reject(error)),
    )
  let oldest = Number(await list(api))
  let step = 1
  for (; step < oldest && (await exists(oldest - step)); step *= 2) oldest -= step
  for (step /= 2; step >= 1; step /= 2) if (step < oldest && (await exists(oldest - step))) oldest -= step
  return oldest
}
