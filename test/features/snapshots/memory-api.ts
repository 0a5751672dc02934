import { collectionOf, nameOf, rootOf } from '../../../src/features/snapshots/objects.ts'
import { KubeApiError } from '../../../src/kube/api/api.ts'

const namespaced = {
  v1: 'ConfigMap PersistentVolumeClaim Pod Secret Service ServiceAccount',
  'apps/v1': 'Deployment',
  'batch/v1': 'CronJob Job',
  'rbac.authorization.k8s.io/v1': 'Role RoleBinding',
  'example.com/v1': 'Scaler',
}
const clusterWide = {
  v1: 'Namespace PersistentVolume',
  'admissionregistration.k8s.io/v1': 'ValidatingWebhookConfiguration',
  'apiextensions.k8s.io/v1': 'CustomResourceDefinition',
  'networking.k8s.io/v1': 'IngressClass',
  'rbac.authorization.k8s.io/v1': 'ClusterRole ClusterRoleBinding',
  'scheduling.k8s.io/v1': 'PriorityClass',
  'storage.k8s.io/v1': 'StorageClass',
}
const resources = [namespaced, clusterWide].flatMap((kinds) =>
  Object.entries(kinds).flatMap(([apiVersion, list]) =>
    list.split(' ').map((kind) => ({
      apiVersion,
      kind,
      plural: kind.toLowerCase() + (kind.endsWith('s') ? 'es' : 's'),
      isNamespaced: kinds === namespaced,
    })),
  ),
)
const resourceOf = (kind: string) => resources.find((one) => one.kind === kind)

/** @param path `NAME` or `NAMESPACE/NAME` */
export function of(kind: string, path: string, rest = {}, metadata = {}) {
  const [name, namespace] = path.split('/').reverse()
  const { apiVersion } = resourceOf(kind)
  return { apiVersion, kind, metadata: { name, namespace, uid: `${kind} ${path}`, ...metadata }, ...rest }
}

/** An API with discovery that serves these objects. It only records writes, by `nameOf`. */
export function memoryApi(objects) {
  const groups = [...new Set(resources.map((one) => one.apiVersion))].filter((one) => one !== 'v1')
  const served = new Map<string, object>([
    ['/apis', { groups: groups.map((one) => ({ name: one.split('/')[0], versions: [{ version: 'v1' }] })) }],
  ])
  for (const [apiVersion, all] of Map.groupBy(resources, (one) => one.apiVersion))
    served.set(rootOf(apiVersion), {
      resources: all.map(({ plural, kind, isNamespaced }) => ({
        name: plural,
        kind,
        namespaced: isNamespaced,
        verbs: ['list', 'create'],
      })),
    })
  const listsOf = ({ kind, apiVersion, metadata }) => [
    collectionOf(resourceOf(kind), metadata.namespace, apiVersion),
    `${rootOf(apiVersion)}/${resourceOf(kind).plural}`,
  ]
  for (const one of objects) served.set(`${listsOf(one)[0]}/${one.metadata.name}`, one)
  const get = async (path: string) => {
    if (!served.has(path)) throw new KubeApiError(404, 'NotFound', `${path} not found`)
    return structuredClone(served.get(path))
  }
  const written = new Map()
  const write = async (_path: string, object) => void written.set(nameOf(object), object)
  const custom = { 'kube-aggregator.kubernetes.io/automanaged': 'true' }
  return {
    written,
    get,
    tryGet: async (path: string) => structuredClone(served.get(path)),
    rawGet: async (path: string) => JSON.stringify(await get(path)),
    list: async () => ({ items: [{ metadata: { labels: custom }, spec: { group: 'example.com' } }] }),
    async each(path: string, visit) {
      for (const one of objects) if (listsOf(one).includes(path.split('?')[0])) visit(structuredClone(one))
    },
    create: write,
    replace: write,
  }
}
