import type { KubeApi } from '../../kube/api/api.ts'
import { valueAt } from '../../spec/value-at.ts'
import { type AnyObject, collectionOf, without } from './objects.ts'
import { type Step, warned } from './step.ts'

/** Keeps a restored class from becoming the default for every other application. */

const defaultMark = /^(storageclass(\.beta)?|ingressclass)\.kubernetes\.io\/is-default-class$/

const isGlobalDefault = (object: AnyObject): boolean => valueAt(object, ['globalDefault']) === true

const isDefault = (object: AnyObject): boolean =>
  isGlobalDefault(object) ||
  Object.entries(object.metadata.annotations ?? {}).some(
    ([key, value]) => defaultMark.test(key) && value === 'true',
  )

/** Kubernetes uses the newest default StorageClass or IngressClass, and rejects a second default PriorityClass. */
export async function withOneDefault(api: KubeApi, step: Step): Promise<Step> {
  const { action, item, object } = step
  if (action !== 'create' || item.resource.isNamespaced || !isDefault(object)) return step
  const defaults: string[] = []
  await api.each<AnyObject>(collectionOf(item.resource, ''), (one) => {
    if (isDefault(one)) defaults.push(one.metadata.name)
  })
  if (defaults.length === 0) return step
  const annotations = without(object.metadata.annotations, (key) => defaultMark.test(key))
  const ordinary = {
    ...object,
    ...(isGlobalDefault(object) && { globalDefault: undefined }),
    metadata: { ...object.metadata, annotations },
  }
  return warned({ ...step, object: ordinary }, `${defaults.join(', ')} remains the default class`)
}
