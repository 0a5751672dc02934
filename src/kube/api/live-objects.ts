import { messageOf } from '../../base/errors.ts'
import { once } from '../../base/once.ts'
import { mapLimit } from '../../base/pool.ts'
import type { NamedObject, OwnedClaim, Unknown } from '../../core/stored-data.ts'
import type { KubeApi } from './api.ts'
import { collect } from './collect.ts'
import type { Pod } from './objects.ts'

type Reader = Pick<KubeApi, 'each' | 'tryGet'>

export interface Resource {
  name: string
  kind: string
  namespaced: boolean
}

interface LiveObject extends NamedObject {
  metadata?: NamedObject['metadata'] & {
    uid?: string
    ownerReferences?: { apiVersion: string; kind: string; name: string }[]
  }
}

interface StatefulSet extends LiveObject {
  spec?: { volumeClaimTemplates?: NamedObject[] }
}

const claimsPath = '/api/v1/persistentvolumeclaims'
const requestsAtOnce = 10

interface Lookup {
  resourceOf(object: NamedObject): Promise<Resource | undefined>
  get(object: NamedObject): Promise<LiveObject | undefined>
}

function lookupIn(api: Reader): Lookup {
  const read = once((path: string) => api.tryGet<LiveObject & { resources?: Resource[] }>(path))
  const baseOf = ({ apiVersion = '' }: NamedObject): string =>
    `${apiVersion.includes('/') ? '/apis' : '/api'}/${apiVersion}`
  const resourceOf: Lookup['resourceOf'] = async (object) =>
    (await read(baseOf(object)))?.resources?.find(
      ({ kind, name }) => kind === object.kind && !name.includes('/'),
    )
  return {
    resourceOf,
    async get(object) {
      const { namespace, name } = object.metadata ?? {}
      const resource = name && (await resourceOf(object))
      if (!resource) return undefined
      const place = resource.namespaced ? `/namespaces/${namespace}` : ''
      return read(`${baseOf(object)}${place}/${resource.name}/${encodeURIComponent(name)}`)
    },
  }
}

/** Returns a memoized function that gets an object of any kind by name, or undefined if it does not exist. */
export const objectGetter = (api: Reader): Lookup['get'] => lookupIn(api).get

export const namespacesWithClaims = async (api: Reader): Promise<Set<string | undefined>> =>
  new Set(await collect(api, claimsPath, ({ metadata }: NamedObject) => [metadata?.namespace]))

/** The PVCs that have owners, for the `dataLoss` of a machine or a drain. Never throws. */
export function readOwnedClaims(api: Reader): Promise<OwnedClaim[] | Unknown> {
  const lookup = lookupIn(api)
  return readClaims(api, async (claim) => ({
    owners: await ancestorsOf(claim, (object) => ownersOf(object, lookup)),
  }))
}

/** Like `readOwnedClaims`, for a change of arbitrary objects. It also follows namespaces, CRDs and StatefulSets. */
export function readDependentClaims(api: Reader): Promise<OwnedClaim[] | Unknown> {
  const lookup = lookupIn(api)
  const parentsOf = async (object: LiveObject): Promise<LiveObject[]> => [
    ...(await ownersOf(object, lookup)),
    ...(await ownedContainersOf(object, lookup)),
  ]
  let sets: ReturnType<typeof readOperatedSets> | undefined
  return readClaims(api, async (claim) => {
    sets ??= readOperatedSets(api)
    const set = (await sets).get(nameOf(claim).replace(/-\d+$/, ''))
    return {
      owners: await ancestorsOf(claim, parentsOf),
      ...(set && { scaledBy: await ancestorsOf(set, (object) => ownersOf(object, lookup)) }),
    }
  })
}

const nameOf = ({ metadata }: NamedObject): string => `${metadata?.namespace}/${metadata?.name}`

async function readClaims(
  api: Reader,
  describe: (claim: LiveObject) => Promise<Omit<OwnedClaim, 'claim'>>,
): Promise<OwnedClaim[] | Unknown> {
  try {
    const claims = await collect(api, claimsPath, (claim: LiveObject) => [withOwnersOnly(claim)])
    const described = await mapLimit(claims, requestsAtOnce, async (claim) => ({
      claim: nameOf(claim),
      ...(await describe(claim)),
    }))
    return described.filter(({ owners, scaledBy }) => owners.length > 0 || scaledBy)
  } catch (error) {
    return { unknown: messageOf(error).split('\n')[0] ?? '' }
  }
}

const withOwnersOnly = ({
  metadata: { namespace = '', name = '', ownerReferences = [] } = {},
}: LiveObject): LiveObject => ({ metadata: { namespace, name, ownerReferences } })

/** The StatefulSets that have an owner, by the `NAMESPACE/NAME` of their PVCs without the ordinal. */
const readOperatedSets = async (api: Reader): Promise<Map<string, LiveObject>> =>
  new Map(
    await collect(api, '/apis/apps/v1/statefulsets', (set: StatefulSet) => {
      const { namespace, name, ownerReferences } = set.metadata ?? {}
      return ((ownerReferences && set.spec?.volumeClaimTemplates) ?? []).map(
        ({ metadata }) => [`${namespace}/${metadata?.name}-${name}`, withOwnersOnly(set)] as const,
      )
    }),
  )

async function ancestorsOf(
  object: LiveObject,
  parentsOf: (object: LiveObject) => Promise<LiveObject[]>,
): Promise<NamedObject[]> {
  // Iterating a Set also visits entries added during the loop, and terminates even with ownership cycles.
  const chain = new Set([object])
  for (const child of chain)
    for (const parent of await parentsOf(child)) if (!isEphemeralVolumeOf(parent, object)) chain.add(parent)
  return [...chain].slice(1)
}

async function ownersOf({ metadata = {} }: LiveObject, { get }: Lookup): Promise<LiveObject[]> {
  const { namespace = '', ownerReferences = [] } = metadata
  const owners = ownerReferences.map(({ apiVersion, kind, name }) =>
    get({ apiVersion, kind, metadata: { namespace, name } }),
  )
  return (await Promise.all(owners)).filter((owner) => owner !== undefined)
}

/** An object is also deleted with its namespace or CRD, and the garbage collector deletes those with their owners. */
async function ownedContainersOf(object: LiveObject, { get, resourceOf }: Lookup): Promise<LiveObject[]> {
  const { apiVersion = '', metadata: { namespace = '' } = {} } = object
  const group = /^(.+\..+)\//.exec(apiVersion)?.[1]
  const name = group ? `${(await resourceOf(object))?.name}.${group}` : ''
  const found = await Promise.all([
    get({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace } }),
    get({ apiVersion: 'apiextensions.k8s.io/v1', kind: 'CustomResourceDefinition', metadata: { name } }),
  ])
  return found.flatMap((one) => (one?.metadata?.ownerReferences ? one : []))
}

/** Such a PVC is meant to be deleted with its pod. Any other PVC that a pod owns may hold data. */
const isEphemeralVolumeOf = (owner: LiveObject, { metadata }: LiveObject): boolean =>
  owner.kind === 'Pod' &&
  ((owner as Pod).spec?.volumes ?? []).some(
    ({ name, ephemeral }) => ephemeral && metadata?.name === `${owner.metadata?.name}-${name}`,
  )
