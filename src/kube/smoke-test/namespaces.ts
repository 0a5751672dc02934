import { until } from '../../base/until.ts'
import { isKubeReason, type KubeApi, type KubeObject } from '../api/api.ts'
import type { Namespace } from '../api/objects.ts'
import { obstaclesOf, whyStuck } from './causes.ts'
import { type Finding, failure, pass, refusal, warning } from './findings.ts'
import { lifetimeSeconds, runLabel, smokeTestLabel } from './objects.ts'

const namespaces = '/api/v1/namespaces'
const template = { metadata: { generateName: 'holdfast-trial-', labels: { [smokeTestLabel]: 'true' } } }
/** Periodic tests reuse this namespace. It lacks the prefix of temporary ones, so no release's sweep deletes it. */
export const sharedNamespace = 'holdfast-trial'
const sharedPath = `${namespaces}/${sharedNamespace}`
/** While namespace deletion is stuck, smoke tests must not keep creating more. */
const maxLeftovers = 4

export const pathOf = ({ metadata }: Namespace): string => `${namespaces}/${metadata?.name}`

export const policiesOf = (namespace: string): string =>
  `/apis/networking.k8s.io/v1/namespaces/${namespace}/networkpolicies`

export const createNamespace = (api: KubeApi): Promise<Namespace> => api.create(namespaces, template)

const isBlockedOnlyByDiscovery = (namespace: Namespace): boolean =>
  obstaclesOf(namespace)
    .map(({ type }) => type)
    .join() === 'NamespaceDeletionDiscoveryFailure'

/**
 * While an aggregated API is down, Kubernetes empties a namespace but does not remove it. The smoke test creates
 * nothing in that API, so finalizing is safe. The controller deletes pods first, and the rest only once they are gone.
 */
async function release(api: KubeApi, namespace: Namespace): Promise<void> {
  if (!isBlockedOnlyByDiscovery(namespace)) return
  if ((await api.list(`${pathOf(namespace)}/serviceaccounts`)).items.length > 0) return
  const finalizers = namespace.spec?.finalizers?.filter((name) => name !== 'kubernetes')
  const released = { ...namespace, apiVersion: 'v1', kind: 'Namespace', spec: { finalizers } }
  await api.replace(`${pathOf(namespace)}/finalize`, released)
}

/** Deletes a smoke test namespace and waits until it is gone. */
export async function deleteNamespace(
  api: KubeApi,
  namespace: Namespace,
  wait: { timeoutMs: number; signal?: AbortSignal },
): Promise<Finding> {
  let left: Namespace | undefined
  try {
    await api.delete(pathOf(namespace))
    const isDecided = async (): Promise<boolean> => {
      left = await api.tryGet<Namespace>(pathOf(namespace))
      return !left || isBlockedOnlyByDiscovery(left) || wait.signal?.aborted === true
    }
    await until(isDecided, { timeoutMs: wait.timeoutMs, everyMs: 200 })
  } catch (error) {
    return refusal('deleting a namespace', error)
  }
  if (!left) return pass('created and deleted')
  // The next sweep tries again.
  await release(api, left).catch(() => {})
  return failure(whyStuck(left))
}

/** The objects of killed smoke tests. Ages come from the apiserver's clock, so a running test is never affected. */
async function expired<T extends KubeObject>(api: KubeApi, objects: readonly T[]): Promise<T[]> {
  if (objects.length === 0) return []
  const createdMs = ({ metadata }: KubeObject): number => Date.parse(metadata?.creationTimestamp ?? '')
  const nowMs = createdMs(await api.create(`${namespaces}?dryRun=All`, template))
  return objects.filter((one) => nowMs - createdMs(one) > lifetimeSeconds * 1000)
}

const isOwn = (namespace: Namespace | undefined): boolean =>
  namespace?.metadata?.labels?.[smokeTestLabel] !== undefined

/** Creates the shared namespace if it is missing. @returns a finding if it cannot be used */
export async function ensureSharedNamespace(api: KubeApi): Promise<Namespace | Finding> {
  const create = () =>
    api
      .create<Namespace>(namespaces, {
        metadata: { name: sharedNamespace, labels: template.metadata.labels },
      })
      .catch((error: unknown) =>
        isKubeReason(error, 'AlreadyExists') ? api.get<Namespace>(sharedPath) : Promise.reject(error),
      )
  const namespace = (await api.tryGet<Namespace>(sharedPath)) ?? (await create())
  if (!isOwn(namespace))
    return warning(`skipped: namespace ${sharedNamespace} lacks the label ${smokeTestLabel}`)
  if (!namespace.metadata?.deletionTimestamp) return namespace
  await release(api, namespace)
  return warning(`skipped: namespace ${sharedNamespace} is terminating`)
}

/** Does not wait until it is gone. */
export async function deleteSharedNamespace(api: KubeApi): Promise<void> {
  const namespace = await api.tryGet<Namespace>(sharedPath)
  if (!namespace || !isOwn(namespace)) return
  await (namespace.metadata?.deletionTimestamp ? release(api, namespace) : api.delete(sharedPath))
}

/** Deletes one run's objects from the shared namespace, or else those of killed runs. The next run retries failures. */
export async function emptySharedNamespace(api: KubeApi, run?: string): Promise<void> {
  const labelSelector = encodeURIComponent(run ? `${runLabel}=${run}` : runLabel)
  await Promise.allSettled(
    [`${sharedPath}/pods`, `${sharedPath}/services`, policiesOf(sharedNamespace)].map(async (path) => {
      const { items } = await api.list(`${path}?labelSelector=${labelSelector}`)
      for (const { metadata } of run ? items : await expired(api, items))
        await api.delete(`${path}/${metadata?.name}`)
    }),
  )
}

/**
 * Deletes the temporary namespaces of killed smoke tests.
 * @returns why no further smoke test should start, if too many namespaces are stuck
 */
export async function sweep(api: KubeApi): Promise<Finding | undefined> {
  const { items } = await api.list<Namespace>(
    `${namespaces}?labelSelector=${encodeURIComponent(smokeTestLabel)}`,
  )
  const own = items.filter(({ metadata }) => metadata?.name?.startsWith(template.metadata.generateName))
  const staying: Finding[] = []
  for (const namespace of await expired(api, own)) {
    try {
      if (!namespace.metadata?.deletionTimestamp) await api.delete(pathOf(namespace))
      else if (isBlockedOnlyByDiscovery(namespace)) await release(api, namespace)
      else staying.push(failure(whyStuck(namespace)))
    } catch (error) {
      staying.push(refusal('deleting a namespace', error))
    }
  }
  return staying.length >= maxLeftovers ? staying[0] : undefined
}
