import { HoldfastError, messageWithRemedy, type Problem } from '../../base/errors.ts'
import { markRemoved } from '../../base/exec/known-hosts.ts'
import { sshFolder } from '../../clouds/ssh.ts'
import { clusterIn } from '../../control-plane/kubeadm/host/settings.ts'
import { type Access, openAccess } from '../../control-plane/kubeadm/observe/access.ts'
import { observeHosts } from '../../control-plane/kubeadm/observe/hosts.ts'
import { disruptionWarnings } from '../../control-plane/kubeadm/preflight/applications.ts'
import { examineHosts } from '../../control-plane/kubeadm/preflight/new-hosts.ts'
import { liveNodeError } from '../../control-plane/kubeadm/preflight/retirement.ts'
import { publishSpec } from '../../control-plane/kubeadm/revisions/publish.ts'
import { withCurrentRoles } from '../../core/healing/roles.ts'
import { refuseLosses } from '../../core/plan/consent.ts'
import { hasTraces } from '../../core/plan/host-node.ts'
import type { ChangeHosts, DrainSettings, StepDescription } from '../../core/steps.ts'
import { type HostRoles, withChosenRoles, withHosts, withoutHost, withoutPower } from '../../spec/change.ts'
import { assumeCurrent, hasSpares, hostsOf, masterNames, mastersAmong } from '../../spec/host-roles.ts'
import { isOnlyProtected } from '../../spec/protection.ts'
import type { ClusterSpec, CurrentHost, Declaration, HostSpec } from '../../spec/types.ts'
import { writeCluster } from '../../spec/write.ts'
import { declaredClusters, readDeclared } from '../../state/declared.ts'
import { guardSteps } from '../baseline/for-plan.ts'
import { actOn } from '../cluster/act.ts'
import { changeCluster } from '../cluster/change.ts'
import { type Excuse, findLosses, lossProblems, refuseNewLosses } from '../cluster/losses.ts'
import type { Plan, PlanOptions } from '../cluster/plan.ts'
import { writeDeclared } from '../cluster/replace.ts'
import { withLockedCluster } from '../lock.ts'
import { machineNotFound } from '../machines/machines.ts'
import { currentSpec, type Operation, openCluster } from '../operation.ts'
import { runSteps } from '../run-steps.ts'

/** @throws HoldfastError `not-on-hosts`. */
export async function checkHosts(operation: Operation, cluster: ClusterSpec): Promise<Problem[]> {
  const { name } = cluster.metadata
  return examineHosts(openAccess(name, hostsOf(cluster), operation), cluster)
}

export interface RemoveOptions {
  cluster: string | undefined
  /** If true, the host must be unreachable; if false, reachable. A reachable host is cleaned up. */
  isGone: boolean | undefined
  /** The worker that replaces it as a master. Default: the first reachable spare or worker. */
  successor?: string | undefined
  /** If false, the removal is only planned. */
  apply: boolean
  drain?: DrainSettings | undefined
}

/**
 * Removes a host from its cluster. A master is replaced by a worker first. Safe to rerun.
 * @throws HoldfastError `machine-not-found`, `host-answers`, `host-needed`.
 */
export async function removeHost(
  operation: Operation,
  name: string,
  { cluster: given, isGone, successor, apply, drain }: RemoveOptions,
): Promise<Pick<Plan, 'cluster' | 'steps' | 'quorum' | 'problems'>> {
  const { cluster, declaration: stored } = await clusterWith(operation, name, given)
  const { hosts = [], balancer } = (await readCurrentRoles(operation, cluster))(stored).cluster.spec
  if (balancer?.host === name)
    throw new HoldfastError('host-needed', `${name} is the load balancer of ${cluster}`, {
      remedy: `Choose another first, for example with \`holdfast host convert ${cluster} --balancer per-node --yes\`.`,
    })
  const others = hosts.map((host) => host.name).filter((one) => one !== name)
  if (successor !== undefined && !others.includes(successor))
    throw new HoldfastError('machine-not-found', `${cluster} has no other host "${successor}"`, {
      remedy: `Choose one of ${others.join(', ')}, or add it with \`holdfast host add ADDRESS\`.`,
    })
  const access = openAccess(cluster, hosts, operation)
  const why = await whyUnreachable(access, hosts, name)
  if (isGone && why === undefined)
    throw new HoldfastError('host-answers', `${name} is reachable, so it is not gone`, {
      remedy: `Remove it with \`holdfast host reset ${name}\`.`,
    })
  if (isGone === false && why !== undefined)
    throw new HoldfastError('host-unreachable', `${name} cannot be reset: ${why}`, {
      remedy: `If it is permanently lost, use \`holdfast host gone ${name}\`.`,
    })
  if (why !== undefined) await refuseLiveNode(access, name)
  const isProtected = isOnlyProtected(stored.cluster.spec)
  if (isProtected && (successor !== undefined || (await isStillMaster(access, name))))
    throw new HoldfastError(
      'cluster-not-supported',
      `${cluster} is only protected, so Holdfast does not change its masters`,
      {
        remedy: `Remove ${name} with \`kubeadm reset\` on it, or with \`etcdctl member remove\` if it is lost, and rerun the command. Or let Holdfast manage the cluster first, with \`holdfast host convert ${cluster}\`.`,
      },
    )
  const candidates = hosts.filter((host) => host.name !== balancer?.host)
  const masters = isProtected ? undefined : await mastersWithout(access, cluster, candidates, name, successor)
  // The disks of a lost host are not touched. Only the PVCs that go with its pods and its Node are.
  const isExcused: Excuse = ({ kind }) => why !== undefined && kind !== 'claim'
  const host = [{ id: name }]
  const lost = why === undefined ? [] : [name]
  const losses = [
    ...lossProblems(await findLosses(operation, await openCluster(operation, cluster), host), isExcused),
    ...(why === undefined ? await disruptionWarnings(access, { drained: [[name]] }) : []),
  ]
  if (apply) refuseLosses(operation, losses)
  if (apply) for (const { message } of losses) operation.report({ type: 'warning', message })
  const isSpare = hosts.some((host) => host.name === name && host.role === 'spare')
  const roles = rolesWithout(hosts, name, masters, isSpare ? successor : undefined)
  const choosesRoles = masters !== undefined || isSpare
  const change = (declaration: Declaration): Declaration =>
    withoutPower(choosesRoles ? withChosenRoles(declaration, roles) : declaration, name)
  // The agents must forget a spare and its BMC first, because the machine may be used for something else.
  const plan =
    choosesRoles || hosts.some((host) => host.name === name && host.power)
      ? await changeCluster(operation, cluster, change, {
          apply,
          drain,
          lost,
          ...(choosesRoles && roleChange),
        })
      : undefined
  const step: StepDescription & ChangeHosts = {
    action: 'remove-host',
    nodes: [name],
    where: `host ${name}`,
    reason: why !== undefined ? 'it is lost' : 'drained, then reset with kubeadm',
    votersAfter: masters?.length ?? mastersAmong(hosts).length,
  }
  if (apply)
    await withLockedCluster(operation, cluster, async (opened) => {
      const { guard, ...settings } = guardSteps(operation, opened, [step], { drain, broken: lost })
      const at = { operation, cluster: opened, ...settings }
      const before = (): Promise<void> => refuseNewLosses(operation, opened, host, { isExcused })
      const after = async (): Promise<void> => {
        const login = hosts.find((one) => one.name === name)
        if (login) await markRemoved(login, sshFolder(operation), why !== undefined)
        const declared = await readDeclared(operation.store, cluster)
        await writeDeclared(operation, declared, withoutHost(declared.declaration, name))
        await amendSpec(operation, cluster, (declaration) => withoutHost(declaration, name))
      }
      await runSteps(operation, [step], (one) => actOn(at, one), { before, after, guard })
    })
  const { steps = [], quorum = [], problems = [] } = plan ?? {}
  return { cluster, steps: [...steps, step], quorum, problems: [...problems, ...losses] }
}

/** @param newSpare replaces a spare that is removed */
function rolesWithout(
  hosts: readonly CurrentHost[],
  leaving: string,
  masters: readonly string[] = masterNames(hosts),
  newSpare?: string,
): HostRoles {
  const spares = hosts.filter(
    ({ name, role }) =>
      (role === 'spare' || name === newSpare) && name !== leaving && !masters.includes(name),
  )
  return { masters, spares: spares.map(({ name }) => name) }
}

export async function clusterWith(
  operation: Operation,
  name: string,
  given: string | undefined,
): Promise<{ cluster: string; declaration: Declaration }> {
  const { store } = operation
  const known: string[] = []
  for (const cluster of given === undefined ? await declaredClusters(store) : [given]) {
    const declaration = await currentSpec(operation, cluster)
    const { hosts = [] } = declaration.cluster.spec
    if (hosts.some((host) => host.name === name)) return { cluster, declaration }
    known.push(...hosts.map((host) => host.name))
  }
  throw machineNotFound(name, known)
}

/** Why a host is unreachable; undefined if it responds. */
async function whyUnreachable(
  { hostOf }: Access,
  hosts: readonly HostSpec[],
  name: string,
): Promise<string | undefined> {
  const address = hosts.find((host) => host.name === name)?.address ?? ''
  try {
    await hostOf(name, address).run(['true'])
    return undefined
  } catch (error) {
    return messageWithRemedy(error)
  }
}

async function refuseLiveNode({ observe, hostOf }: Access, name: string): Promise<void> {
  const node = (await observe()).nodes.find((one) => one.name === name)
  const refusal = node && (await liveNodeError(hostOf, node))
  if (refusal) throw refusal
}

const isStillMaster = async ({ observe }: Access, name: string): Promise<boolean> =>
  (await observe()).nodes.some(
    (node) => node.name === name && (node.unreachable ? node.member !== undefined : hasTraces(node)),
  )

/** The masters after this host has left; undefined if it is not a master. Their number stays odd. */
async function mastersWithout(
  access: Access,
  cluster: string,
  hosts: readonly CurrentHost[],
  name: string,
  replacement: string | undefined,
): Promise<string[] | undefined> {
  const masters = masterNames(hosts)
  // An interrupted command has already declared the new masters, but may not have set them up.
  if (!masters.includes(name))
    return replacement !== undefined || (await isStillMaster(access, name)) ? masters : undefined
  const staying = masters.filter((one) => one !== name)
  if (replacement !== undefined && staying.includes(replacement))
    throw new HoldfastError('host-needed', `${replacement} is already a master`, {
      remedy: `Choose a worker to replace ${name}.`,
    })
  if (replacement !== undefined) return [...staying, replacement]
  if (staying.length % 2 === 1) return staying
  for (const { name: worker, role } of hosts.toSorted(
    (one, other) => Number(other.role === 'spare') - Number(one.role === 'spare'),
  ))
    if (role !== 'master' && (await whyUnreachable(access, hosts, worker)) === undefined)
      return [...staying, worker]
  const whys = await Promise.all(staying.map((one) => whyUnreachable(access, hosts, one)))
  const survivor = staying[whys.indexOf(undefined)]
  throw new HoldfastError('host-needed', `${name} is a master, and no worker can replace it`, {
    remedy:
      survivor !== undefined
        ? `Add one with \`holdfast host add ADDRESS\`, or convert back to one master first: \`holdfast host convert ${cluster} --masters ${survivor} --spares none --yes\`.`
        : 'Add another host first, with `holdfast host add ADDRESS`.',
  })
}

/** Stores a change and this workstation's rollback state on the hosts, outside a plan. The caller holds the lock. */
export async function amendSpec(
  operation: Operation,
  cluster: string,
  change: (declaration: Declaration) => Declaration = (same) => same,
): Promise<void> {
  await publishSpec((await operation.hostsProvider()).revisions.context, cluster, (base, { conversion }) => ({
    ...base,
    conversion,
    declaration: writeCluster(change({ cluster: clusterIn(base), groups: [] }).cluster),
  }))
}

/** For commands that choose masters or spares. All other commands keep the roles that a failover assigned. */
export const roleChange: PlanOptions = { roles: 'declared', spreadsDns: true }

/** @returns a function that updates a spec with the hosts' current roles, which failovers may have changed */
export async function readCurrentRoles(
  operation: Operation,
  name: string,
): Promise<(declaration: Declaration) => Declaration<CurrentHost>> {
  const { cluster } = await currentSpec(operation, name)
  if (!cluster.spec.hosts || !hasSpares(cluster.spec.hosts)) return assumeCurrent
  const kubeadm = await operation.hostsProvider()
  const { nodes = [] } = (await observeHosts(kubeadm.access(cluster), cluster.spec.hosts)).observed ?? {}
  return (declaration) =>
    withHosts(declaration, withCurrentRoles(declaration.cluster.spec.hosts ?? [], nodes))
}
