import { isZoneWarning } from '../../../core/healing/zones.ts'
import { planConversion } from '../../../core/plan/convert.ts'
import { type HostNode, isManaged, masterManifests } from '../../../core/plan/host-node.ts'
import { notifierParts } from '../../../kube/monitoring/notifier-state.ts'
import { bridgeFilterModule } from '../../../kube/network/cni.ts'
import { healingOf } from '../../../spec/healing.ts'
import { hasSpares, mastersAmong } from '../../../spec/host-roles.ts'
import { counted } from '../../../spec/nearest.ts'
import { isPlugin } from '../../../spec/networking.ts'
import { isOnlyProtected } from '../../../spec/protection.ts'
import type { ClusterSpec } from '../../../spec/types.ts'
import { comparingPart, dataPart, repairPart, repairsIn, rolePart } from '../../../state/store/heartbeats.ts'
import { type CheckOutcome, failed, notChecked, outcome } from '../../checks/check.ts'
import { dryRunNotes, etcdOutcome } from '../../checks/rules.ts'
import { agentUnit } from '../host/paths.ts'
import { clusterIn } from '../host/settings.ts'
import type { ObservedCluster } from '../observe/observe.ts'
import { rotateCommand, unfinishedRotation } from '../pki/rotation-record.ts'

// The checks that need only an observation. All are pure. One that returns undefined is not listed.

const runUpdate = 'Run `holdfast update cluster`'

export const unreadyNodes = (nodes: readonly HostNode[]): string[] =>
  nodes.flatMap(({ name, unreachable, sshRemedy, notReady, stopped = [] }) => {
    if (unreachable)
      return `${name}: ${unreachable}. ${sshRemedy ? `${sshRemedy} ` : ''}If it is permanently lost, run \`holdfast host gone ${name}\` or \`holdfast host replace ${name} OTHER\``
    const isMeant = stopped.includes('containerd') || stopped.includes('kubelet')
    return notReady && !isMeant ? `${name}: ${notReady}` : []
  })

/** Declared hosts without a Node, and masters without a control plane. Neither reports anything itself. */
export function missingParts(
  { nodes }: ObservedCluster,
  { spec }: ClusterSpec,
): Record<'masters' | 'workers', string[]> {
  const absent = (spec.hosts ?? []).filter(({ name }) => !nodes.some((node) => node.name === name))
  const describe = ({ name }: { name: string }): string =>
    `${name} has no Node. ${runUpdate} to join it, or \`holdfast host gone ${name}\` if it is lost`
  const incomplete = nodes.flatMap(({ name, member, usesExternalEtcd, unreachable, manifests }) => {
    const lacking = masterManifests.filter((one) => one !== 'etcd' && !manifests.includes(one))
    return (member || usesExternalEtcd) && !unreachable && lacking.length > 0
      ? `${name} has no manifest for ${lacking.join(', ')}`
      : []
  })
  return {
    masters: [...absent.filter(({ role }) => role === 'master').map(describe), ...incomplete],
    workers: absent.filter(({ role }) => role !== 'master').map(describe),
  }
}

/** Healing removes a member before it adds one. A recovery may also leave fewer members, which commands tolerate. */
export function etcdVoters({ etcd: view, nodes, facts }: ObservedCluster, asApplied = false): CheckOutcome {
  const stopped: string[] = []
  const causes = new Map<string, string>()
  for (const { id, isLearner } of view.members) {
    const node = nodes.find(({ memberId, usesExternalEtcd }) => memberId === id && !usesExternalEtcd)
    const unmounted = node && facts.get(node.name)?.unmounted
    if (node?.stopped?.includes('etcd-main')) stopped.push(id)
    else if (node && !node.unreachable && !isLearner && !node.manifests.includes('etcd'))
      causes.set(id, `${node.name}${unmounted ? `: ${unmounted}` : ' lost its data'}`)
  }
  const settings = nodes
    .map(({ name, member }) => member && facts.get(name)?.settings)
    .find((one) => one?.pool?.length)
  const declared = settings ? mastersAmong(clusterIn(settings).spec.hosts ?? []).length : 0
  const present = etcdOutcome({ view, stopped, causes })
  // The `healing` check reports extra voters.
  if (view.members.length >= declared) return present
  const found = etcdOutcome({ view, stopped, causes, wanted: declared - stopped.length })
  return present.ok && (asApplied || view.members.length === 1)
    ? failed(found.reason, 'fewer-masters')
    : found
}

/** An interrupted conversion leaves steps to do. A cluster that was never converted has none. */
export function conversion(observed: ObservedCluster, { spec }: ClusterSpec): CheckOutcome | undefined {
  const masters = observed.nodes.filter(({ member }) => member)
  const names = masters.map(({ name }) => name)
  if (!isManaged(observed.nodes)) return undefined
  const down = masters.find(({ unreachable }) => unreachable)
  if (down) return notChecked(`${down.name} is unreachable`)
  // A cluster from an earlier release passes even though its first master could still bootstrap etcd.
  const nodes = observed.nodes.map(({ canBootstrapEtcd: _, ...node }) => node)
  const [next] = planConversion({ ...observed, nodes }, names, spec.balancer)
  if (next)
    return failed(`${next.where}: ${next.reason}. Run \`holdfast host convert\` again, or with --undo`)
  const founders = masters.flatMap(({ name, canBootstrapEtcd }) =>
    canBootstrapEtcd
      ? `etcd on ${name} would bootstrap an empty cluster if it lost its data. ${runUpdate}`
      : [],
  )
  return outcome([], names.join(', '), { risks: founders })
}

export function stoppedComponents({ nodes }: ObservedCluster): CheckOutcome | undefined {
  const notes = nodes.flatMap(({ name, stopped }) =>
    stopped?.length ? `stopped on purpose on ${name}: ${stopped.join(', ')}` : [],
  )
  return notes.length > 0 ? failed(notes.join('; ')) : undefined
}

export function unfinished({ nodes }: ObservedCluster): CheckOutcome | undefined {
  const names = nodes.flatMap(({ name, isDrained }) => (isDrained ? name : []))
  const remedy = 'If no command is running, rerun the last one, or run `holdfast update cluster`'
  return names.length > 0 ? failed(`Holdfast cordoned ${names.join(', ')}. ${remedy}`) : undefined
}

export function rotation({ facts }: ObservedCluster): CheckOutcome | undefined {
  const keys = unfinishedRotation([...facts.values()])
  if (!keys) return undefined
  return failed(`healing is paused until it finishes. If no command is running, run ${rotateCommand(keys)}`)
}

/** Without the filter, Services do not work between pods on the same node, and NetworkPolicy is not enforced there. */
export function bridgeFilter({ facts }: ObservedCluster, { spec }: ClusterSpec): CheckOutcome | undefined {
  const names = [...facts].flatMap(([name, { filtersBridges }]) => (filtersBridges ? [] : name))
  const problem = `${bridgeFilterModule} is disabled or not loaded on ${names.join(', ')}. ${runUpdate} to have the agent load it`
  return isPlugin(spec.networking.kind) || names.length === 0 ? undefined : failed(problem)
}

export function certificates({ nodes }: ObservedCluster): CheckOutcome {
  const problems = nodes.flatMap(({ name, expiring, usesExternalEtcd }) =>
    expiring.length > 0
      ? `${name}: ${expiring.join(', ')}. ${usesExternalEtcd ? 'Run `holdfast certs renew`' : runUpdate}`
      : [],
  )
  return outcome(problems, 'none expires soon')
}

/** The checks `etcd-data` and `notifications` cover these. */
const checkedElsewhere = [dataPart('main'), comparingPart('main'), ...Object.values(notifierParts)]

const restartAgent = `If this remains after you fix the cause, run \`systemctl restart ${agentUnit}\` there`

export function agents({ nodes, facts }: ObservedCluster, cluster: ClusterSpec): CheckOutcome | undefined {
  if (!isManaged(nodes) && !isOnlyProtected(cluster.spec)) return undefined
  const masters = mastersAmong(cluster.spec.hosts ?? []).map(({ name }) => name)
  const needsAgent = (name: string): boolean =>
    isManaged(nodes) || masters.includes(name) || facts.get(name)?.pods['kube-apiserver'] !== undefined
  const hosts = [...facts].filter(([name]) => needsAgent(name))
  const remedy = isManaged(nodes) ? runUpdate : 'Run `holdfast host protect` again'
  const problems = hosts.flatMap(([name, { settings, waiting }]) => {
    if (!waiting) return `${name} ${settings ? 'is not running its agent' : 'has no agent'}. ${remedy}`
    return Object.entries(waiting).flatMap(([part, why]) =>
      part.startsWith(repairPart('')) || checkedElsewhere.includes(part)
        ? []
        : `${name}: ${part}: ${why}${part === rolePart ? `. ${restartAgent}` : ''}`,
    )
  })
  const unchecked = nodes.flatMap(({ name, unreachable }) =>
    unreachable && needsAgent(name) ? `${name} is unreachable` : [],
  )
  return outcome(problems, counted(hosts.length, isManaged(nodes) ? 'agent' : 'read-only agent'), {
    unchecked,
    risks: dryRunNotes(cluster),
  })
}

/** What the leader's agent will do about unhealthy hosts, or why it will do nothing. */
export function healing({ nodes, facts }: ObservedCluster, cluster: ClusterSpec): CheckOutcome | undefined {
  if (!healingOf(cluster.spec)?.isEnabled || !isManaged(nodes)) return undefined
  const spares = nodes.filter(({ isInPool, member }) => isInPool && !member)
  const known = new Set(
    [...facts.values()].flatMap(({ settings, powerSha256 }) =>
      settings?.pool?.length ? JSON.stringify([settings.pool, powerSha256]) : [],
    ),
  )
  // Both a host's own agent and the leader's may report on it.
  const reported = [...facts.values()]
    .flatMap(({ waiting = {} }) => [...repairsIn([{ at: '', waiting }])])
    .flatMap(([name, note]) => note.split('; ').map((text) => ({ name, text })))
  // A failover can leave two masters in one zone, but that keeps nothing from healing.
  const risks = reported.flatMap(({ name, text }) => (isZoneWarning(text) ? `${name}: ${text}` : []))
  const notes = Map.groupBy(
    reported.filter(({ text }) => !isZoneWarning(text)),
    ({ name }) => name,
  )
  const problems = [
    ...[...notes].map(([name, own]) => `${name}: ${[...new Set(own.map(({ text }) => text))].join('; ')}`),
    ...spares.flatMap(({ name, unreachable, hasSpareManifests }) => {
      if (notes.has(name) || (hasSpareManifests && !unreachable)) return []
      return `${name}: this spare ${unreachable ? 'is unreachable' : `is not prepared. ${runUpdate}`}`
    }),
    ...nodes.flatMap(({ name, member }) => {
      const settings = member && facts.get(name)?.settings
      return settings && !healingOf(clusterIn(settings).spec)?.isEnabled
        ? `healing is not enabled on ${name} yet. ${runUpdate}`
        : []
    }),
    ...(known.size > 1 ? [`masters and spares have different spare or fencing settings. ${runUpdate}`] : []),
  ]
  const noSpare = spares.length === 0 ? ['no spare, so a failed master must be replaced manually'] : []
  const summary = `spare: ${spares.map(({ name }) => name).join(', ')}`
  // Without a declared spare, the title only says that healing is enabled.
  return hasSpares(cluster.spec.hosts ?? [])
    ? outcome([...problems, ...noSpare, ...dryRunNotes(cluster)], summary, { risks })
    : outcome(problems, summary, { risks: [...risks, ...noSpare, ...dryRunNotes(cluster)] })
}
