import { InvalidInputError } from '../../../base/errors.ts'
import { poolNeedsOf } from '../../../kube/scheduling/ceph.ts'
import { dependenciesIn, stopsWith } from '../../../kube/scheduling/dependencies.ts'
import { guardsData, isOsd } from '../../../kube/scheduling/operators.ts'
import { type ApplicationFacts, zoneLabel } from '../../../kube/scheduling/read.ts'
import { cached, type Replica } from '../../../kube/scheduling/replica.ts'
import { indexBy, type Snapshot, snapshotOf } from '../../../kube/scheduling/snapshot.ts'
import {
  annotationOf,
  isDns,
  quorumOf,
  type Workload,
  workloadsOf,
} from '../../../kube/scheduling/workloads.ts'
import { counted, orList } from '../../../spec/nearest.ts'
import type { Facts } from '../facts.ts'
import { type Finding, someOf } from '../finding.ts'
import type { Layout } from '../layout.ts'
import type { Application, Applications, Outage } from './outcome.ts'
import {
  builtIn,
  dependencyLost,
  nfsServerLost,
  noWorkerLeft,
  type Recovery,
  recoveryFrom,
  severityOf,
} from './recovery.ts'
import { remedyFor, remedyWhileDown } from './remedy.ts'

interface Simulated {
  facts: Facts
  layout: Layout
  zones: readonly string[]
  /** The simulation's findings, before any are merged. */
  findings: readonly Finding[]
}

type Predicted = Outage & Recovery

/**
 * Pure.
 * @throws InvalidInputError for a namespace that does not exist
 */
export function applicationsOf(
  read: ApplicationFacts,
  namespaces: readonly string[],
  cluster: Simulated,
): Applications {
  // A dump serves its lists even if it is truncated or lacks namespaces.
  const lacksPods = cluster.facts.gaps.some((gap) => gap.lacksPods)
  const unseen = [...new Set([...read.unseen, ...(lacksPods ? ['pods'] : [])])]
  if (
    read.nodes.length === 0 ||
    unseen.includes('Nodes') ||
    (unseen.includes('pods') && read.pods.length === 0)
  )
    return { total: 0, atRisk: [], unseen }
  const missing = namespaces.filter(
    (name) => !read.namespaces.has(name) && !read.pods.some(({ namespace }) => namespace === name),
  )
  if (missing.length > 0)
    throw new InvalidInputError(
      `Found nothing in namespace ${orList(missing)}`,
      [],
      'Check --namespace against `kubectl get namespaces`.',
    )
  const budgets = read.budgets.filter(({ selector }) => !guardsData(selector))
  const snapshot = snapshotOf({ ...read, budgets, unseen })
  const {
    dns = [],
    deleted = [],
    all = [],
  } = Object.groupBy(workloadsOf(snapshot, cluster.facts.callees), (one) =>
    isDns(one) ? 'dns' : isDeleted(one, snapshot) ? 'deleted' : 'all',
  )
  const workloads = all.filter((one) =>
    namespaces.length > 0 ? namespaces.includes(one.namespace) : !isPlatform(one),
  )
  const skipped =
    namespaces.length > 0 ? [] : [...new Set(all.filter(isPlatform).map(({ namespace }) => namespace))]
  const outages = outagesOf(workloads, snapshot, cluster)
  const zones = new Set(
    snapshot.nodes
      .filter(({ isReady, taints }) => isReady && taints.length === 0)
      .map(({ labels }) => labels[zoneLabel]),
  )
  const spreadOver = cluster.zones.length > 1 && zones.size > 1 && !zones.has(undefined) ? zones.size : 0
  const atRisk = workloads
    .filter((one) => isDown(one) || outages.has(one))
    .map((one) => describe(one, outages.get(one) ?? [], snapshot, spreadOver, cluster.facts.version))
  const [ofDns] = [...outagesOf(dns, snapshot, cluster).values()]
    .flat()
    .filter(({ remaining }) => remaining === 0)
    .sort(worstFirst)
  const notes = [
    ...deleted.map(
      ({ namespace, name, pods }) =>
        `${namespace}/${name} was deleted, but its pods stay Terminating on ${someOf(pods.map(({ node }) => node))}, which is not ready`,
    ),
    ...workloads.flatMap(
      (one) =>
        poolNeedsOf(one, snapshot)?.notes ?? (outages.has(one) ? [] : majorityNote(one, snapshot, cluster)),
    ),
  ]
  return {
    total: workloads.length,
    atRisk: atRisk.sort(byUrgency),
    unseen,
    ...(skipped.length > 0 && { skipped }),
    ...(notes.length > 0 && { notes }),
    ...(ofDns && { dns: ofDns.outlook }),
  }
}

const isDown = (workload: Workload): boolean => workload.ready.length < quorumOf(workload)
const worstFirst = (one: Outage, other: Outage): number => rankOf(other) - rankOf(one)

const isDeleted = ({ kind, controller, pods }: Workload, { unseen }: Snapshot): boolean =>
  builtIn.includes(kind) &&
  kind !== 'ReplicationController' &&
  !controller &&
  !unseen.includes(`${kind}s`) &&
  pods.every(({ isTerminating }) => isTerminating)

/** Only the application knows whether it needs a majority. */
function majorityNote(
  { kind, namespace, name, ready }: Workload,
  { nodeByName }: Snapshot,
  { zones }: Simulated,
): string[] {
  const isStateless = kind !== 'StatefulSet' && [...builtIn, 'DaemonSet'].includes(kind)
  if (isStateless || ready.length < 3) return []
  const zoneOf = ({ node }: Replica) => zones.length > 0 && nodeByName.get(node)?.labels[zoneLabel]
  const places = [
    ...Map.groupBy(ready, ({ node }) => node),
    ...Map.groupBy(ready.filter(zoneOf), (pod) => `zone ${zoneOf(pod)}`),
  ]
  const [least, members, condition] = ready.some(isOsd)
    ? [2, 'hosts', 'unless its pools span zones']
    : [ready.length / 2, 'members', 'if it needs a majority']
  const [where, pods] = places.find(([, some]) => some.length >= least) ?? []
  return pods
    ? [
        `${namespace}/${name} loses ${pods.length} of ${ready.length} ${members} with ${where}, and stops ${condition}`,
      ]
    : []
}

/** Users cannot change these. OpenShift's router carries their traffic even without a LoadBalancer. */
const isPlatform = ({ namespace, exposedBy }: Workload): boolean =>
  exposedBy.length === 0 && /^(openshift-(?!ingress$)|gke-managed-|(gke-)?gmp-system$)/.test(namespace)
const isAddOn = ({ name }: Application): boolean => name.startsWith('kube-system/')

const urgencyOf = ({ outages: [worst] }: Application): number => (worst ? rankOf(worst) : 100)
const byUrgency = (one: Application, other: Application): number =>
  Number(one.accepted) - Number(other.accepted) ||
  other.exposedBy.length - one.exposedBy.length ||
  Number(isAddOn(one)) - Number(isAddOn(other)) ||
  urgencyOf(other) - urgencyOf(one) ||
  (one.name < other.name ? -1 : 1)

/** The loss of all workers says nothing about one workload, so any other outage ranks higher. */
function rankOf(outage: Outage): number {
  if (outage.accepted) return -2
  return outage.outlook === noWorkerLeft.outlook
    ? -1
    : severityOf(outage) + (outage.remaining === 0 || outage.losesQuorum ? 10 : 0)
}

function outagesOf(
  workloads: readonly Workload[],
  snapshot: Snapshot,
  { facts, layout, zones, findings }: Simulated,
): Map<Workload, Predicted[]> {
  const serversOf = (pod: Replica): string[] =>
    [...pod.rules.nfsServers, ...snapshot.volumesOf(pod).flatMap(({ nfsServer }) => nfsServer ?? [])].flatMap(
      (server) => layout.ownerOf(server) ?? [],
    )
  const dependenciesOf = dependenciesIn(snapshot)
  const byNode = indexBy(
    workloads.filter((one) => !isDown(one)),
    ({ ready }) =>
      ready.flatMap((pod) => [
        pod.node,
        ...serversOf(pod),
        ...dependenciesOf(pod).flatMap(({ nodes }) => nodes),
      ]),
  )
  const losses = [
    ...facts.nodes.map(({ name }) => ['node', name, [name]] as const),
    ...zones.map(
      (zone) =>
        ['zone', zone, facts.nodes.filter((node) => node.zone === zone).map(({ name }) => name)] as const,
    ),
  ]
  const outages = new Map<Workload, Predicted[]>()
  const poolNeeds = new Map(workloads.map((one) => [one, poolNeedsOf(one, snapshot)]))
  for (const [kind, name, nodes] of losses) {
    const lost = new Set<string>(nodes)
    /** The outlook of a pod that would not work on any node. */
    function whyStuck(pod: Replica): Recovery | undefined {
      if (serversOf(pod).some((node) => lost.has(node))) return nfsServerLost
      const stopped = dependenciesOf(pod).find((one) => stopsWith(one, lost))
      return stopped && dependencyLost(stopped.title)
    }
    const isLost = (pod: Replica) => lost.has(pod.node) || !!whyStuck(pod)
    const failures = findings.filter((one) => one.severity === 'failure' && one[`${kind}s`].includes(name))
    const recover = recoveryFrom(
      { snapshot, kind, lost, isFenced: false },
      { facts, isMaster: layout.isMaster, failures },
    )
    for (const workload of new Set(nodes.flatMap((node) => byNode.get(node) ?? []))) {
      const pods = workload.ready.filter(isLost)
      const remaining = workload.ready.length - pods.length
      const ofPools = poolNeeds.get(workload)
      const belowQuorum = ofPools ? Number(ofPools.stopsWith(lost)) : quorumOf(workload) - remaining
      const missing = Math.max(
        belowQuorum,
        ...workload.budgets.map(({ desired, ready }) =>
          ready.some(isLost) ? desired - ready.filter((one) => !isLost(one)).length : 0,
        ),
      )
      if (missing <= 0) continue
      const accepted = accepts(workload, kind, snapshot)
      const count = Math.min(missing, pods.length)
      const movable = pods.filter((pod) => !whyStuck(pod))
      // A pod that also loses its own node may do worse than what it depends on.
      const own = pods.filter(({ node }) => lost.has(node))
      const outlooks =
        movable.length >= count
          ? [recover(movable, count)]
          : [
              ...pods.flatMap((pod) => whyStuck(pod) ?? []),
              ...(own.length === pods.length ? [recover(own, count)] : []),
            ]
      cached(outages, workload, (): Predicted[] => []).push({
        loss: kind,
        name,
        remaining,
        ...(remaining > 0 && belowQuorum > 0 && { losesQuorum: true }),
        ...outlooks.reduce((worst, one) => (severityOf(one) > severityOf(worst) ? one : worst)),
        accepted,
      })
    }
  }
  return outages
}

function accepts(workload: Workload, loss: Outage['loss'], snapshot: Snapshot): boolean {
  const value = annotationOf(workload, snapshot)
  return value === 'any' || (value === 'zone' && loss === 'zone')
}

function describe(
  workload: Workload,
  outages: Predicted[],
  snapshot: Snapshot,
  zones: number,
  version: string,
): Application {
  const { kind, ready, exposedBy, budgets, pods } = workload
  const name = `${workload.namespace}/${workload.name}`
  const down = isDown(workload)
  outages.sort(worstFirst)
  const count = exposedBy.filter((one) => one.startsWith('Ingress ')).length
  const ingresses = count > 0 ? `, and with it ${count} Ingress${count > 1 ? 'es' : ''}` : ''
  const [worst, ...others] = Map.groupBy(
    outages,
    ({ remaining, losesQuorum, outlook, accepted }) =>
      `${remaining > 0} ${losesQuorum} ${accepted} ${outlook}`,
  ).values()
  const nodes = someOf((down ? pods : ready).flatMap(({ node }) => node || []))
  // A spread constraint rejects every node that lacks its topology key.
  const isZonal = ready.every(({ node }) => snapshot.nodeByName.get(node)?.labels[zoneLabel])
  const annotation = annotationOf(workload, snapshot) ?? 'none'
  return {
    name,
    kind,
    exposedBy,
    down,
    accepted: down ? accepts(workload, 'node', snapshot) : outages.every(({ accepted }) => accepted),
    title: `${name} ${worst ? sentenceOf(worst, ingresses) : `is down now${ingresses}`}`,
    evidence: [
      `${kind} with ${down ? counted(pods.length - ready.length, 'unready pod') : counted(ready.length, 'ready pod')}${nodes && ` on ${nodes}`}`,
      ...(poolNeedsOf(workload, snapshot)?.evidence ??
        (quorumOf(workload) > 1 ? [`Its quorum is ${quorumOf(workload)}`] : [])),
      ...budgets
        .filter(({ desired }) => desired > 0)
        .map((one) => `PodDisruptionBudget ${one.name} requires ${one.desired}`),
      ...(exposedBy.length > 0 ? [`Exposed by ${someOf(exposedBy)}`] : []),
      ...others
        .filter((some) => some.some((one) => rankOf(one) >= 0))
        .map((some) => `It also ${sentenceOf(some, '')}`),
      ...(['any', 'zone', 'none'].includes(annotation)
        ? []
        : ['Its accept-outage annotation is ignored: the value must be any, zone or none']),
    ],
    ...(down
      ? remedyWhileDown(workload, snapshot)
      : remedyFor(workload, outages, snapshot, isZonal ? zones : 0, version)),
    outages: outages.map(({ cause: _, ...outage }) => outage),
  }
}

/** Describes outages with the same outlook. A zone is named only if no single node has that effect. */
function sentenceOf(outages: readonly Outage[], ingresses: string): string {
  const { loss, remaining, losesQuorum, comesBack, outlook } = outages[0] as Outage
  const where = `${loss === 'zone' ? 'zone ' : ''}${someOf(
    outages.filter((one) => one.loss === loss).map(({ name }) => name),
    orList,
  )}`
  const isStuck = comesBack === 'no' || comesBack === 'after-fencing'
  if (losesQuorum) return `loses its quorum with ${where}; ${isStuck ? 'a member ' : ''}${outlook}`
  if (remaining > 0)
    return `falls below its disruption budget with ${where}; ${isStuck ? 'a replica ' : ''}${outlook}`
  return `stops with ${where}${ingresses}${isStuck ? (ingresses ? '; it' : ', and') : ';'} ${outlook}`
}
