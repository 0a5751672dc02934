import { messageOf } from '../../base/errors.ts'
import { mapLimit } from '../../base/pool.ts'
import { apiServicesPath } from '../../kube/api/admission.ts'
import { isKubeReason, type KubeApi } from '../../kube/api/api.ts'
import type { ApiService } from '../../kube/api/objects.ts'
import type { KeyValues } from '../../kube/etcd/key-values.ts'
import { isRounded, parseExact } from './exact-json.ts'
import {
  type AnyObject,
  apiVersionOf,
  collectionOf,
  type Item,
  nameOf,
  pathOf,
  type Resource,
  rootOf,
  transientTypes,
  typeOf,
} from './objects.ts'
import { keysNeededFor } from './open/read-etcd.ts'

/** A snapshot, or a live cluster. */
export interface Side {
  api: KubeApi
  /** Snapshots only. */
  etcd?: KeyValues
}

export interface Unreadable {
  /** Such as `secret`, or an API group. */
  type: string
  reason: string
}

export interface Contents {
  /** The resources that the API stores in etcd, including cluster-scoped ones. */
  resources: Resource[]
  /** Undefined if there is no such namespace. */
  namespace: AnyObject | undefined
  items: Item[]
  unreadable: Unreadable[]
}

/** On existing hosts, each connection is an SSH session. */
export const maxConcurrentRequests = 4

interface ResourceList {
  resources: {
    name: string
    singularName?: string
    shortNames?: string[]
    kind: string
    namespaced: boolean
    verbs: string[]
  }[]
}

export const typeOfResource = (resource: Resource): string =>
  typeOf({ apiVersion: apiVersionOf(resource), kind: resource.kind })

/** Lists each resource in its preferred version. Skips aggregated APIs, which store their objects elsewhere. */
export async function discover({ api, etcd }: Side, unreadable: Unreadable[]): Promise<Resource[]> {
  const { items } = await api.list<ApiService>(apiServicesPath)
  const aggregated = items.flatMap(({ spec }) => (spec?.service ? [`${spec.group}/${spec.version}`] : []))
  const custom = items.flatMap(({ metadata, spec }) =>
    metadata?.labels?.['kube-aggregator.kubernetes.io/automanaged'] === 'true' ? [spec?.group] : [],
  )
  const { groups } = await api.get<{ groups: { name: string; versions: { version: string }[] }[] }>('/apis')
  const served = [{ name: '', versions: [{ version: 'v1' }] }, ...groups].flatMap(
    ({ name: group, versions }) =>
      versions.map(({ version }) => ({
        group,
        version,
        apiVersion: [group, version].filter(Boolean).join('/'),
      })),
  )
  const stored = served.filter(({ apiVersion }) => !aggregated.includes(apiVersion))
  const lists = await mapLimit(stored, maxConcurrentRequests, async ({ group, version, apiVersion }) => {
    const { resources } = await api
      .get<ResourceList>(rootOf(apiVersion))
      .catch((error: unknown): ResourceList => {
        // A live cluster's discovery briefly lists a CRD that has just been deleted.
        if (etcd || !isKubeReason(error, 'NotFound'))
          unreadable.push({ type: group, reason: messageOf(error) })
        return { resources: [] }
      })
    return resources
      .filter(({ verbs }) => verbs.includes('list') && verbs.includes('create'))
      .map(({ name: plural, kind, shortNames = [], namespaced }): Resource => {
        const names = [plural, kind.toLowerCase(), ...shortNames]
        return {
          group,
          version,
          plural,
          kind,
          names,
          isNamespaced: namespaced,
          isCustom: custom.includes(group),
        }
      })
  })
  return [...Map.groupBy(lists.flat(), typeOfResource).values()].flatMap((same) => same.slice(0, 1))
}

/** With its large integers and its nulls, for an object that is written back. */
export const getExact = async (api: KubeApi, path: string): Promise<AnyObject> =>
  parseExact(await api.rawGet(path, { accept: 'application/json' }))

/** Adds apiVersion and kind, which list items omit. */
async function listed(api: KubeApi, resource: Resource, namespace: string): Promise<AnyObject[]> {
  const objects: AnyObject[] = []
  const type = { apiVersion: apiVersionOf(resource), kind: resource.kind }
  const options = { keepNulls: resource.isCustom }
  await api.each<AnyObject>(
    collectionOf(resource, namespace),
    (one) => objects.push({ ...one, ...type }),
    options,
  )
  return mapLimit(objects, 1, async (object) =>
    isRounded(object) ? getExact(api, pathOf({ resource, object }, namespace)) : object,
  )
}

/**
 * Custom resources are JSON in etcd, in the version that they were written in. The scratch apiserver could convert them
 * only with a webhook. Empty if they are encrypted.
 */
async function stored(etcd: KeyValues, { group, plural }: Resource, namespace: string): Promise<AnyObject[]> {
  const { items } = await etcd.range(`/registry/${group}/${plural}/${namespace}/`)
  return items.every(({ value }) => value.startsWith('{'))
    ? items.map(({ value }) => parseExact<AnyObject>(value))
    : []
}

/** Reads all objects of a namespace. What cannot be read is listed as unreadable. */
export async function readNamespace({ api, etcd }: Side, name: string): Promise<Contents> {
  const unreadable: Unreadable[] = []
  const namespace = await api.tryGet<AnyObject>(`/api/v1/namespaces/${name}`)
  const resources = await discover({ api, etcd }, unreadable)
  const wanted = resources.filter(
    (one) => namespace && one.isNamespaced && !transientTypes.includes(typeOfResource(one)),
  )
  const lists = await mapLimit(wanted, maxConcurrentRequests, async (resource): Promise<Item[]> => {
    try {
      const raw = etcd && resource.isCustom ? await stored(etcd, resource, name) : []
      return (raw.length > 0 ? raw : await listed(api, resource, name)).map((object) => ({
        resource,
        object,
      }))
    } catch (error) {
      const keys = etcd ? await keysNeededFor(etcd, `/registry/${resource.plural}/${name}/`) : []
      const reason =
        keys.length > 0
          ? `they are encrypted with ${keys.join(', ')}; specify the file with --encryption-config`
          : messageOf(error)
      unreadable.push({ type: typeOfResource(resource), reason })
      return []
    }
  })
  return { resources, namespace, items: lists.flat(), unreadable }
}

/** Rereads the live objects in the snapshot's API versions, so that they can be compared. */
export async function inVersionsOf(
  api: KubeApi,
  past: Contents,
  live: Contents,
  namespace: string,
): Promise<Contents> {
  const versions = new Map(past.items.map(({ object }) => [nameOf(object), object.apiVersion]))
  const items = await mapLimit(live.items, maxConcurrentRequests, async (item): Promise<Item> => {
    const { resource, object } = item
    const apiVersion = versions.get(nameOf(object)) ?? object.apiVersion
    if (apiVersion === object.apiVersion) return item
    const path = pathOf({ resource, object: { ...object, apiVersion } }, namespace)
    // If that version is no longer served, the diff shows it.
    return { resource, object: await getExact(api, path).catch(() => object) }
  })
  return { ...live, items }
}
