import { provisioner } from '../../../agent/addons/storage/volumes.ts'
import { installedLabel } from '../../../base/constants.ts'
import { apiServicesPath } from '../../../kube/api/admission.ts'
import type { KubeApi, KubeObject } from '../../../kube/api/api.ts'

/* What Holdfast keeps in the API of a cluster on existing hosts. Changes nothing. */

export interface OwnObjects {
  /** The paths of objects that serve only Holdfast. */
  owned: string[]
  /** Objects that the cluster needs, each with the merge patch that removes Holdfast's labels and annotations. */
  marked: { path: string; patch: object }[]
}

type Listed = KubeObject & { provisioner?: string; metadata?: { managedFields?: { manager?: string }[] } }

const rbac = '/apis/rbac.authorization.k8s.io/v1'
const system = 'namespaces/kube-system'
const storageClasses = '/apis/storage.k8s.io/v1/storageclasses'

/** Where an object may be Holdfast's by its name. */
const named = [
  ...['clusterrolebindings', 'clusterroles', `${system}/rolebindings`, `${system}/roles`].map(
    (one) => `${rbac}/${one}`,
  ),
  `/api/v1/${system}/configmaps`,
  `/apis/coordination.k8s.io/v1/${system}/leases`,
  '/api/v1/nodes',
]

/** Where the add-ons have objects besides. */
const labelled = [
  ...['serviceaccounts', 'services'].map((one) => `/api/v1/${system}/${one}`),
  ...['daemonsets', 'deployments'].map((one) => `/apis/apps/v1/${system}/${one}`),
  apiServicesPath,
  storageClasses,
]

/** A user's object may have such a name too, and a fleet's objects belong to the fleet. Pure. */
function isOwned(collection: string, { metadata, ...object }: Listed): boolean {
  // Without the agents, PVCs of this class would wait forever. Bound volumes do not need it.
  if (collection === storageClasses) return object.provisioner === provisioner
  return (
    !collection.endsWith('/nodes') &&
    /^holdfast[:-](?!fleet-)/.test(metadata?.name ?? '') &&
    !!metadata?.managedFields?.some(({ manager }) => manager?.startsWith('holdfast'))
  )
}

function withoutMarks(entries: Record<string, string> = {}): Record<string, null> {
  const keys = Object.keys(entries).filter((key) => key.startsWith('holdfast.dev/'))
  return Object.fromEntries(keys.map((key) => [key, null]))
}

export async function findOwnObjects(api: Pick<KubeApi, 'each'>): Promise<OwnObjects> {
  const found: OwnObjects = { owned: [], marked: [] }
  for (const collection of [...named, ...labelled]) {
    const query = labelled.includes(collection) ? `?labelSelector=${encodeURIComponent(installedLabel)}` : ''
    await api.each<Listed>(collection + query, (object) => {
      const path = `${collection}/${object.metadata?.name}`
      const [labels, annotations] = [object.metadata?.labels, object.metadata?.annotations].map(withoutMarks)
      if (isOwned(collection, object)) found.owned.push(path)
      else if (Object.keys({ ...labels, ...annotations }).length > 0)
        found.marked.push({ path, patch: { metadata: { labels, annotations } } })
    })
  }
  return found
}

/** `clusterroles/holdfast:storage`, as kubectl accepts it. */
export const shortName = (path: string): string => path.split('/').slice(-2).join('/')
