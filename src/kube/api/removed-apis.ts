import { compareVersions } from '../../spec/kubernetes-version.ts'
import type { KubeApi, KubeObject } from './api.ts'
import { collect } from './collect.ts'
import { type DeprecatedApi, deprecatedApis } from './metrics.ts'

/** Finds what still uses an API that a Kubernetes version removes. */

const flowControl = ['flowschemas', 'prioritylevelconfigurations']

/**
 * The removed APIs that were served by default, and that have lasting objects. Later beta APIs are off by default.
 * Source: the Deprecated API Migration Guide.
 */
const removed: DeprecatedApi[] = (
  [
    ['1.25', 'batch', 'v1beta1', ['cronjobs']],
    ['1.25', 'discovery.k8s.io', 'v1beta1', ['endpointslices']],
    ['1.25', 'autoscaling', 'v2beta1', ['horizontalpodautoscalers']],
    ['1.25', 'policy', 'v1beta1', ['poddisruptionbudgets', 'podsecuritypolicies']],
    ['1.25', 'node.k8s.io', 'v1beta1', ['runtimeclasses']],
    ['1.26', 'autoscaling', 'v2beta2', ['horizontalpodautoscalers']],
    ['1.26', 'flowcontrol.apiserver.k8s.io', 'v1beta1', flowControl],
    ['1.27', 'storage.k8s.io', 'v1beta1', ['csistoragecapacities']],
    ['1.29', 'flowcontrol.apiserver.k8s.io', 'v1beta2', flowControl],
    ['1.32', 'flowcontrol.apiserver.k8s.io', 'v1beta3', flowControl],
  ] as const
).flatMap(([removedIn, group, version, resources]) =>
  resources.map((resource) => ({ group, version, resource, removedIn })),
)

/** These are upgraded with the cluster. */
const ownManagers = /^(kube-apiserver|kube-controller-manager|api-priority-and-fairness-.*)$/

export interface RemovedApiUse extends DeprecatedApi {
  /** `NAMESPACE/NAME (CLIENT)` of those that were last written through it. */
  objects: string[]
}

interface Managed extends KubeObject {
  metadata?: KubeObject['metadata'] & { managedFields?: { apiVersion?: string; manager?: string }[] }
}

type Reader = Pick<KubeApi, 'tryGet' | 'each'>

export const groupVersionOf = ({ group, version }: DeprecatedApi): string =>
  group ? `${group}/${version}` : version

/** Another version that serves the same objects. A request to the old one would count as a use. */
async function successorOf(
  api: Reader,
  { group, resource }: DeprecatedApi,
  served: string[],
): Promise<string | undefined> {
  for (const version of served) {
    const found = await api.tryGet<{ resources?: { name: string }[] }>(`/apis/${group}/${version}`)
    if (found?.resources?.some(({ name }) => name === resource)) return version
  }
  return undefined
}

async function useOf(api: Reader, old: DeprecatedApi, isRequested: boolean): Promise<RemovedApiUse[]> {
  const { group, version, resource } = old
  const { versions = [] } = (await api.tryGet<{ versions?: { version: string }[] }>(`/apis/${group}`)) ?? {}
  const served = versions.map((one) => one.version)
  if (!served.includes(version)) return isRequested ? [{ ...old, objects: [] }] : []
  const successor = await successorOf(
    api,
    old,
    served.filter((one) => one !== version),
  )
  const objects = await collect(
    api,
    `/apis/${group}/${successor ?? version}/${resource}`,
    ({ metadata }: Managed) => {
      const entry = metadata?.managedFields?.find(
        ({ apiVersion, manager = '' }) => apiVersion === groupVersionOf(old) && !ownManagers.test(manager),
      )
      const name = [metadata?.namespace, metadata?.name].filter(Boolean).join('/')
      return entry || !successor ? [`${name} (${entry?.manager ?? 'unknown client'})`] : []
    },
  )
  // The garbage collector watches every kind, so requests prove nothing for one that has no other version.
  return objects.length > 0 || (isRequested && successor) ? [{ ...old, objects }] : []
}

/**
 * Apiservers forget their requests when they restart, as in every upgrade, so this also reads the objects' managed fields.
 * @param metrics the lines of every apiserver's `/metrics`
 */
export async function removedApiUses(
  api: Reader,
  metrics: readonly string[],
  version: string,
): Promise<RemovedApiUse[]> {
  const keyOf = (one: DeprecatedApi): string => `${groupVersionOf(one)} ${one.resource}`
  const requested = deprecatedApis(metrics)
  const candidates = [...new Map([...removed, ...requested].map((one) => [keyOf(one), one])).values()]
  const uses = candidates
    .filter(({ removedIn }) => compareVersions(removedIn, version) <= 0)
    .map((old) => useOf(api, old, requested.map(keyOf).includes(keyOf(old))))
  return (await Promise.all(uses)).flat()
}
