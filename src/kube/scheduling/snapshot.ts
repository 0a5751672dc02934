import { type LabelSelector, matches } from '../api/label-selector.ts'
import { type ApplicationFacts, type Volume, workloadKey } from './read.ts'
import { cached, type Labels, type Replica, type Rules } from './replica.ts'
import { combine, type Resources } from './resources.ts'

export type NodeInfo = ApplicationFacts['nodes'][number] & { pods: Replica[]; free: Resources }
type Term = Rules['affinity'][number]

/** The cluster before any loss, indexed so that no question scans all pods. */
export type Snapshot = ReturnType<typeof snapshotOf>

export const hasLabels = (selector: LabelSelector, labels: Labels): boolean =>
  matches(selector, { metadata: { labels } })

export function freeBeside(pods: readonly Replica[], allocatable: Resources): Resources {
  const used = combine(pods.map(({ rules }) => rules.requests))
  return Object.fromEntries(Object.entries(allocatable).map(([name, all]) => [name, all - (used[name] ?? 0)]))
}

export function indexBy<T, Key>(items: Iterable<T>, keysOf: (item: T) => readonly Key[]): Map<Key, T[]> {
  const index = new Map<Key, T[]>()
  for (const item of items) for (const key of keysOf(item)) cached(index, key, (): T[] => []).push(item)
  return index
}

/** Pure. */
export function snapshotOf(facts: ApplicationFacts) {
  const byNode = Map.groupBy(facts.pods, ({ node }) => node)
  const nodes = facts.nodes.map((node): NodeInfo => {
    const pods = byNode.get(node.name) ?? []
    return { ...node, pods, free: freeBeside(pods, node.allocatable) }
  })
  const { select, selectedBy } = selectorsOf(facts)
  const repelling = new Map<string, { key: string; pods: Replica[]; targets: Replica[] }>()
  for (const pod of facts.pods)
    for (const term of pod.rules.antiAffinity)
      cached(repelling, JSON.stringify([pod.namespace, term]), () => ({
        key: term.topologyKey,
        pods: [],
        targets: selectedBy(term, pod),
      })).pods.push(pod)
  const volumesOf = ({ namespace, claims }: Replica): Volume[] =>
    claims.flatMap((claim) => facts.volumes.get(`${namespace}/${claim}`) ?? [])
  const attached = new Map<string, Volume[]>()
  return {
    ...facts,
    nodes,
    nodeByName: new Map(nodes.map((node) => [node.name, node])),
    pending: byNode.get('') ?? [],
    select,
    selectedBy,
    /** For each pod, the pods whose anti-affinity selects it. */
    repelledBy: indexBy(repelling.values(), ({ targets }) => targets),
    byPort: indexBy(facts.pods, ({ rules }) => rules.ports.map(({ port }) => port)),
    /** A list without which no placement is certain. */
    lacks: facts.unseen.find(
      (what) => what === 'pods' || (what === 'Namespaces' && facts.pods.some(needsNamespaceLabels)),
    ),
    hasAutoscaler:
      facts.hasAutoscalerStatus ||
      facts.pods.some(({ owner, isReady }) => isReady && /cluster-autoscaler(?!-operator)/.test(owner.name)),
    lowestPriority: facts.pods.reduce((least, { rules }) => Math.min(least, rules.priority), Infinity),
    controllerOf: ({ namespace, owner }: Replica) => facts.controllers.get(workloadKey(namespace, owner)),
    unreadyByWorkload: indexBy(facts.pods, ({ isReady, namespace, owner }) =>
      isReady ? [] : [workloadKey(namespace, owner)],
    ),
    terminatingClaimOf: ({ namespace, claims }: Replica) =>
      claims.find((claim) => facts.terminatingClaims.has(`${namespace}/${claim}`)),
    volumesOf,
    volumesOn: (node: string) =>
      cached(attached, node, () => [...new Set(byNode.get(node)?.flatMap(volumesOf))]),
  }
}

const needsNamespaceLabels = ({ rules }: Replica): boolean =>
  [...rules.affinity, ...rules.antiAffinity].some(
    ({ namespaceSelector }) => Object.keys(namespaceSelector ?? {}).length > 0,
  )

function selectorsOf({ pods, namespaces }: ApplicationFacts) {
  const byNamespace = Map.groupBy(pods, ({ namespace }) => namespace)
  const byLabel = new Map<string, Map<string | undefined, Replica[]>>()
  const byTerm = new Map<string, Replica[]>()

  function select(namespace: string, selector: LabelSelector | undefined): Replica[] {
    if (!selector) return []
    const all = byNamespace.get(namespace) ?? []
    const fewest = Object.entries(selector.matchLabels ?? {})
      .map(
        ([key, value]) =>
          cached(byLabel, `${namespace} ${key}`, () => Map.groupBy(all, ({ labels }) => labels[key])).get(
            value,
          ) ?? [],
      )
      .reduce((one, other) => (other.length < one.length ? other : one), all)
    return fewest.filter(({ labels }) => hasLabels(selector, labels))
  }

  function namespacesOf({ namespaces: listed = [], namespaceSelector }: Term, own: string): string[] {
    if (!namespaceSelector) return listed.length > 0 ? listed : [own]
    return [...byNamespace.keys()].filter(
      (name) =>
        listed.includes(name) ||
        hasLabels(namespaceSelector, {
          'kubernetes.io/metadata.name': name,
          ...namespaces.get(name)?.labels,
        }),
    )
  }

  const selectedBy = (term: Term, { namespace }: Replica): Replica[] =>
    cached(byTerm, JSON.stringify([namespace, term]), () =>
      namespacesOf(term, namespace).flatMap((name) => select(name, term.labelSelector)),
    )
  return { select, selectedBy }
}
