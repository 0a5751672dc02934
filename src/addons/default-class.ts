import type { Manifest } from '../agent/installed/manifest.ts'
import type { KubeObject } from '../controlplane/api.ts'

export const storageClasses = '/apis/storage.k8s.io/v1/storageclasses'
const isDefault = 'storageclass.kubernetes.io/is-default-class'
/** Kubernetes still reads this one, too. */
const isDefaultBeta = 'storageclass.beta.kubernetes.io/is-default-class'

export const isDefaultClass = ({ metadata }: KubeObject): boolean =>
  [isDefault, isDefaultBeta].some((name) => metadata?.annotations?.[name] === 'true')

/**
 * Of several default classes Kubernetes takes the newest, so an add-on's class is the default only while no other one
 * is. Pure.
 * @param defaults names of the default classes; undefined while they are unknown, and then the class has to wait.
 */
export const yieldingDefault = (
  manifests: readonly Manifest[],
  defaults: readonly string[] | undefined,
): Manifest[] =>
  manifests.flatMap((manifest) => {
    const { kind, metadata } = manifest
    if (kind !== 'StorageClass' || defaults?.every((name) => name === metadata.name)) return [manifest]
    const annotations = { ...metadata.annotations, [isDefault]: undefined }
    return defaults ? [{ ...manifest, metadata: { ...metadata, annotations } }] : []
  })
