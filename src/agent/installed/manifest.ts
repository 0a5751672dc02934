import { stringifyKubernetesYaml } from '../../base/kubernetes-yaml.ts'
import type { KubeObject } from '../../kube/api/api.ts'

/** The desired state of an object. A field set to `undefined` must be absent. */
export interface Manifest {
  apiVersion: string
  kind: string
  metadata: {
    name: string
    namespace?: string
    labels?: Record<string, string>
    annotations?: Record<string, string | undefined>
  }
  [field: string]: unknown
}

/** Objects that work together, such as those of CoreDNS. */
export interface Component {
  name: string
  isOn: boolean
  /** In the order in which they are created. */
  manifests: readonly Manifest[]
  /** Fields from the cluster spec, by the key of the ConfigMap file that holds them. They override edits. */
  declared?: Record<string, Record<string, unknown>> | undefined
}

/** Who set which fields of an object. */
export interface ManagedFields {
  manager?: string
  operation?: string
  subresource?: string
  fieldsV1?: Record<string, unknown>
}

/** A live object, as returned by the API. */
export interface Found extends KubeObject {
  metadata?: KubeObject['metadata'] & { managedFields?: ManagedFields[] }
}

/** The API path of the collection for this kind and namespace. */
export function collectionOf({ apiVersion, kind, metadata }: Manifest): string {
  const plural = `${kind.toLowerCase().replace(/s$/, 'se').replace(/y$/, 'ie')}s`
  const group = apiVersion.includes('/') ? `/apis/${apiVersion}` : `/api/${apiVersion}`
  const namespace = metadata.namespace === undefined ? '' : `/namespaces/${metadata.namespace}`
  return `${group}${namespace}/${plural}`
}

export const pathOf = (manifest: Manifest): string => `${collectionOf(manifest)}/${manifest.metadata.name}`

export const isWorkload = ({ kind }: Manifest): boolean => kind === 'Deployment' || kind === 'DaemonSet'

/** On kube-proxy's pods: a digest of the declared fields that they started with. */
export const settingsAnnotation = 'holdfast.dev/settings'

export const systemNamespace = 'kube-system'

/** Uses kubeadm's formatting, so that line merges also work on YAML that kubeadm wrote for earlier releases. */
export const yamlText = (value: object): string => stringifyKubernetesYaml(value, { indentSeq: false })

export const configMap = (
  name: string,
  data: Record<string, string>,
  metadata: Partial<Manifest['metadata']> = {},
): Manifest => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name, namespace: systemNamespace, ...metadata },
  data,
})
