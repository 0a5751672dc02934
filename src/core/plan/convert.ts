import type { Problem } from '../../base/errors.ts'
import type { BalancerSpec } from '../../spec/types.ts'
import { majority } from '../quorum/majority.ts'
import type { ChangeHosts, StepDescription } from '../steps.ts'
import { apiRoute, certificateNames, hasRoute } from './api-route.ts'
import {
  actsAsMaster,
  asMaster,
  type HostNode,
  type HostsCluster,
  hasControlPlane,
  hasTraces,
  isMaster,
  taintsNewMasters,
} from './host-node.ts'

export type ConvertStep = StepDescription & ChangeHosts

/** The nodes that any step with one of these actions changes. */
export const nodesIn = (steps: readonly ConvertStep[], ...actions: ConvertStep['action'][]): string[] => [
  ...new Set(steps.flatMap(({ action, nodes }) => (actions.includes(action) ? nodes : []))),
]

export const upgradeActions = ['upgrade-control-plane', 'upgrade-node'] as const

/** In an upgrade, a spare cannot be compared with the masters, because neither has its final version yet. */
export const sparesToCheck = (steps: readonly ConvertStep[]): string[] =>
  nodesIn(steps, ...upgradeActions).length > 0 ? [] : nodesIn(steps, 'prepare-spares')

/** Whether the steps rewrite a master's etcd manifest so that it can no longer bootstrap a cluster. */
export const restartsEtcd = (nodes: readonly HostNode[], steps: readonly ConvertStep[]): boolean =>
  nodes.some(({ name, canBootstrapEtcd }) => canBootstrapEtcd && nodesIn(steps, 'guard-etcd').includes(name))

/**
 * The steps that give the cluster exactly these masters. Pure. New masters join before others leave, except failed
 * ones: etcd rejects new members while one is down. After an interruption, the rest is planned from what exists.
 */
export function planConversion(
  cluster: HostsCluster,
  wanted: readonly string[],
  balancer?: BalancerSpec,
): ConvertStep[] {
  const { nodes, endpoint } = cluster
  const steps: ConvertStep[] = []
  let voters = nodes.filter(({ member }) => member === 'voter').length
  const named = (some: readonly HostNode[]) => some.map(({ name }) => name)
  const add = (step: Omit<ConvertStep, 'votersAfter'>) => steps.push({ ...step, votersAfter: voters })
  const leaving = nodes.filter(
    (node) => !wanted.includes(node.name) && (node.isInPool ? actsAsMaster(node) : hasTraces(node)),
  )
  const retire = (node: HostNode) => {
    if (node.member === 'voter') voters -= 1
    const reason = node.unreachable
      ? 'it is unreachable'
      : `becomes a ${node.isInPool ? 'spare' : 'worker'}; its pods keep running`
    add({ action: 'retire-master', nodes: [node.name], where: `master ${node.name}`, reason })
  }
  // For a failed master, only its member is removed now. Its files are removed when its host is back online.
  const isDead = ({ unreachable, member, memberError }: HostNode): boolean =>
    !!member && !!(unreachable ?? memberError)
  // etcd allows only one learner at a time.
  const first = leaving.filter((node) => isDead(node) || (node.member && node.member !== 'voter'))
  for (const node of first) retire(node)

  const joining = nodes.filter(
    (node) =>
      wanted.includes(node.name) &&
      !hasControlPlane(node) &&
      (!isMaster(node) || !node.manifests.includes('etcd')),
  )
  const unprepared = joining.filter(({ isPrepared }) => !isPrepared)
  if (unprepared.length > 0)
    add({
      action: 'prepare-masters',
      nodes: named(unprepared),
      where: `hosts ${listed(unprepared)}`,
      reason: 'copies the cluster PKI and generates their certificates and kubeconfigs',
    })
  const needed = certificateNames(cluster, wanted, balancer)
  const uncertified = nodes.filter(
    (node) =>
      !node.unreachable &&
      isMaster(node) &&
      !leaving.includes(node) &&
      needed.some((name) => !node.certificateNames.includes(name)),
  )
  if (uncertified.length > 0)
    add({
      action: 'certify-masters',
      nodes: named(uncertified),
      where: `apiserver on ${listed(uncertified)}`,
      reason: `issues a certificate for ${endpoint.name} and the address of every master`,
    })
  const misrouted = nodes.filter(
    (node) =>
      !endpoint.existing &&
      !node.unreachable &&
      (node.isInPool || !leaving.includes(node)) &&
      !hasRoute(node, apiRoute(node, nodes, wanted, balancer)),
  )
  if (misrouted.length > 0)
    add({
      action: 'name-endpoint',
      nodes: named(misrouted),
      where: `${endpoint.name} on ${listed(misrouted)}`,
      reason: reasons[balancer?.kind ?? 'per-node'],
    })
  if (!endpoint.existing && cluster.usingOldAddress.length > 0)
    add({
      action: 'use-endpoint',
      nodes: [],
      where: `${endpoint.name}:${endpoint.port}`,
      reason: `becomes the endpoint for ${cluster.usingOldAddress.join(', ')}`,
    })
  // A voter without a manifest has lost its data.
  const voteless = joining.filter(
    ({ member, manifests }) => member !== 'voter' || !manifests.includes('etcd'),
  )
  // Restarting with --force-new-cluster after others have joined would cause a split brain.
  const forcing = nodes.filter(
    (node) => node.forcesNewEtcd && isMaster(node) && voters === 1 && voteless.length > 0,
  )
  if (forcing.length > 0)
    add({
      action: 'guard-etcd',
      nodes: named(forcing),
      where: `etcd data on ${listed(forcing)}`,
      reason: `--force-new-cluster would drop new members; etcd and the apiserver restart on ${listed(forcing)}, interrupting the API`,
    })
  if (voteless.length > 0) {
    voters += voteless.filter(({ member }) => member !== 'voter').length
    add({
      action: 'add-members',
      nodes: named(voteless),
      where: `etcd members on ${listed(voteless)}`,
      reason: 'each joins as a learner and is promoted once it has caught up',
    })
  }
  const starting = nodes.filter(
    (node) => wanted.includes(node.name) && (joining.includes(node) || !node.isMarked),
  )
  if (starting.length > 0)
    add({
      action: 'start-masters',
      nodes: named(starting),
      where: `control plane on ${listed(starting)}`,
      reason: startReason(taintsNewMasters(nodes, wanted)),
    })
  const grown = nodes.map((node) => (joining.includes(node) ? asMaster(node) : node))
  const outdated = grown.filter(
    (node) =>
      !node.unreachable &&
      !leaving.some(({ name }) => name === node.name) &&
      !hasRoute(node, apiRoute(node, grown, wanted, balancer)),
  )
  if (!endpoint.existing && joining.length > 0 && outdated.length > 0)
    add({
      action: 'name-endpoint',
      nodes: named(outdated),
      where: `load balancers on ${listed(outdated)}`,
      reason: `backends: ${wanted.join(', ')}`,
    })
  for (const node of leaving.filter((one) => !one.unreachable && !first.includes(one)).reverse()) retire(node)
  // With an existing endpoint, this is the only step that updates kubeadm's configuration.
  const isUnconfigured = endpoint.existing && cluster.usingOldAddress.includes('kubeadm')
  const unguarded = nodes.filter(
    (node) =>
      !node.unreachable &&
      wanted.includes(node.name) &&
      !forcing.includes(node) &&
      (joining.includes(node) || !node.isGuarded || node.canBootstrapEtcd || isUnconfigured),
  )
  const founders = unguarded.filter((node) => node.canBootstrapEtcd && !voteless.includes(node))
  const outage = wanted.length === 1 ? ', interrupting the API' : ''
  const restart =
    founders.length > 0 ? `; etcd and the apiserver restart on ${listed(founders)}${outage}` : ''
  if (unguarded.length > 0)
    add({
      action: 'guard-etcd',
      nodes: named(unguarded),
      where: `etcd data on ${listed(unguarded)}`,
      reason: `keeps etcd from bootstrapping an empty cluster if the data is missing${restart}`,
    })
  const expiring = nodes.filter(
    (node) => !node.unreachable && wanted.includes(node.name) && isMaster(node) && node.expiring.length > 0,
  )
  if (expiring.length > 0)
    add({
      action: 'renew-certificates',
      nodes: named(expiring),
      where: `certificates on ${listed(expiring)}`,
      reason: 'they expire within 30 days, or are not valid yet',
    })
  if (steps.length > 0 && balancer?.kind === 'external')
    add({
      action: 'check-balancer',
      nodes: [],
      where: `load balancer ${balancer.address}`,
      reason: `must forward TCP port ${endpoint.port} to ${forwardingTo(nodes, wanted)}`,
    })
  if (steps.length > 0)
    add({ action: 'compare-members', nodes: [], where: 'etcd data on all members', reason: 'checks hashes' })
  return steps
}

export const startReason = (taints: boolean): string =>
  `starts apiserver, controller-manager and scheduler; adds the control plane label ${taints ? 'and taint' : 'but no taint, so pods can still run there'}`

const reasons = {
  'per-node': 'every node gets its own load balancer',
  external: 'workers use your load balancer',
  vip: 'workers use a virtual IP shared by the masters',
  nginx: 'workers use nginx on one host',
}

/** The targets for an external load balancer: `10.0.0.1 (host-a), …`. */
export const forwardingTo = (nodes: readonly HostNode[], wanted: readonly string[]): string =>
  nodes
    .filter(({ name, isInPool }) => wanted.includes(name) || isInPool)
    .map(({ name, address }) => `${address} (${name})`)
    .join(', ')

const listed = (nodes: readonly HostNode[]): string => nodes.map(({ name }) => name).join(', ')

/** What prevents a conversion. Nothing is changed if there is an error. */
export function conversionProblems(
  cluster: HostsCluster,
  wanted: readonly string[],
  balancer?: BalancerSpec,
): Problem[] {
  const { nodes } = cluster
  const error = (message: string, remedy: string): Problem => ({
    severity: 'error',
    path: 'masters',
    message,
    remedy,
  })
  const problems: Problem[] = []
  const known = nodes.map(({ name }) => name)
  const unknown = wanted.filter((name) => !known.includes(name))
  if (unknown.length > 0)
    problems.push(error(`node not found: ${unknown.join(', ')}`, `Valid nodes: ${known.join(', ')}.`))
  if (new Set(wanted).size < wanted.length)
    problems.push(error('a master is listed twice', 'List each master once.'))
  if (wanted.length % 2 === 0)
    problems.push(
      error(
        `${wanted.length} masters are no safer than ${Math.max(1, wanted.length - 1)}`,
        'Use an odd number.',
      ),
    )
  for (const { name, unreachable, sshRemedy = 'Repair it.' } of nodes)
    if (unreachable && wanted.includes(name))
      problems.push(
        error(
          `${name} cannot be reached: ${unreachable}`,
          `${sshRemedy} Or choose another host with \`holdfast host convert --masters\`.`,
        ),
      )
  const voters = nodes.filter(({ member }) => member === 'voter')
  const alive = voters.filter(({ unreachable, memberError }) => !unreachable && !memberError)
  if (alive.length < majority(voters.length))
    problems.push(
      error(
        `etcd has no quorum: ${alive.length} of ${voters.length} members are healthy`,
        'Start the hosts of the other members first.',
      ),
    )
  const steps = planConversion(cluster, wanted, balancer)
  if (steps.length > 0) problems.push(...stoppedProblems(nodes))
  if (nodesIn(steps, 'add-members', 'retire-master').length > 0 || restartsEtcd(nodes, steps))
    problems.push(...unhealthyMemberProblems(nodes.filter(({ name }) => wanted.includes(name))))
  if (!voters.some(({ name, unreachable }) => wanted.includes(name) && !unreachable))
    problems.push(error('no current master would remain', `Keep at least one of ${listed(voters)}.`))
  return problems
}

/** While a member is unhealthy, any change could break quorum. One that lost its data is exempt: it will rejoin. */
export const unhealthyMemberProblems = (nodes: readonly HostNode[]): Problem[] =>
  nodes
    .filter(
      ({ memberError, unreachable, manifests }) => memberError && !unreachable && manifests.includes('etcd'),
    )
    .map(({ name, memberError }) => ({
      severity: 'error',
      path: name,
      message: `in etcd, ${memberError}`,
      remedy: `Check \`holdfast logs ${name} --component etcd-main\`, or choose other masters.`,
    }))

/** Changes to masters need all of their components. */
export const stoppedProblems = (nodes: readonly HostNode[]): Problem[] =>
  nodes.flatMap(({ name, stopped = [] }) =>
    stopped.length === 0
      ? []
      : [
          {
            severity: 'error',
            path: name,
            message: `stopped on purpose on ${name}: ${stopped.join(', ')}`,
            remedy: `Start everything with \`holdfast component start --on ${name}\`.`,
          },
        ],
  )
