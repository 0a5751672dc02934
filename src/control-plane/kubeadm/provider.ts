import { exitCodes } from '../../base/error-codes.ts'
import { HoldfastError } from '../../base/errors.ts'
import { warn } from '../../base/events.ts'
import type { SshHost } from '../../base/exec/ssh.ts'
import type { Cloud, OperatorContext } from '../../clouds/cloud.ts'
import { agentBundle, remoteSoftware } from '../../clouds/software.ts'
import { nodesIn } from '../../core/plan/convert.ts'
import { withParallelUpgrades, workerBatchSize } from '../../core/plan/max-unavailable.ts'
import { componentNames } from '../../core/quorum/components.ts'
import { withHostRoles } from '../../spec/change.ts'
import { healingOf } from '../../spec/healing.ts'
import { etcdHostsOf, mastersAmong } from '../../spec/host-roles.ts'
import type { ClusterSpec, Declaration } from '../../spec/types.ts'
import { tryReadDeclared } from '../../state/declared.ts'
import type { ControlPlaneProvider } from '../control-plane.ts'
import { type Agents, openAgents, softwareOfHosts } from './connect/agents.ts'
import { type OperatorLock, withOperatorLock } from './connect/operator-lock.ts'
import { kubeadmControlPlane } from './control-plane.ts'
import { refuseExternalEtcd } from './host/external-etcd.ts'
import { type Access, openAccess } from './observe/access.ts'
import { fetchEvents, fetchRepairs } from './observe/events.ts'
import { publishMoves } from './revisions/publish.ts'
import { type HostRevisions, hostRevisions } from './revisions/revisions.ts'
import { surveySpec } from './revisions/sync.ts'
import { type StepContext, waitingForApi } from './steps/step-context.ts'

/** The contract, and what the commands for existing hosts need in addition. */
export interface KubeadmProvider extends ControlPlaneProvider {
  readonly agents: Agents
  readonly revisions: HostRevisions
  /** The masters and spares at whose address another cluster's node responds. */
  foreignHosts(cluster: string): Promise<string[]>
  /** Connections to the hosts in a cluster spec. */
  access(cluster: ClusterSpec): Access
  /** For a command that runs its own steps. */
  stepContext(cluster: ClusterSpec): StepContext
}

/** Control planes whose manifests and keys kubeadm keeps on the masters. Hosts are changed in place, over SSH. */
export function kubeadmProvider(context: OperatorContext, cloud: Cloud): KubeadmProvider {
  const { home, store, report, stop } = context
  const declared = async (name: string): Promise<Declaration | undefined> =>
    (await tryReadDeclared(store, name))?.declaration
  const software = softwareOfHosts(remoteSoftware({ cache: home.cache, report, stop }))
  const agents = openAgents(software, agentBundle(context, 'control-plane/kubeadm/agent/main'))
  const revisions = hostRevisions({ store, report, access })
  const locks = new Map<string, OperatorLock>()
  const accesses = new Map<string, Access>()

  function access({ metadata, spec }: ClusterSpec, checkTimeoutMs?: number): Access {
    const options = cloud.ssh?.(metadata.name) ?? context
    const hasBalancer = spec.balancer !== undefined
    // Only `hostOf` finds the etcd hosts, because observations start from the Nodes.
    const logins = [...(spec.hosts ?? []), ...etcdHostsOf(spec)]
    const key = JSON.stringify([metadata.name, logins, checkTimeoutMs, hasBalancer])
    const found =
      accesses.get(key) ?? openAccess(metadata.name, logins, { ...options, checkTimeoutMs, hasBalancer })
    accesses.set(key, found)
    return found
  }

  async function read(cluster: string): Promise<Declaration> {
    const declaration = await declared(cluster)
    if (!declaration)
      throw new HoldfastError('cluster-not-found', `Cluster "${cluster}" not found`, {
        exitCode: exitCodes.failed,
      })
    return declaration
  }

  const mastersOf = async (cluster: string): Promise<readonly SshHost[]> => {
    const declaration = await declared(cluster)
    return declaration ? access(declaration.cluster).masters : []
  }

  const refuseReadOnly = async (cluster: string): Promise<void> =>
    refuseExternalEtcd(await mastersOf(cluster))

  const contextOf = (cluster: ClusterSpec): StepContext => ({
    ...access(cluster),
    ...software,
    cluster,
    wanted: mastersAmong(cluster.spec.hosts ?? []).map(({ name }) => name),
    agents: {
      ...agents,
      // A step can take minutes, so a command that was suspended in the middle of one stops at its next task.
      async run(host, name, ...request) {
        await locks.get(cluster.metadata.name)?.throwIfLost()
        return agents.run(host, name, ...request) as never
      },
    },
    store,
    drain: {},
    deletesData: context.deletesData,
    progress: () => {},
    warn: (message) => warn(report, message),
  })

  return {
    agents,
    revisions,
    async foreignHosts(cluster) {
      const { own, foreign, newest, cache } = await surveySpec(revisions.context, cluster)
      const isOther = cache.base?.revision && newest?.revision && newest.lineage !== cache.base.lineage
      return [...foreign, ...(isOther ? own : [])].map(({ host }) => host)
    },
    access,
    stepContext: (cluster) => waitingForApi(contextOf(cluster)),
    async open(declaration) {
      const { cluster } = declaration
      return kubeadmControlPlane({
        context: contextOf(cluster),
        declaration,
        checkAccess: (timeoutMs) => access(cluster, timeoutMs).round(),
        home,
        report,
        publishMoves: (moves) => publishMoves(revisions.context, cluster.metadata.name, moves),
        reconnect() {
          accesses.clear()
          return contextOf(cluster)
        },
      })
    },
    async plan(declaration, request) {
      const { planKubeadm } = await import('./plan/plan.ts')
      const [inventory, { steps, problems, losses }] = await Promise.all([
        cloud.observe(declaration.cluster.metadata.name, { needsWorkers: false }),
        planKubeadm({ store, agents, access }, declaration, request),
      ])
      const workers = (request.stored.cluster.spec.hosts ?? []).filter(({ role }) => role !== 'master').length
      return {
        inventory,
        steps: withParallelUpgrades(steps, workerBatchSize(workers, request.maxUnavailable)),
        problems,
        losses,
        isCreated: inventory.machines.length > 0 && nodesIn(steps, 'found-cluster').length === 0,
      }
    },
    async apply(cluster, step, reportStep, drain = {}) {
      if (!('votersAfter' in step)) throw notHere()
      await locks.get(cluster)?.confirm()
      const progress = (detail: string): void =>
        reportStep({ type: 'step-progress', id: `${step.action} ${step.where}`, detail })
      const stored = await read(cluster)
      const declaration = step.masters ? withHostRoles(stored, { masters: step.masters }) : stored
      const { changeHosts } = await import('./steps/change-hosts.ts')
      await changeHosts({ ...contextOf(declaration.cluster), progress, drain }, step)
    },
    async withOperatorLock(cluster, action, options = {}) {
      const { spec = 'strict' } = options
      const locked = async (lock: OperatorLock) => {
        if (spec !== 'ignore') {
          if (!options.allowsExternalEtcd) await refuseReadOnly(cluster)
          await revisions.sync(cluster, spec)
        }
        // A newer spec may have other masters.
        await lock.extend(await revisions.holders(cluster))
        locks.set(cluster, lock)
        return action(lock.confirm)
      }
      const held = locks.get(cluster)
      if (held) return locked(held)
      return withOperatorLock(cluster, await revisions.holders(cluster), locked, options).finally(() =>
        locks.delete(cluster),
      )
    },
    refuseReadOnly,
    masterComponents: componentNames.filter((name) => name !== 'etcd-events'),
    async agentHost(machineId) {
      const host = await cloud.host(machineId)
      await agents.install(host)
      return host
    },
    followMarks: async (machineId) => agents.run(await cloud.host(machineId), 'follow-marks'),
    backups: async (cluster) =>
      (await import('./etcd/backups.ts')).backupsOfHosts(home, await mastersOf(cluster), report),
    repairs: (cluster) => fetchRepairs(healingOf(cluster.spec) ? access(cluster).masters : []),
    events: async (cluster) => fetchEvents(store, cluster, await mastersOf(cluster)),
  }
}

const notHere = () => new HoldfastError('cloud-not-there', 'This is not supported on existing hosts yet')
