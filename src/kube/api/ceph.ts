import type { CephCluster } from '../../core/ceph/health.ts'
import type { CephPool } from '../../core/ceph/pools.ts'
import { type KubeApi, KubeApiError, type KubeObject } from './api.ts'
import { collect } from './collect.ts'
import type { Pod } from './objects.ts'

/** Reads Rook's objects. The fields are those of Rook 1.20. */

type Reader = Pick<KubeApi, 'each'>

export const rookGroup = 'ceph.rook.io'
export const poolResources = ['cephblockpools', 'cephfilesystems', 'cephobjectstores'] as const

/** Before Rook replaces a monitor, it finds a node with this pod, which has a monitor's labels but no vote. */
export const isCephCanary = ({ labels }: { labels: Readonly<Record<string, string>> }): boolean =>
  labels['mon_canary'] === 'true'

/** Empty if Rook is not installed. */
const listOfRook = <T, Kept>(api: Reader, resource: string, keep: (object: T) => Kept[]): Promise<Kept[]> =>
  collect(api, `/apis/${rookGroup}/v1/${resource}`, keep).catch((error: unknown) => {
    if (error instanceof KubeApiError && error.status === 404) return []
    throw error
  })

interface ClusterObject extends KubeObject {
  spec?: {
    external?: { enable?: boolean }
    disruptionManagement?: { managePodBudgets?: boolean }
    healthCheck?: { daemonHealth?: { status?: { disabled?: boolean; interval?: string } } }
  }
  status?: {
    phase?: string
    message?: string
    conditions?: { type?: string; status?: string }[]
    ceph?: {
      health?: string
      lastChecked?: string
      details?: Record<string, { message?: string; severity?: string }>
    }
  }
}

/** @throws KubeApiError */
export async function readCephClusters(api: Reader): Promise<CephCluster[]> {
  const objects = await listOfRook(api, 'cephclusters', (one: ClusterObject) => [one])
  return Promise.all(
    objects.map(async (one) => {
      const daemons = (['mon', 'osd'] as const).map((kind) =>
        collect(
          api,
          `/api/v1/namespaces/${one.metadata?.namespace}/pods?labelSelector=app%3Drook-ceph-${kind}`,
          ({ spec }: Pod) => [{ kind, node: spec?.nodeName }],
        ),
      )
      return clusterOf(one, (await Promise.all(daemons)).flat())
    }),
  )
}

const defaultReportEveryMs = 60_000
const unitsMs: Record<string, number> = { h: 3_600_000, m: 60_000, s: 1_000, ms: 1 }

/** A Go duration, such as `1m30s`. */
const durationMs = (text: string): number =>
  [...text.matchAll(/([\d.]+)(ms|h|m|s)/g)].reduce(
    (sum, [, count, unit = '']) => sum + Number(count) * (unitsMs[unit] ?? 0),
    0,
  )

function clusterOf(object: ClusterObject, daemons: CephCluster['daemons']): CephCluster {
  const { metadata, spec, status } = object
  const { disabled, interval = '' } = spec?.healthCheck?.daemonHealth?.status ?? {}
  const { health, lastChecked = '', details = {} } = status?.ceph ?? {}
  const atMs = Date.parse(lastChecked)
  const checks = Object.fromEntries(
    Object.entries(details).map(([code, { message = '' }]) => [code, message]),
  )
  const errors = Object.keys(details).filter((code) => details[code]?.severity === 'HEALTH_ERR')
  return {
    id: `${metadata?.namespace}/CephCluster/${metadata?.name}`,
    isExternal: spec?.external?.enable ?? false,
    managesBudgets: spec?.disruptionManagement?.managePodBudgets ?? false,
    setupProblem: setupProblemOf(object),
    reportEveryMs: disabled ? undefined : durationMs(interval) || defaultReportEveryMs,
    report: health && Number.isFinite(atMs) ? { atMs, health, checks, errors } : undefined,
    daemons,
  }
}

/**
 * The phase is the type of the last condition that Rook has set, so every reconciliation makes it `Progressing`. The
 * condition `Ready` stays once it has been reached, and a failed reconciliation sets `Progressing` to false.
 */
function setupProblemOf({
  status: { phase, message, conditions = [] } = {},
}: ClusterObject): string | undefined {
  const has = (types: RegExp, value: string): boolean =>
    conditions.some(({ type = '', status }) => types.test(type) && status === value)
  if (phase === 'Ready' || phase === 'Connected') return undefined
  const isReconciling = phase === 'Progressing' || phase === 'Connecting'
  return isReconciling && has(/^(Ready|Connected)$/, 'True') && !has(/^Progressing$/, 'False')
    ? undefined
    : (message ?? 'Rook has not reported on it yet')
}

interface PoolSpec {
  failureDomain?: string
  deviceClass?: string
  replicated?: { size?: number; replicasPerFailureDomain?: number }
  erasureCoded?: { dataChunks?: number; codingChunks?: number }
  parameters?: { min_size?: string }
}

interface PoolOwner extends KubeObject {
  spec?: PoolSpec & { metadataPool?: PoolSpec; dataPool?: PoolSpec; dataPools?: PoolSpec[] }
}

const kinds = {
  cephblockpools: 'CephBlockPool',
  cephfilesystems: 'CephFilesystem',
  cephobjectstores: 'CephObjectStore',
}

/** The pools that Rook manages. @throws KubeApiError */
export async function readCephPools(api: Reader): Promise<CephPool[]> {
  const found = poolResources.map((resource) =>
    listOfRook(api, resource, ({ metadata: { namespace = '', name } = {}, spec = {} }: PoolOwner) =>
      [spec, spec.metadataPool, spec.dataPool, ...(spec.dataPools ?? [])].flatMap((pool = {}) =>
        poolOf(namespace, `${kinds[resource]} ${namespace}/${name}`, pool),
      ),
    ),
  )
  return (await Promise.all(found)).flat()
}

/** Rook writes zeros into the kind of redundancy that a pool does not use. */
function poolOf(namespace: string, owner: string, spec: PoolSpec): CephPool[] {
  const { size = 0, replicasPerFailureDomain } = spec.replicated ?? {}
  const { dataChunks = 0, codingChunks = 0 } = spec.erasureCoded ?? {}
  const copies = size || dataChunks + codingChunks
  if (copies === 0) return []
  // Ceph's defaults for `min_size`.
  const usual = size ? Math.ceil(size / 2) : dataChunks + Math.min(1, codingChunks - 1)
  return [
    {
      namespace,
      owner,
      copies,
      minToServe: Number(spec.parameters?.min_size) || usual,
      minToSurvive: size ? 1 : dataChunks,
      failureDomain: spec.failureDomain || 'host',
      copiesPerDomain: replicasPerFailureDomain || 1,
      deviceClass: spec.deviceClass || undefined,
    },
  ]
}
