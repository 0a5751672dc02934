import { timestamp } from '../../base/time-limit.ts'
import { withCurrentReports } from './agent-reports.ts'
import { clientDependencies } from './api-clients.ts'
import { applicationsOf } from './applications/applications.ts'
import type { Applications } from './applications/outcome.ts'
import type { ApplicationFacts, ApplicationOptions } from './applications/read.ts'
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
  /** Hosts passed to `--assume-ha`. */
  assumed: readonly string[]
  withZones: boolean
}

const severities: Finding['severity'][] = ['failure', 'warning', 'unknown', 'note']

/** Pure. */
export function inspectionOf(
  gathered: Facts & { applications?: ApplicationFacts },
  { cluster, nowMs, assumed, withZones, namespaces = [] }: ReportOptions,
): Inspection {
  const facts = withCurrentReports(gathered, nowMs)
  const layout = layoutOf(facts)
  const known = { facts, layout, assumed }
  const zoneNames = withZones ? [...new Set(facts.nodes.flatMap(({ zone }) => zone ?? []))].sort() : []
  const seesNodes = facts.nodes.length > 0 && !facts.gaps.some(({ what }) => what === 'pods')
  const dependencies = [
    ...gapDependencies(known),
    ...(seesNodes ? dependenciesOf(known) : []),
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
    ...(seesNodes ? etcdFindings(facts, layout) : []),
    ...driftFindings(facts, layout),
    ...riskFindings(facts, layout, nowMs),
    ...notes(known),
    ...(facts.dumpCommand ? [dumpNote(nowMs)] : []),
  ]
  return {
    cluster,
    at: timestamp(nowMs),
    version: facts.version,
    ...((layout.distribution ?? facts.kubeadm) && { distribution: layout.distribution ?? 'kubeadm' }),
    survives: {
      worker: verdictOf(ofRole('worker'), nodes.length > 0 ? 'none' : 'unknown'),
      master: verdictOf(ofRole('master'), layout.isManaged ? 'provider' : 'unknown'),
      zone: verdictOf(zones, withZones ? 'unknown' : 'none'),
    },
    findings: severities.flatMap((severity) => findings.filter((one) => one.severity === severity)),
    nodes,
    zones,
    ...(gathered.applications && {
      applications: applicationsOf(gathered.applications, namespaces, {
        facts,
        layout,
        zones: zoneNames,
        findings: simulation.findings,
      }),
    }),
  }
}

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

function unlabelled({ facts }: InspectionContext): UnverifiedDependency[] {
  const names = facts.nodes.filter(({ zone }) => !zone).map(({ name }) => name)
  if (names.length === 0) return []
  return [
    {
      check: 'zones',
      title: `Cannot determine the zone of ${names.length === facts.nodes.length ? 'any node' : someOf(names)}`,
      evidence: ['The topology.kubernetes.io/zone label is missing or does not identify a zone'],
      remedy: 'Label each node with its zone, room or rack. If you have only one, add --no-zones.',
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
    evidence: ["From --assume-ha. It does not apply to a node's own address"],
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
