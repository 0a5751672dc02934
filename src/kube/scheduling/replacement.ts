import { tolerates } from '../drain/pods.ts'
import { conditionTaint } from '../kubeadm/former-nodes.ts'
import { formatTaint } from '../succession/user-settings.ts'
import { placer } from './disruption.ts'
import { nodeFilters } from './filters.ts'
import { type ApplicationFacts, workloadKey, zoneLabel } from './read.ts'
import type { Replica } from './replica.ts'
import { headroom } from './resources.ts'
import { freeBeside, type NodeInfo, type Snapshot, snapshotOf } from './snapshot.ts'
import { annotationOf, type Workload, workloadsOf } from './workloads.ts'

/** What replacing machines does to the applications, once all replacements run. Pure. */

export type NodeFacts = ApplicationFacts['nodes'][number]

/** A workload with pods that cannot run on the replacement of their node. */
export interface Misfit {
  /** Such as `Deployment shop/web`. */
  name: string
  /** See `workloadKey`. */
  key: string
  node: string
  reason: string
  /** Why no other node takes them. Undefined if one does. */
  obstacle: string | undefined
  /** No node could run them, even an empty one, and nothing is known that would change that. */
  isCertain: boolean
  /** By `holdfast.dev/accept-outage`. */
  isAccepted: boolean
}

interface Rejection {
  reason: string
  /** Its data goes with the machine, which needs consent anyway. */
  losesVolume?: boolean
}

const staysWithNode = ({ owner }: Replica): boolean => ['DaemonSet', 'Node'].includes(owner.kind)

function whyNotSelected({ rules }: Replica, old: NodeFacts, next: NodeFacts): string {
  const terms = rules.nodeAffinity ?? []
  const keys = [
    ...Object.keys(rules.nodeSelector),
    ...terms.flatMap(({ matchExpressions = [] }) => matchExpressions.map(({ key }) => key)),
  ]
  const key = keys.find((one) => old.labels[one] !== next.labels[one])
  if (key === undefined)
    return terms.some(({ matchFields }) => matchFields?.length)
      ? 'its node affinity names that node'
      : 'its node selector or affinity no longer matches that node'
  const [had, gets] = [old.labels[key], next.labels[key]]
  if (had === old.name) return `it selects that node by ${key}`
  if (gets === undefined) return `it selects the label ${key}=${had}, which the group no longer declares`
  return `it selects by the label ${key}, which becomes ${gets}`
}

function rejectionOf(pod: Replica, old: NodeInfo, next: NodeInfo, snapshot: Snapshot): Rejection | undefined {
  if (pod.rules.isPinned) return { reason: 'its template sets nodeName' }
  // A DaemonSet's pods name their node in their affinity.
  const node = staysWithNode(pod) ? { ...next, name: old.name } : next
  const [volume, selector] = nodeFilters(pod, snapshot).map(({ passes }) => passes(node))
  if (!volume) {
    const zone = next.labels[zoneLabel]
    const isLocal = snapshot
      .volumesOf(pod)
      .some(({ nodeAffinity = [] }) =>
        nodeAffinity
          .flatMap(({ matchExpressions = [], matchFields = [] }) => [...matchExpressions, ...matchFields])
          .some(({ values }) => values?.includes(old.name)),
      )
    if (isLocal) return { reason: 'its volume is on that machine', losesVolume: true }
    return zone === old.labels[zoneLabel]
      ? { reason: 'the node affinity of its volume does not match the replacement' }
      : { reason: `its volume is in zone ${old.labels[zoneLabel]}, and the replacement starts in ${zone}` }
  }
  if (!selector) return { reason: whyNotSelected(pod, old, next) }
  const taint = next.taints.find((one) => !tolerates(pod.rules.tolerations, one))
  if (taint) return { reason: `it does not tolerate the taint ${formatTaint(taint)}` }
  const [scarce] = Object.entries(pod.rules.requests).find(
    ([name, amount]) => next.allocatable[name] !== old.allocatable[name] && amount > (next.free[name] ?? 0),
  ) ?? [undefined]
  return scarce === undefined ? undefined : { reason: `the new machine type has too little ${scarce} for it` }
}

/** Fills a replacement with the pods of its predecessor. @returns those that it rejects */
function rejectedBy(old: NodeInfo, facts: NodeFacts, snapshot: Snapshot): [Replica, Rejection][] {
  const pods: Replica[] = []
  const rank = (pod: Replica): number => Number(staysWithNode(pod))
  return old.pods
    .filter(({ owner, isTerminating }) => owner.kind !== 'Pod' && !isTerminating)
    .sort((one, other) => rank(other) - rank(one) || other.rules.priority - one.rules.priority)
    .flatMap((pod): [Replica, Rejection][] => {
      const next = { ...facts, pods, free: freeBeside(pods, facts.allocatable) }
      const rejection = pod.owner.kind === 'Node' ? undefined : rejectionOf(pod, old, next, snapshot)
      if (rejection) return [[pod, rejection]]
      pods.push(pod)
      return []
    })
}

/** A node that is down or cordoned counts, because it may be back in time. */
function couldEverRun(pod: Replica, nodes: readonly NodeInfo[], snapshot: Snapshot): boolean {
  const filters = nodeFilters(pod, snapshot)
  return nodes.some((node) => {
    const healthy = { ...node, taints: node.taints.filter(({ key }) => !conditionTaint.test(key)) }
    const hasRoom = !node.reportsResources || headroom(node.allocatable, pod.rules.requests) >= 0
    return hasRoom && filters.every(({ passes }) => passes(healthy))
  })
}

/** An operator may create its pods differently next time. */
const hasFixedTemplate = ({ controller, kind }: Workload): boolean =>
  controller !== undefined && !controller.operator && kind !== 'DaemonSet'

/**
 * Only pods that are ready now count.
 * @param replacements by the node that each replaces
 * @param added the other nodes that the plan starts
 */
export function misfitsOf(
  facts: ApplicationFacts,
  replacements: ReadonlyMap<string, NodeFacts>,
  added: readonly NodeFacts[] = [],
): Misfit[] {
  const snapshot = snapshotOf(facts)
  const rejected = new Map(
    snapshot.nodes.flatMap((old) => {
      const next = replacements.get(old.name)
      return next ? rejectedBy(old, next, snapshot) : []
    }),
  )
  if (rejected.size === 0) return []
  // The rejected pods are left on the old nodes. Those lose their labels, because a deleted Node is in no topology domain.
  const after = snapshotOf({
    ...facts,
    nodes: [
      ...facts.nodes.map((node) => (replacements.has(node.name) ? { ...node, labels: {} } : node)),
      ...replacements.values(),
      ...added,
    ],
    pods: facts.pods.map((pod) => {
      const next = replacements.get(pod.node)
      return next && !rejected.has(pod) && pod.owner.kind !== 'Pod' ? { ...pod, node: next.name } : pod
    }),
  })
  const obstacleFor = placer(after, [...replacements.keys()])
  const remaining = after.nodes.filter(({ name }) => !replacements.has(name))
  const isOpenEnded = snapshot.hasAutoscaler || facts.unseen.length > 0
  return workloadsOf(snapshot).flatMap((workload): Misfit[] => {
    const pods = workload.ready.filter((pod) => rejected.has(pod))
    const stranded = pods.find(
      (pod) =>
        !rejected.get(pod)?.losesVolume &&
        (pod.rules.isPinned || (!isOpenEnded && !couldEverRun(pod, remaining, after))),
    )
    const pod = stranded ?? pods[0]
    if (!pod) return []
    const isBound = pod.rules.isPinned || staysWithNode(pod)
    return [
      {
        name: `${workload.kind} ${workload.namespace}/${workload.name}`,
        key: workloadKey(workload.namespace, workload),
        node: pod.node,
        reason: rejected.get(pod)?.reason ?? '',
        obstacle: isBound ? 'its pod cannot move' : obstacleFor(pods, pods.length),
        isCertain: stranded !== undefined && hasFixedTemplate(workload),
        isAccepted: annotationOf(workload, snapshot) === 'any',
      },
    ]
  })
}
