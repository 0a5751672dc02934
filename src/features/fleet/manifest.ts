import type { KubeObject } from '../../kube/api/api.ts'

/** A whole object of Kubernetes, as it is applied. */
export interface Manifest {
  apiVersion: string
  kind: string
  metadata: NonNullable<KubeObject['metadata']> & { name: string }
}

export type Fields = Record<string, unknown>

const groupOf = ({ apiVersion }: Manifest): string =>
  apiVersion.includes('/') ? (apiVersion.split('/')[0] ?? '') : ''

const isOneOf =
  (...kinds: string[]) =>
  (object: Manifest): boolean =>
    kinds.includes(`${groupOf(object)}/${object.kind}`)

/** An operator may keep data for such an object. */
export const isCustom = (object: Manifest): boolean =>
  groupOf(object).includes('.') && !groupOf(object).endsWith('.k8s.io')

/** These stay on every member, because deleting one deletes data. */
export const holdsData = isOneOf(
  '/Namespace',
  '/PersistentVolumeClaim',
  '/PersistentVolume',
  'apiextensions.k8s.io/CustomResourceDefinition',
)

export const isService = isOneOf('/Service')

export const isWorkload = isOneOf('apps/Deployment', 'apps/StatefulSet', 'apps/DaemonSet')

/** The base of an application is on every member and never moves. With its Services, the front door needs no hub. */
export const isBase = (object: Manifest): boolean => holdsData(object) || isService(object)

export const namespaceOf = ({ metadata }: Manifest): string => metadata.namespace ?? 'default'

/** `Deployment shop/web`. Objects without a namespace of their own have none here. */
export const describeObject = ({ kind, metadata: { namespace, name } }: Manifest): string =>
  `${kind} ${namespace === undefined ? '' : `${namespace}/`}${name}`

/** Equal for the same object in two versions of its API. */
export const objectId = (object: Manifest): string =>
  [groupOf(object), object.kind, namespaceOf(object), object.metadata.name].join('/')

export const workloadPaths = (objects: readonly Manifest[]): string[] =>
  objects
    .filter(isWorkload)
    .map(
      (one) => `/apis/apps/v1/namespaces/${namespaceOf(one)}/${one.kind.toLowerCase()}s/${one.metadata.name}`,
    )
