import type { Taint } from '../api/objects.ts'
import { tolerates } from '../drain/pods.ts'
import { poolNeedsOf } from './ceph.ts'
import { type Loss, nodeFilters, rejections } from './filters.ts'
import { isOsd } from './operators.ts'
import type { ApplicationFacts } from './read.ts'
import type { Replica } from './replica.ts'
import { schedulerFor } from './schedule.ts'
import { type Snapshot, snapshotOf } from './snapshot.ts'
import { isDns, quorumOf, type Workload, workloadsOf } from './workloads.ts'

/** What a planned drain or taint does to the applications. Pure. */

/** Such as `shop/web`, with the reason why its pods cannot start on other nodes. */
export interface Disrupted {
  name: string
  obstacle?: string | undefined
}

const nameOf = ({ namespace, name }: Pick<Replica, 'namespace' | 'name'>): string => `${namespace}/${name}`
const isMovable = ({ owner }: Replica): boolean => !['DaemonSet', 'Node'].includes(owner.kind)
const isApplication = ({ namespace }: Pick<Replica, 'namespace'>): boolean => namespace !== 'kube-system'

/** @returns why `count` of these pods may not start once they have left these nodes, or undefined if they would */
export function placer(snapshot: Snapshot, nodes: readonly string[]) {
  // An evicted pod is deleted, as after fencing.
  const loss: Loss = { snapshot, kind: 'node', lost: new Set(nodes), isFenced: true }
  const schedule = schedulerFor(loss, () => false)
  const reasons: Record<string, string> = rejections('node')
  const hasOther = snapshot.nodes.some(({ name, isReady }) => isReady && !nodes.includes(name))
  return (pods: readonly Replica[], count: number): string | undefined => {
    if (!hasOther) return 'there is no other node'
    // Pods with different volumes, as in a StatefulSet, are not interchangeable.
    const placements = [...Map.groupBy(pods, ({ claims }) => claims).values()].map((same) =>
      schedule(same as [Replica, ...Replica[]], Math.min(count, same.length)),
    )
    const worst = placements.find((one) => one !== 'fits')
    return worst && (reasons[worst] ?? 'the other nodes may have no room for it')
  }
}

/** The workloads that would lose replicas or DaemonSet pods, sooner or later, if these nodes had the taint. */
export function strandedBy(facts: ApplicationFacts, nodes: readonly string[], taint: Taint): Disrupted[] {
  const stays = (pod: Replica): boolean =>
    pod.owner.kind === 'Node' || tolerates(pod.rules.tolerations, taint)
  const snapshot = snapshotOf({
    ...facts,
    pods: facts.pods.filter((pod) => !nodes.includes(pod.node) || !stays(pod)),
  })
  const obstacleFor = placer(snapshot, nodes)
  const leaving = snapshot.pods.filter(({ node, owner }) => nodes.includes(node) && owner.kind !== 'Pod')
  return [...Map.groupBy(leaving, ({ namespace, owner }) => nameOf({ namespace, ...owner }))].flatMap(
    ([name, pods]) => {
      const obstacle = pods.every(isMovable)
        ? obstacleFor(pods, pods.length)
        : 'this DaemonSet does not tolerate it'
      return obstacle ? { name, obstacle } : []
    },
  )
}

/** Whether the taint would leave applications with one node, whose reboot then stops them all. */
export function leavesOneNode({ nodes, pods }: ApplicationFacts, tainted: readonly string[]): boolean {
  const left = nodes.filter(
    ({ name, isReady, taints }) => isReady && taints.length === 0 && !tainted.includes(name),
  )
  return (
    left.length < 2 &&
    pods.some((pod) => isApplication(pod) && isMovable(pod) && pod.owner.kind !== 'Namespace')
  )
}

const applicationsIn = (snapshot: Snapshot): Workload[] =>
  workloadsOf(snapshot).filter(
    (one) => isApplication(one) && !isDns(one) && one.ready.length > 0 && one.ready.every(isMovable),
  )

const isCeph = ({ kind }: Workload): boolean => kind === 'CephCluster'

/**
 * Why a healthy Ceph cannot spare one of these nodes. Rook's budgets ignore what the pools need, but let only one node go
 * at a time. While a daemon is down, the step waits instead.
 */
function whyCephStops(one: Workload, snapshot: Snapshot, own: readonly Replica[]): string | undefined {
  const { pods, ready } = one
  if (!isCeph(one) || ready.length < pods.length) return undefined
  if (pods.some(isOsd)) {
    const needs = poolNeedsOf(one, snapshot)
    return own.some(({ node }) => needs?.stopsWith(new Set([node])))
      ? 'a pool has too few copies elsewhere'
      : undefined
  }
  const quorum = quorumOf(one)
  const isNeeded = ({ node }: Replica): boolean => ready.filter((pod) => pod.node !== node).length < quorum
  return quorum > 1 && own.some(isNeeded) ? 'the other monitors have no quorum' : undefined
}

export interface DrainEffects {
  /** Those that have no ready pod for a while. Without an obstacle, only until a pod has started elsewhere. */
  stopped: Disrupted[]
  /** Those whose PodDisruptionBudget holds up the drain. */
  blocking: Disrupted[]
  /** The same for Ceph, whose budgets Rook sets to protect data. */
  recovering: string[]
  barePods: string[]
  emptyDirs: string[]
}

/** @param batches the nodes that are drained together, in order. Each is judged by where the pods run now. */
export function drainEffects(facts: ApplicationFacts, batches: readonly (readonly string[])[]): DrainEffects {
  const snapshot = snapshotOf(facts)
  const drained = new Set(batches.flat())
  const evicted = facts.pods.filter((pod) => drained.has(pod.node) && isMovable(pod) && isApplication(pod))
  const workloads = applicationsIn(snapshot).filter(({ kind }) => kind !== 'Pod')
  const [stopped, blocking] = [new Map<Workload, Disrupted>(), new Map<Workload, Disrupted>()]
  for (const batch of batches) {
    const obstacleFor = placer(snapshot, batch)
    for (const one of workloads) {
      const own = one.ready.filter(({ node }) => batch.includes(node))
      if (own.length === 0) continue
      const name = nameOf(one)
      const ofCeph = whyCephStops(one, snapshot, own)
      if (ofCeph) stopped.set(one, { name, obstacle: ofCeph })
      else if (one.budgets.some(({ desired }) => desired > 0)) {
        const isTight = one.budgets.some(({ desired, ready }) => ready.length <= desired)
        if (isTight) blocking.set(one, { name })
      } else if (own.length === one.ready.length) {
        const obstacle = obstacleFor(own, 1)
        if (obstacle || !hasCanary(one)) stopped.set(one, { name, obstacle })
      } else if (!hasCanary(one) && gathersOnOneNode(one, snapshot, drained)) stopped.set(one, { name })
    }
  }
  return {
    stopped: [...stopped.values()],
    blocking: [...blocking].flatMap(([one, found]) => (isCeph(one) ? [] : found)),
    recovering: [...blocking.keys()].filter(isCeph).map(nameOf),
    barePods: evicted.filter(({ owner }) => owner.kind === 'Pod').map(nameOf),
    emptyDirs: evicted.filter(({ rules }) => rules.hasEmptyDir).map(nameOf),
  }
}

/** Whether one of its replicas moves before the others are evicted. Those that share a volume may be unable to. */
function hasCanary({ kind, pods, ready }: Workload): boolean {
  const claims = ready.flatMap((pod) => pod.claims)
  const isWhole = ready.length >= Math.max(2, pods.length)
  return ['Deployment', 'StatefulSet'].includes(kind) && isWhole && new Set(claims).size === claims.length
}

/** With two nodes, the first drain moves every pod to the node that is drained next. */
function gathersOnOneNode(
  { ready: [pod] }: Workload,
  snapshot: Snapshot,
  drained: ReadonlySet<string>,
): boolean {
  if (!pod || pod.rules.antiAffinity.length + pod.rules.spread.length + pod.claims.length > 0) return false
  const usable = snapshot.nodes.filter((node) =>
    nodeFilters(pod, snapshot).every(({ passes }) => passes(node)),
  )
  return usable.length === 2 && usable.every(({ name }) => drained.has(name))
}

/** The applications whose only ready pods have a probe, and are on one of these nodes. */
export const onlyProbedOn = (facts: ApplicationFacts, nodes: readonly string[]): string[] =>
  applicationsIn(snapshotOf(facts))
    .filter(({ ready }) =>
      ready.every(
        ({ node, rules }) => rules.hasReadinessProbe && node === ready[0]?.node && nodes.includes(node),
      ),
    )
    .map(nameOf)
