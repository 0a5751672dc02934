import { isCephCanary } from '../api/ceph.ts'
import { smokeTestLabel } from '../smoke-test/objects.ts'
import { isCephNodeAgent, isSameCephMember, quorumGroupOf, standbyGroupOf } from './operators.ts'
import { type Controller, workloadKey } from './read.ts'
import { cached, type Replica } from './replica.ts'
import { indexBy, type Snapshot } from './snapshot.ts'

export interface Workload {
  namespace: string
  kind: string
  name: string
  controller: Controller | undefined
  pods: Replica[]
  ready: Replica[]
  /** A budget can also cover other workloads' pods. */
  budgets: { name: string; desired: number; isRelative: boolean; ready: Replica[] }[]
  exposedBy: string[]
}

type Select = (...selection: Parameters<Snapshot['select']>) => Workload[]

/** Longhorn runs an InstanceManager for each node, and a smoke test pod is owned by its namespace. */
const ignoredKinds = ['InstanceManager', 'Job', 'Namespace', 'Node', 'TaskRun', 'Workflow']
const isIgnored = (pod: Replica): boolean => smokeTestLabel in pod.labels || isCephNodeAgent(pod)

export const isDns = ({ namespace, pods }: Workload): boolean =>
  namespace === 'kube-system' && pods.some(({ labels }) => labels['k8s-app'] === 'kube-dns')

/** The value of `holdfast.dev/accept-outage` that applies to it. */
export const annotationOf = (
  { controller, pods, namespace }: Workload,
  { namespaces }: Snapshot,
): string | undefined =>
  controller?.accepts ?? pods.find((pod) => pod.accepts)?.accepts ?? namespaces.get(namespace)?.accepts

/** The ready replicas without which it does not work: one, or a majority. */
export function quorumOf({ kind, name, controller, pods }: Workload): number {
  const [pod] = pods
  // MongoDB's routers have the image of its members.
  const hasQuorum =
    pod && (quorumGroupOf(pod) ?? (kind !== 'Deployment' && pod.rules.hasQuorum && !name.endsWith('mongos')))
  return hasQuorum ? Math.floor(Math.max(controller?.replicas ?? 0, pods.length) / 2) + 1 : 1
}

/** The application of a pod that shares it with other controllers' pods. */
const groupOf = (pod: Replica): Replica['owner'] | undefined => quorumGroupOf(pod) ?? standbyGroupOf(pod)

/** An arbiter votes with the StatefulSet that it is named after. */
function ownerOf(pod: Replica, { controllers, controllerOf }: Snapshot): Replica['owner'] {
  const { namespace, owner, rules } = pod
  if (rules.hasQuorum && owner.name.endsWith('-arbiter')) {
    const members = { ...owner, name: owner.name.slice(0, -'-arbiter'.length) }
    if (controllers.has(workloadKey(namespace, members))) return members
  }
  return groupOf(pod) ?? controllerOf(pod)?.owner ?? owner
}

/** Groups pods by controller. Leaves out Jobs, node agents, and the only backend of a webhook or API. Pure. */
export function workloadsOf(
  snapshot: Snapshot,
  callees: readonly { service?: string | undefined }[] = [],
): Workload[] {
  const all = new Map<string, Workload>()
  const named = (namespace: string, { kind, name }: Replica['owner']) => {
    const key = workloadKey(namespace, { kind, name })
    return cached(
      all,
      key,
      (): Workload => ({
        namespace,
        kind,
        name,
        controller: snapshot.controllers.get(key),
        pods: [],
        ready: [],
        budgets: [],
        exposedBy: [],
      }),
    )
  }
  const of = (pod: Replica) => named(pod.namespace, ownerOf(pod, snapshot))
  const select: Select = (namespace, selector) => [...new Set(snapshot.select(namespace, selector).map(of))]
  const serves = ({ isReady, node }: Replica) => isReady && !snapshot.nodeByName.get(node)?.isUnreachable
  for (const pod of snapshot.pods) {
    // A pod that is shutting down normally may be the last one of a deleted workload.
    if (pod.isTerminating && snapshot.nodeByName.get(pod.node)?.isReady) continue
    const { pods, ready } = of(pod)
    if (isCephCanary(pod)) continue
    const isCounted = (some: Replica[]) => !!groupOf(pod) && some.some((one) => isSameCephMember(pod, one))
    if (!isCounted(pods)) pods.push(pod)
    if (serves(pod) && !isCounted(ready)) ready.push(pod)
  }
  const lacksPods = (one: Controller | undefined) =>
    !!one?.replicas &&
    !one.hasReadyPods &&
    !one.owner &&
    !snapshot.select(one.namespace, one.selector).some((pod) => serves(pod) || groupOf(pod))
  for (const one of snapshot.controllers.values()) if (lacksPods(one)) named(one.namespace, one)
  for (const budget of snapshot.budgets) {
    const pods = snapshot
      .select(budget.namespace, budget.selector)
      .filter(({ isTerminating }) => !isTerminating)
    const kept = {
      name: budget.name,
      desired: budget.desired || desiredOf(budget, pods.length),
      isRelative:
        typeof budget.minAvailable !== 'number' &&
        (budget.minAvailable ?? budget.maxUnavailable) !== undefined,
      ready: pods.filter(serves),
    }
    for (const { budgets } of new Set(pods.map(of))) budgets.push(kept)
  }
  const backends = markExposed(snapshot, select, [...all.values()])
  // The cluster's own checks report these, but say nothing about the parts of a Service that selects several workloads.
  const reported = new Set(
    callees
      .map(({ service = '' }) => backends.get(service) ?? [])
      .flatMap((some) => (some.length === 1 ? some : [])),
  )
  return [...all.values()].filter((one) => {
    if (ignoredKinds.includes(one.kind) || one.pods.some(isIgnored)) return false
    if (one.pods.length === 0) return lacksPods(one.controller)
    return one.exposedBy.length > 0 || (one.kind !== 'DaemonSet' && !reported.has(one))
  })
}

/** For a budget without a status. */
function desiredOf({ minAvailable = 0, maxUnavailable }: Snapshot['budgets'][number], pods: number): number {
  const count = (value: string | number) =>
    typeof value === 'number' ? value : Math.ceil((Number.parseFloat(value) * pods) / 100)
  return (maxUnavailable === undefined ? count(minAvailable) : pods - count(maxUnavailable)) || 0
}

/** @returns the workloads behind each Service */
function markExposed(
  { services, ingresses, routes }: Snapshot,
  select: Select,
  all: readonly Workload[],
): Map<string, Workload[]> {
  const backends = new Map<string, Workload[]>()
  for (const { namespace, name, selector, type, addresses } of services) {
    const selected = select(namespace, { matchLabels: selector })
    backends.set(`${namespace}/${name}`, selected)
    if (type !== 'ClusterIP' || addresses.length > 0)
      for (const { exposedBy } of selected)
        exposedBy.push(`${type === 'ClusterIP' ? 'Service' : type} ${namespace}/${name}`)
  }
  const behind = (namespace: string, name: string) => backends.get(`${namespace}/${name}`) ?? []
  const byAddress = indexBy(services, ({ addresses }) => addresses)
  const reachable = all.filter(
    ({ exposedBy, pods, name }) =>
      exposedBy.length > 0 || (pods[0]?.rules.ports.length && !name.startsWith('svclb-')),
  )
  const byClass = Map.groupBy(reachable, ({ pods }) => pods[0]?.rules.ingressClass)
  const likely = byClass.get(undefined)?.filter(({ name }) => /ingress|traefik/.test(name)) ?? []
  for (const { namespace, name, className = '', addresses, services: names } of ingresses) {
    // No field links an Ingress to its controller's pods. These are the clues, best first.
    const controllers =
      [
        addresses
          .flatMap((address) => byAddress.get(address) ?? [])
          .flatMap((one) => behind(one.namespace, one.name)),
        byClass.get(className) ?? [],
        likely.filter((one) => className && one.name.includes(className)),
        likely.length === 1 && addresses.length === 0 ? likely : [],
      ].find(({ length }) => length > 0) ?? []
    for (const { exposedBy } of new Set([...controllers, ...names.flatMap((one) => behind(namespace, one))]))
      exposedBy.push(`Ingress ${namespace}/${name}`)
  }
  for (const { title, services: keys } of routes)
    for (const { exposedBy } of new Set(keys.flatMap((key) => backends.get(key) ?? []))) exposedBy.push(title)
  return backends
}
