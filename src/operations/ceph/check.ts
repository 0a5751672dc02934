import { messageOf } from '../../base/errors.ts'
import { type CheckOutcome, type CheckResult, failed, outcome } from '../../control-plane/checks/check.ts'
import { type CephCluster, currentStateOf } from '../../core/ceph/health.ts'
import { readCephClusters } from '../../kube/api/ceph.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import type { Cluster } from '../operation.ts'

const heading = { name: 'ceph', title: 'Ceph serves its data' }
/** Most clusters have no Ceph, and must not wait long for an API that is down. */
const undeclaredLimits = { timeoutMs: 2_000 }

/** Empty for a cluster that neither declares Rook nor is seen to have it. Other checks report an API that is down. */
export async function checkCeph(cluster: Cluster): Promise<CheckResult[]> {
  const isDeclared = cluster.declaration.cluster.spec.addons.rook
  try {
    const found = await withAdminApi(cluster, readCephClusters, isDeclared ? {} : undeclaredLimits)
    if (found.length > 0) return [{ ...heading, ...outcomeOf(found, Date.now()) }]
    const missing = 'there is no CephCluster. Run `holdfast update cluster`'
    return isDeclared ? [{ ...heading, ...failed(missing) }] : []
  } catch (error) {
    return isDeclared ? [{ ...heading, ...failed(messageOf(error)) }] : []
  }
}

/** Degraded data is still served, so it is a warning. Pure. */
function outcomeOf(clusters: readonly CephCluster[], nowMs: number): CheckOutcome {
  const { sound, degraded, unchecked, failing } = Object.groupBy(
    clusters.map((one) => findingOf(one, nowMs)),
    ({ kind }) => kind,
  )
  const texts = (some: readonly Finding[] = []): string[] => some.map(({ text }) => text)
  return outcome(texts(failing), texts(sound).join('; '), {
    unchecked: texts(unchecked),
    risks: texts(degraded),
  })
}

interface Finding {
  kind: 'sound' | 'degraded' | 'unchecked' | 'failing'
  text: string
}

function findingOf(cluster: CephCluster, nowMs: number): Finding {
  const { id, setupProblem, reportEveryMs } = cluster
  if (setupProblem) return { kind: 'failing', text: `${id} is not ready: ${setupProblem}` }
  const { is, reason } = currentStateOf(cluster, nowMs)
  if (is === 'sound') return { kind: is, text: `${id} reports ${reason}` }
  if (is !== 'unknown') return { kind: is, text: `${id} is ${is}: ${reason}` }
  const text = `the state of ${id} is unknown: ${reason}`
  return { kind: reportEveryMs === undefined ? 'unchecked' : 'failing', text }
}
