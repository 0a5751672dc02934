import type { Taint } from '../api/objects.ts'
import { tolerates } from '../drain/pods.ts'
import type { Volume } from './read.ts'
import type { Replica, Rules } from './replica.ts'
import { hasLabels, type NodeInfo, type Snapshot } from './snapshot.ts'

/* kube-scheduler's filters, for the replacement of a lost pod. Source: pkg/scheduler/framework/plugins in Kubernetes 1.37. */

export interface Loss {
  snapshot: Snapshot
  kind: 'node' | 'zone'
  lost: ReadonlySet<string>
  /** The pods on the lost nodes have been force-deleted. The Nodes still exist. */
  isFenced: boolean
}

export type FilterName =
  | 'volume'
  | 'selector'
  | 'taints'
  | 'ports'
  | 'affinity'
  | 'anti-affinity'
  | 'spread'
  | 'resources'

export const rejections = (kind: Loss['kind']): Record<FilterName, string> => ({
  volume: kind === 'zone' ? 'its volume is in that zone' : 'no other node can reach its volume',
  selector: 'no other node matches its node selector or affinity',
  taints: 'the other suitable nodes are cordoned or tainted',
  ports: 'its host port is in use on the other nodes',
  affinity: 'its pod affinity matches no other node',
  'anti-affinity': 'pod anti-affinity rules out the other nodes',
  spread: 'its topology spread constraint rules out the other nodes',
  resources: 'no suitable node has room for its requests',
})

export interface Filter {
  name: FilterName
  passes(node: NodeInfo): boolean
}

/** A filter that depends on where other pods run. */
export interface PodFilter extends Filter {
  pods: readonly Replica[]
  domainOf(node: NodeInfo): string | undefined
  /** How many more of `pods` the node's domain can take before the filter fails. */
  slack(node: NodeInfo): number
}

function matchesTerms(terms: Rules['nodeAffinity'], { name, labels }: NodeInfo): boolean {
  return (
    !terms ||
    terms.some(
      ({ matchExpressions = [], matchFields = [] }) =>
        matchExpressions.length + matchFields.length > 0 &&
        matchExpressions.every((one) => {
          if (one.operator === 'Gt') return Number(labels[one.key] || undefined) > Number(one.values?.[0])
          if (one.operator === 'Lt') return Number(labels[one.key] || undefined) < Number(one.values?.[0])
          return hasLabels({ matchExpressions: [one] }, labels)
        }) &&
        hasLabels({ matchExpressions: matchFields }, { 'metadata.name': name }),
    )
  )
}

const isSelected = ({ nodeSelector, nodeAffinity }: Rules, node: NodeInfo): boolean =>
  hasLabels({ matchLabels: nodeSelector }, node.labels) && matchesTerms(nodeAffinity, node)

const isTolerated = ({ tolerations }: Rules, { taints }: NodeInfo): boolean =>
  taints.every((taint) => tolerates(tolerations, taint))

const reaches = ({ nodeAffinity, topology }: Volume, node: NodeInfo): boolean =>
  matchesTerms(nodeAffinity, node) &&
  topology.every(([key, values]) =>
    values
      .split('__')
      .includes(node.labels[key] ?? node.labels[key.replace('failure-domain.beta', 'topology')] ?? ''),
  )

/** The filters that depend only on the node. */
export function nodeFilters(pod: Replica, snapshot: Snapshot): Filter[] {
  const volumes = snapshot.volumesOf(pod)
  return [
    { name: 'volume', passes: (node) => volumes.every((volume) => reaches(volume, node)) },
    { name: 'selector', passes: (node) => isSelected(pod.rules, node) },
    { name: 'taints', passes: (node) => isTolerated(pod.rules, node) },
  ]
}

export const unreachable = (effect: Taint['effect']): Taint => ({
  key: 'node.kubernetes.io/unreachable',
  effect,
})
const defaultTolerationSeconds = 300

/** The first matching toleration decides. Infinity if the pod is never evicted. */
export function tolerationSeconds({ rules }: Replica): number {
  const first = rules.tolerations.find((one) => tolerates([one], unreachable('NoExecute')))
  return first ? Math.max(0, first.tolerationSeconds ?? Infinity) : defaultTolerationSeconds
}

export const isEvicted = (pod: Replica, { lost, isFenced }: Loss): boolean =>
  lost.has(pod.node) && (isFenced || tolerationSeconds(pod) < Infinity)

export const isDeleted = (pod: Replica, loss: Loss): boolean =>
  (loss.isFenced || !pod.rules.hasGracePeriod) && isEvicted(pod, loss)

export function podFilters(pod: Replica, loss: Loss): PodFilter[] {
  const { selectedBy, repelledBy, byPort } = loss.snapshot
  const repelling = [
    ...pod.rules.antiAffinity.map((term) => ({ key: term.topologyKey, pods: selectedBy(term, pod) })),
    ...(repelledBy.get(pod) ?? []),
  ]
  const clashing = pod.rules.ports.flatMap(({ port, address }) =>
    (byPort.get(port) ?? []).filter(({ rules }) =>
      rules.ports.some((one) => one.port === port && (!address || !one.address || one.address === address)),
    ),
  )
  return [
    ...(clashing.length > 0 ? [apartFrom('ports', clashing, ({ name }) => name, loss)] : []),
    ...affinityFilters(pod, loss),
    ...[...Map.groupBy(repelling, ({ key }) => key)].map(([key, some]) =>
      apartFrom(
        'anti-affinity',
        some.flatMap(({ pods }) => pods),
        ({ labels }) => labels[key],
        loss,
      ),
    ),
    ...pod.rules.spread.map((constraint) => spreadFilter(pod, constraint, loss)),
  ]
}

/** Terminating pods count, including those on the lost nodes. */
function domainsWith(
  pods: readonly Replica[],
  domainOf: PodFilter['domainOf'],
  loss: Loss,
): Set<string | undefined> {
  return new Set(
    pods.flatMap((pod) => {
      const node = loss.snapshot.nodeByName.get(pod.node)
      return node && !isDeleted(pod, loss) ? (domainOf(node) ?? []) : []
    }),
  )
}

function apartFrom(
  name: FilterName,
  pods: Replica[],
  domainOf: PodFilter['domainOf'],
  loss: Loss,
): PodFilter {
  const taken = domainsWith(pods, domainOf, loss)
  return {
    name,
    pods: [...new Set(pods)],
    domainOf,
    slack: () => 0,
    passes: (node) => !taken.has(domainOf(node)),
  }
}

/** Only pods that match all terms count. If there are none, a pod that matches its own terms may start anywhere. */
function affinityFilters(pod: Replica, loss: Loss): PodFilter[] {
  const [first = [], ...others] = pod.rules.affinity.map(
    (term) => new Set(loss.snapshot.selectedBy(term, pod)),
  )
  const pods = [...first].filter((one) => others.every((selected) => selected.has(one)))
  const isFirst = pods.includes(pod) && pods.every((one) => !one.node || isDeleted(one, loss))
  return pod.rules.affinity.map(({ topologyKey }) => {
    const domainOf = ({ labels }: NodeInfo) => labels[topologyKey]
    const domains = domainsWith(pods, domainOf, loss)
    return {
      name: 'affinity',
      pods,
      // Whichever pod starts first decides for all nodes.
      domainOf: () => '',
      slack: () => (isFirst ? 0 : Infinity),
      passes: (node) => (isFirst ? domainOf(node) !== undefined : domains.has(domainOf(node))),
    }
  })
}

/** Terminating pods do not count, but their nodes do. A lost domain therefore holds the minimum at zero. */
function spreadFilter(pod: Replica, constraint: Rules['spread'][number], loss: Loss): PodFilter {
  const { topologyKey, labelSelector, maxSkew, minDomains = 1, matchLabelKeys = [] } = constraint
  const { rules, labels } = pod
  const { nodes, nodeByName, select } = loss.snapshot
  const domainOf = (node: NodeInfo) => node.labels[topologyKey]
  const isCounted = (node: NodeInfo) =>
    rules.spread.every((one) => one.topologyKey in node.labels) &&
    (constraint.nodeAffinityPolicy === 'Ignore' || isSelected(rules, node)) &&
    (constraint.nodeTaintsPolicy !== 'Honor' || (!loss.lost.has(node.name) && isTolerated(rules, node)))
  const keys = matchLabelKeys.filter((key) => key in labels)
  const isEmpty =
    [...keys, ...Object.keys(labelSelector?.matchLabels ?? {}), ...(labelSelector?.matchExpressions ?? [])]
      .length === 0
  const pods = isEmpty
    ? []
    : select(pod.namespace, labelSelector).filter((one) =>
        keys.every((key) => one.labels[key] === labels[key]),
      )
  const running = pods.flatMap((one) =>
    one.isTerminating || isEvicted(one, loss) ? [] : (nodeByName.get(one.node) ?? []),
  )
  const byDomain = Map.groupBy(running.filter(isCounted), domainOf)
  const hasEmpty =
    byDomain.size < minDomains || nodes.some((node) => !byDomain.has(domainOf(node)) && isCounted(node))
  const least = hasEmpty ? 0 : Math.min(...[...byDomain.values()].map(({ length }) => length))
  const most = least + maxSkew - Number(pods.includes(pod))
  const slack = (node: NodeInfo) => most - (byDomain.get(domainOf(node))?.length ?? 0)
  return {
    name: 'spread',
    pods,
    domainOf,
    slack,
    passes: (node) => domainOf(node) !== undefined && slack(node) >= 0,
  }
}
