import { HoldfastError, messageOf } from '../../base/errors.ts'
import { asWait, type Progress } from '../../base/events.ts'
import { until } from '../../base/until.ts'
import {
  type CephCluster,
  type CephObstacle,
  isAffected,
  type LeavingNode,
  obstacleTo,
} from '../../core/ceph/health.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { readCephClusters } from '../../kube/api/ceph.ts'
import { isReady, type Node } from '../../kube/api/objects.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import { acceptsOutageOf, type Cluster, type Operation, throwIfStopped } from '../operation.ts'

export const cephWait = {
  /** Ceph takes about 30 seconds to notice that an OSD is gone, so an earlier report may not show the last step. */
  settleMs: 45_000,
  everyMs: 2_000,
  /** Rook reports once a minute, so even a healthy cluster would miss a much shorter limit. */
  minTimeoutMs: 3 * 60_000,
}
const defaultTimeoutMs = 15 * 60_000
const requestLimits = { timeoutMs: 10_000 }

interface Request {
  /** Default: a node that is in service. */
  nodes?: readonly string[]
  /** Those of them that do not come back. */
  removed?: readonly string[]
  timeoutMs?: number | undefined
  /** Whether it may go on if the API cannot be read, as when the step is what repairs the API. */
  mayLackApi?: boolean
}

type Obstacle = CephObstacle & { id?: string }

/** Keeps nodes up while Ceph's data is degraded, or its state is unknown. Rook need not be in the cluster spec. */
export interface CephGate {
  /** Waits for a new, sound report from each Ceph cluster. @returns why that did not come in time */
  obstacle(request: Request): Promise<Obstacle | undefined>
  /** @throws HoldfastError `storage-degraded` */
  pass(request: Request & { nodes: readonly string[] }): Promise<void>
}

export function openCephGate(operation: Operation, cluster: () => Cluster): CephGate {
  /** Undefined until the API has been read. */
  let hasCeph: boolean | undefined

  async function read(api: KubeApi, request: Request) {
    const all = (await readCephClusters(api)).filter(({ id }) => !acceptsOutageOf(operation, id))
    hasCeph = all.length > 0
    const nodes = hasCeph ? await readNodes(api, request) : []
    return { nodes, affected: all.filter((one) => isAffected(one, nodes)) }
  }

  async function obstacle(request: Request) {
    const { timeoutMs = defaultTimeoutMs, mayLackApi } = request
    const settledAtMs = performance.now() + cephWait.settleMs
    const outdated = new Map<string, { atMs: number | undefined; isSettled: boolean }>()
    function outdatedAtMs({ id, report }: CephCluster): number | undefined {
      if (!outdated.get(id)?.isSettled)
        outdated.set(id, { atMs: report?.atMs, isSettled: performance.now() >= settledAtMs })
      return outdated.get(id)?.atMs
    }
    const look = (mayPassUnread = false): Promise<Obstacle | undefined> =>
      withAdminApi(cluster(), (api) => read(api, request), requestLimits).then(
        ({ nodes, affected }) =>
          affected.flatMap((one) => {
            const found = obstacleTo(one, nodes, outdatedAtMs(one))
            return found ? { ...found, id: one.id } : []
          })[0],
        (error: unknown) =>
          mayPassUnread || hasCeph === false
            ? undefined
            : { reason: `the state of Ceph cannot be read: ${messageOf(error)}` },
      )
    let found = await look(mayLackApi)
    if (!found || found.finalRemedy) return found
    const limit = { timeoutMs: Math.max(timeoutMs, cephWait.minTimeoutMs), everyMs: cephWait.everyMs }
    const isOver = async (progress: Progress): Promise<boolean> => {
      throwIfStopped(operation)
      found = await look()
      if (found) progress(found.reason)
      return !found || found.finalRemedy !== undefined
    }
    await asWait(
      operation.report,
      'ceph',
      "Check Ceph's health",
      (progress) => until(() => isOver(progress), limit),
      () => !found,
    )
    return found
  }

  return {
    obstacle,
    async pass(request) {
      const found = await obstacle(request)
      if (!found) return
      const message = `Did not take down ${request.nodes.join(', ')}, because ${found.reason}`
      throw new HoldfastError('storage-degraded', message, { remedy: remedyFor(found) })
    },
  }
}

async function readNodes(api: KubeApi, { nodes: names, removed = [] }: Request): Promise<LeavingNode[]> {
  if (!names) return [{ name: '', isReady: true, isCordoned: false, isRemoved: false }]
  return Promise.all(
    names.map(async (name) => {
      const node = await api.tryGet<Node>(`/api/v1/nodes/${name}`)
      return {
        name,
        isReady: !!node && isReady(node),
        isCordoned: node?.spec?.unschedulable ?? false,
        isRemoved: removed.includes(name),
      }
    }),
  )
}

function remedyFor({ id, finalRemedy }: Obstacle): string {
  if (!id) return 'Rerun the command once the API responds. --cloudonly skips this check and the drain.'
  const usual = `Check \`kubectl -n ${id.split('/')[0]} describe cephcluster\` and that Rook's operator runs. Uncordon Ceph's nodes, purge the OSDs of machines that are gone, and let Ceph recover; --drain-timeout allows more time`
  return `${finalRemedy ?? usual}. Then rerun the command. To go on at the risk of losing data, add --accept-outage ${id}.`
}
