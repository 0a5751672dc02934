import { parseAllDocuments } from 'yaml'
import type { Problem } from '../../base/errors.ts'
import { mapLimit } from '../../base/pool.ts'
import { isObject } from '../../base/shape.ts'
import { lostData } from '../../core/plan/consent.ts'
import {
  dataLoss,
  describeLoss,
  isCustom,
  isSameObject,
  type Loss,
  titleOf,
} from '../../core/plan/data-loss.ts'
import type { NamedObject } from '../../core/stored-data.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { namespacesWithClaims, objectGetter, readDependentClaims } from '../../kube/api/live-objects.ts'
import { releaseId } from '../../spec/charts/types.ts'
import { isNetworkPreset } from '../../spec/networking.ts'
import { valueAt } from '../../spec/value-at.ts'
import { type HelmContext, type Rendered, renderInstall, renderUpgrade } from './helm.ts'
import type { ResolvedChart } from './inputs.ts'
import { readRendered } from './releases.ts'

/*
 * What Helm deletes. `uninstall` looks for the annotation `keep` in its stored manifest, and `upgrade` on the live
 * object. In a manifest, it reads the annotations of each document, and not those of a List's items.
 * Source: pkg/action/resource_policy.go, pkg/kube/client.go and pkg/release/v1/util/manifest_sorter.go in Helm.
 */

type Named = { namespace: string; name: string }

const path = 'cluster.spec.charts'
const requestsAtOnce = 10

const isKept = ({ metadata }: NamedObject): boolean =>
  metadata?.annotations?.['helm.sh/resource-policy'] === 'keep'

const isStatefulSet = ({ kind }: NamedObject): boolean => kind === 'StatefulSet'

/** Warns of the data that is deleted with a release. */
export async function removalLosses(api: KubeApi, release: Named): Promise<Problem[]> {
  const { namespace, name } = release
  const stored = await readRendered(api, release, 'newest')
  const hooks = hooksOf(stored, namespace, 'delete')
  const listed = objectsIn(stored.manifest, namespace, (document) => !isKept(document))
  const deleted = await liveOf(api, [...listed, ...hooks])
  const withClaims = await namespacesWithClaims(api)
  const losses = [
    ...dataLoss({ objects: deleted, claims: await readDependentClaims(api) }),
    ...byFinalizers(deleted, withClaims),
    // Such a hook exists to delete things, and nothing shows which.
    ...(withClaims.size > 0 ? hooks.filter(runsPods).map(byHook) : []),
  ]
  const lost = [isNetworkPreset(name) && 'a pod network', describeLoss(losses)].filter(Boolean)
  if (lost.length === 0) return []
  const remedy = `To keep the release without declaring it, run \`kubectl label secret -n ${namespace} -l owner=helm,name=${name} holdfast.dev/managed-\` first.`
  return [lostData(path, `removing ${releaseId(release)} deletes ${lost.join('; ')}`, remedy)]
}

/**
 * Warns of the data that an upgrade or installation deletes. An installation replaces the hooks of an earlier one.
 * Helm runs only if the release has data, or the cluster has PVCs.
 * @throws HelmError if the chart cannot be rendered
 */
export async function deployLosses(
  api: KubeApi,
  context: HelmContext,
  resolved: ResolvedChart,
  verb: 'install' | 'upgrade',
): Promise<Problem[]> {
  const { chart } = resolved
  const stored = verb === 'upgrade' ? await readRendered(api, chart, 'deployed') : {}
  const before = objectsIn(stored.manifest, chart.namespace)
  const withClaims = await namespacesWithClaims(api)
  const claims = withClaims.size > 0 ? await readDependentClaims(api) : []
  const all = [...before, ...hooksOf(stored, chart.namespace, '')]
  const hasData =
    withClaims.size > 0 ||
    dataLoss({ objects: all, claims }).length > 0 ||
    // A StatefulSet may get another retention policy.
    all.some(isStatefulSet)
  if (!hasData) return []
  const rendered = await (verb === 'upgrade' ? renderUpgrade : renderInstall)(context, resolved)
  const wanted = objectsIn(rendered.manifest, chart.namespace)
  const hooks = hooksOf(rendered, chart.namespace, verb)
  const dropped = await liveOf(
    api,
    before.filter((object) => !findIn(wanted, object)),
  )
  const deleted = [...dropped.filter((object) => !isKept(object)), ...(await liveOf(api, hooks))]
  // Helm reverts changes that were made with kubectl or by an autoscaler. Reverting a bound volume deletes nothing.
  const changed = (await liveOf(api, wanted.filter(controlsData))).filter(
    (object) => valueAt(object, ['status', 'phase']) !== 'Bound',
  )
  const staying = [...before.filter((one) => findIn(wanted, one) && !findIn(changed, one)), ...changed]
  const remaining = wanted.map((object) => {
    const live = findIn(changed, object)
    return live ? (applied(live, findIn(before, object), object) as NamedObject) : object
  })
  const lost = describeLoss([
    ...dataLoss({ objects: [...staying, ...deleted], remaining, claims }),
    ...byFinalizers(deleted, withClaims),
    ...(withClaims.size > 0 ? hooks.filter(deletesVolumes).map(byHook) : []),
  ])
  if (lost === '') return []
  const remedy =
    'Check its values and version. An upgrade keeps objects that have the annotation helm.sh/resource-policy=keep, unless they are hooks.'
  const doing = verb === 'upgrade' ? 'upgrading' : 'installing'
  return [lostData(chart.path, `${doing} ${releaseId(chart)} deletes ${lost}`, remedy)]
}

const controlsData = (object: NamedObject): boolean =>
  isStatefulSet(object) || object.kind === 'PersistentVolume' || isCustom(object)

const findIn = (objects: readonly NamedObject[], object: NamedObject): NamedObject | undefined =>
  objects.find((one) => isSameObject(object, one))

/** A live value after server-side apply, which only changes the fields that the chart sets, or has stopped setting. */
function applied(live: unknown, stored: unknown, wanted: unknown): unknown {
  const at = (key: string | number): unknown =>
    applied(valueAt(live, [key]), valueAt(stored, [key]), valueAt(wanted, [key]))
  if (Array.isArray(wanted)) return wanted.map((_, index) => at(index))
  if (isObject(wanted) && isObject(live))
    return Object.fromEntries(Object.keys({ ...live, ...wanted }).map((key) => [key, at(key)]))
  return wanted ?? ((stored ?? undefined) === undefined ? live : undefined)
}

/** Helm deletes a hook's object before or after it runs, unless it is a CRD. */
function hooksOf({ hooks }: Rendered, namespace: string, verb: string): NamedObject[] {
  const runs = ({ metadata }: NamedObject): boolean =>
    String(metadata?.annotations?.['helm.sh/hook']).toLowerCase().includes(`-${verb}`)
  return (hooks ?? [])
    .flatMap(({ manifest }) => objectsIn(manifest, namespace, runs))
    .filter(({ kind }) => kind !== 'CustomResourceDefinition')
}

const runsPods = ({ kind }: NamedObject): boolean => kind === 'Job' || kind === 'Pod'

const deletesVolumes = (hook: NamedObject): boolean =>
  runsPods(hook) &&
  /\bdelete\b.*\b(pvcs?|pvs?|persistentvolume\w*)\b/i.test(JSON.stringify(valueAt(hook, ['spec']) ?? ''))

const byHook = (hook: NamedObject): Loss => ({ kind: 'hook', name: titleOf(hook) })

/** An operator's finalizer may delete PVCs that its resource does not own. */
const byFinalizers = (deleted: readonly NamedObject[], withClaims: ReadonlySet<unknown>): Loss[] =>
  deleted
    .filter((object) => isCustom(object) && !object.apiVersion?.includes('.k8s.io/'))
    .filter((object) => valueAt(object, ['metadata', 'finalizers', 0]) !== undefined)
    .filter(({ metadata }) =>
      metadata?.namespace ? withClaims.has(metadata.namespace) : withClaims.size > 0,
    )
    .map((object) => ({ kind: 'custom', name: titleOf(object) }))

/** Returns the live versions of the objects that still exist. */
async function liveOf(api: KubeApi, objects: readonly NamedObject[]): Promise<NamedObject[]> {
  const live = await mapLimit(objects, requestsAtOnce, objectGetter(api))
  return live.filter((object) => object !== undefined)
}

/** Helm has accepted this text, so an error from our parser is no reason to skip an object. */
function objectsIn(
  manifest: string | undefined,
  namespace: string,
  includes: (document: NamedObject) => boolean = () => true,
): NamedObject[] {
  const flatten = (value: unknown): NamedObject[] => {
    if (!isObject(value)) return []
    if (String(value['kind']).endsWith('List') && Array.isArray(value['items']))
      return value['items'].flatMap(flatten)
    const { metadata } = value as NamedObject
    return [{ ...value, metadata: { ...metadata, namespace: metadata?.namespace || namespace } }]
  }
  const documents = parseAllDocuments(manifest ?? '', { uniqueKeys: false, merge: true, logLevel: 'silent' })
  return documents
    .map((document): unknown => document.toJS({ maxAliasCount: -1 }))
    .filter(isObject)
    .filter(includes)
    .flatMap(flatten)
}
