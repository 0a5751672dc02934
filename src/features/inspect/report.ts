import { timestamp } from '../../base/time-limit.ts'
import type { ApplicationFacts } from '../../kube/scheduling/read.ts'
import { addressFindings } from './addresses.ts'
import { adviceFor, installerOf } from './advice.ts'
import { withCurrentReports } from './agent-reports.ts'
import { clientDependencies } from './api-clients.ts'
import { applicationsOf } from './applications/applications.ts'
import type { Applications } from './applications/outcome.ts'
import type { ApplicationOptions } from './applications/read.ts'
import { groupByCause } from './causes.ts'
import { controlPlaneDependencies, instancesOf } from './control-plane.ts'
import { driftFindings } from './drift.ts'
import { dumpGapText, dumpNote } from './dump/findings.ts'
import { etcdDependencies, etcdFindings, membershipOf } from './etcd.ts'
import type { Facts } from './facts.ts'
import { type Dependency, type Finding, finding, someOf, type UnverifiedDependency } from './finding.ts'
import { layoutOf } from './layout.ts'
import { riskFindings } from './risks.ts'
import type { InspectionContext } from './routes.ts'
import { calleeFindings, serviceDependencies } from './services.ts'
import { type Survives, simulate, worstOf } from './simulate.ts'

/** `provider`: a managed control plane. `none`: no node has that role, or zones were skipped. */
export type Verdict = Survives | 'provider' | 'none'

export interface Inspection {
  cluster: string
  at: string
  version: string
  distribution?: string
  survives: { worker: Verdict; master: Verdict; zone: Verdict }
  findings: Finding[]
  nodes: InspectedNode[]
  zones: { name: string; survives: Survives }[]
  /** Absent with `--no-applications`. */
  applications?: Applications
}

export interface InspectedNode {
  name: string
  role: 'master' | 'worker'
  zone?: string
  ready: boolean
  /** `etcd`, `apiserver`, `CoreDNS`, `webhook`, `aggregated API`. */
  runs: string[]
  survives: Survives
}

export interface ReportOptions extends ApplicationOptions {
  cluster: string
  nowMs: number
  /** The host in the kubeconfig. */
  server?: string | undefined
  /** Hosts and components passed to `--assume-ha`. */
  assumed: readonly string[]
  withZones: boolean
}

const severities: Finding['severity'][] = ['failure', 'degraded', 'warning', 'unknown', 'note']

/** Pure. */
export function inspectionOf(
  gathered: Facts & { applications?: ApplicationFacts },
  { cluster, nowMs, server, assumed, withZones, namespaces = [] }: ReportOptions,
): Inspection {
  const facts = withCurrentReports(gathered, nowMs)
  const layout = layoutOf(facts)
  const known = { facts, layout, assumed }
  const zoneNames = withZones ? [...new Set(facts.nodes.flatMap(({ zone }) => zone ?? []))].sort() : []
  const seesNodes = facts.nodes.length > 0 && !facts.gaps.some(({ what }) => what === 'pods')
  const dependencies = [
    ...gapDependencies(known),
    ...(seesNodes ? withAssumptions(dependenciesOf(known), known) : []),
    ...(withZones ? unlabelled(known) : []),
  ]
  const simulation = simulate(dependencies, facts.nodes, zoneNames)
  const runs = runningOn(known)
  const nodes = facts.nodes.map(
    ({ name, zone, isReady }): InspectedNode => ({
      name,
      role: layout.isMaster(name) ? 'master' : 'worker',
      ...(zone && { zone }),
      ready: isReady,
      runs: runs(name),
      survives: simulation.ofNode(name),
    }),
  )
  const zones = zoneNames.map((name) => ({ name, survives: simulation.ofZone(name) }))
  const verdictOf = (some: readonly { survives: Survives }[], otherwise: Verdict): Verdict =>
    some.length > 0 ? worstOf(some.map(({ survives }) => survives)) : otherwise
  const ofRole = (role: InspectedNode['role']) => nodes.filter((node) => node.role === role)
  const findings = [
    ...simulation.findings,
    ...calleeFindings(known),
    ...addressFindings(known, server),
    ...(seesNodes ? etcdFindings(facts, layout) : []),
    ...driftFindings(facts, layout),
    ...riskFindings(facts, layout, nowMs),
    ...notes(known),
    ...(facts.dumpCommand ? [dumpNote(nowMs)] : []),
  ]
  const applications =
    gathered.applications &&
    applicationsOf(gathered.applications, namespaces, {
      facts,
      layout,
      zones: zoneNames,
      findings: simulation.findings,
    })
  const grouped = groupByCause(findings, known).map((one) =>
    one.check === 'dns' && one.severity === 'failure' && !one.down && !one.partOf && applications?.dns
      ? { ...one, evidence: [...one.evidence, `After such a loss: ${applications.dns}`] }
      : one,
  )
  const distribution = installerOf(facts, layout)
  return {
    cluster,
    at: timestamp(nowMs),
    version: facts.version,
    ...(distribution && { distribution }),
    survives: {
      worker: verdictOf(ofRole('worker'), nodes.length > 0 ? 'none' : 'unknown'),
      master: verdictOf(
        ofRole('master'),
        layout.isManaged ? 'provider' : seesNodes ? outsideVerdict(findings) : 'unknown',
      ),
      zone: verdictOf(zones, withZones ? 'unknown' : 'none'),
    },
    findings: severities.flatMap((severity) => grouped.filter((one) => one.severity === severity)),
    nodes,
    zones,
    ...(applications && { applications }),
  }
}

/** The loss of a master that is not a node cannot be simulated, so only `--assume-ha` makes it a yes. */
const outsideVerdict = (findings: readonly Finding[]): Survives =>
  findings.some(({ check }) => ['control-plane', 'api-endpoint'].includes(check)) ? 'unknown' : 'yes'

const dependenciesOf = (known: InspectionContext): Dependency[] => [
  ...etcdDependencies(known.facts, known.layout),
  ...controlPlaneDependencies(known.facts, known.layout),
  ...clientDependencies(known),
  ...serviceDependencies(known),
]

/** All missing permissions form one finding, because one ClusterRole fixes them all. */
function gapDependencies({ facts, layout }: InspectionContext): UnverifiedDependency[] {
  const groups = Map.groupBy(facts.gaps, ({ isForbidden }) => isForbidden)
  const doubts = [...groups].map(
    ([isForbidden, gaps]): UnverifiedDependency => ({
      check: 'access',
      title: `${isForbidden ? 'This kubeconfig is not allowed to read' : 'The API did not return'} ${someOf(gaps.map(({ what }) => what))}`,
      evidence: gaps.map(({ what, reason }) => `${what}: ${reason}`),
      remedy: isForbidden
        ? 'Bind the ClusterRole from `holdfast inspect --print-role`. With --exec, it includes additional permissions.'
        : 'Rerun the command. If the error persists, check `kubectl get --raw "/readyz?verbose"`.',
      ...(facts.dumpCommand && dumpGapText(gaps, facts.dumpCommand)),
      suspects: gaps.some(({ hidesLosses }) => hidesLosses) ? layout.all : [],
    }),
  )
  if (layout.all.length > 0 || facts.gaps.some(({ what }) => what === 'Nodes')) return doubts
  const empty = {
    title: 'The cluster has no Nodes',
    evidence: ['The Node list is empty'],
    remedy: 'Join a node.',
  }
  return [...doubts, { check: 'workers', ...empty, suspects: [] }]
}

function unlabelled({ facts, layout }: InspectionContext): UnverifiedDependency[] {
  const nodes = facts.nodes.filter(({ zone }) => !zone)
  if (nodes.length === 0) return []
  const names = someOf(nodes.map(({ name }) => name))
  const isNonZonal = nodes.every((node) => node.isNonZonal)
  return [
    {
      check: 'zones',
      title: isNonZonal
        ? `These nodes are in no availability zone: ${names}`
        : `Cannot determine the zone of ${nodes.length === facts.nodes.length ? 'any node' : names}`,
      evidence: [
        isNonZonal
          ? 'Azure reports only their fault domains, which may all be in one data center'
          : 'The topology.kubernetes.io/zone label is missing or does not identify a zone',
      ],
      // Where the cloud sets the label, adding it by hand would only produce a false yes.
      remedy:
        isNonZonal || layout.isManaged
          ? adviceFor(facts, layout).addZones
          : 'Label each node with its zone, room or rack. If you have only one, add --no-zones.',
      suspects: [],
      isAnywhere: true,
    },
  ]
}

function notes({ facts, layout, assumed }: InspectionContext): Finding[] {
  const managed = finding('note', {
    check: 'managed',
    title: `The control plane is managed by ${layout.distribution}`,
    evidence: [
      `No node is a master, and the version is ${facts.version}. The zone verdict covers only your nodes`,
    ],
    remedy: 'Check with your provider that the control plane spans zones. Some plans are single-zone.',
  })
  const vouched = finding('note', {
    check: 'assumed',
    title: `Assumed to be highly available: ${assumed.join(', ')}`,
    evidence: ['From --assume-ha. It only settles unknown results, and never hides a failure'],
    remedy: 'Test that by stopping one of its machines.',
  })
  return [...(layout.isManaged ? [managed] : []), ...(assumed.length > 0 ? [vouched] : [])]
}

function runningOn({ facts, layout }: InspectionContext): (node: string) => string[] {
  const serving = (kind: string) =>
    facts.callees.flatMap((callee) => (callee.kind === kind ? callee.endpoints.map(({ node }) => node) : []))
  const places = Object.entries({
    etcd: new Set(membershipOf(facts, layout).voters.map(({ node }) => node)),
    apiserver: new Set(instancesOf('kube-apiserver', facts, layout).map(({ node }) => node)),
    CoreDNS: new Set(facts.dnsNodes),
    webhook: new Set(serving('webhook')),
    'aggregated API': new Set(serving('aggregated API')),
  })
  return (node) => places.filter(([, nodes]) => nodes.has(node)).map(([name]) => name)
}

/** If no apiserver is visible, these are unknown for the same reason. */
const controlPlaneParts = ['etcd-members', 'kubelet-endpoint']

/** Drops the unknowns that `--assume-ha` names, and tells how to name the others. Never drops a failure. Pure. */
function withAssumptions(
  dependencies: readonly Dependency[],
  { facts, layout, assumed }: InspectionContext,
): Dependency[] {
  const isHidden = instancesOf('kube-apiserver', facts, layout).length === 0
  return dependencies.flatMap((one): Dependency[] => {
    if (!('suspects' in one) || !one.name) return [one]
    const isPart = isHidden && controlPlaneParts.includes(one.check)
    if (assumed.includes(one.name) || (isPart && assumed.includes('control-plane'))) return []
    const remedy = `${one.remedy} Then add --assume-ha ${one.name}.`
    return [{ ...one, remedy, ...(isPart && { partOf: 'control-plane' }) }]
  })
}
