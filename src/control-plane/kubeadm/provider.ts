import type { Architecture } from '../../assets/architecture.ts'
import { ports } from '../../base/constants.ts'
import { HoldfastError, messageOf, type Problem } from '../../base/errors.ts'
import type { Report } from '../../base/events.ts'
import type { SshHost } from '../../base/exec/ssh.ts'
import type { Home } from '../../base/system/home.ts'
import type { Cloud } from '../../clouds/cloud.ts'
import { findHost } from '../../clouds/hosts/find-host.ts'
import { silentHosts } from '../../clouds/ssh.ts'
import type { Machine } from '../../core/inventory.ts'
import { type ConvertStep, nodesIn } from '../../core/plan/convert.ts'
import { planUncordonHosts } from '../../core/plan/take-back.ts'
import { versionProblems } from '../../core/plan/versions.ts'
import { componentNames } from '../../core/quorum/components.ts'
import { hostsZone } from '../../spec/defaults.ts'
import { hostGroups, mastersAmong } from '../../spec/master-groups.ts'
import type { ClusterSpec, Declaration, HostSpec } from '../../spec/types.ts'
import { keys } from '../../state/store/keys.ts'
import type { StateStore } from '../../state/store/store.ts'
import type { ControlPlane } from '../control-plane.ts'
import { readWishes } from './agent-settings.ts'
import { balancerProblems } from './checks/check-balancer.ts'
import {
  examineNewcomers,
  foundingProblems,
  type HostsLook,
  lookAtHosts,
  takeoverProblems,
} from './checks/check-hosts.ts'
import { refusals } from './checks/refusals.ts'
import { settingsProblems } from './checks/settings-problems.ts'
import { earlyKubeletProblems, unsupported } from './checks/upgrade-problems.ts'
import { type Access, type AccessOptions, openAccess } from './connect/access.ts'
import { type Agents, openAgents } from './connect/agents.ts'
import { withOperatorLock } from './connect/operator-lock.ts'
import { type Software, softwareOfHosts } from './connect/software.ts'
import { kubeadmControlPlane } from './control-plane.ts'
import { backupsOfHosts } from './etcd/backups.ts'
import { fetchEvents } from './observe/events.ts'
import { manifestsFolder } from './paths.ts'
import { planHosts, withAgents } from './plan.ts'
import { withSettings } from './plan-settings.ts'
import { upgradePlan } from './plan-upgrade.ts'
import { changeHosts } from './steps/change-hosts.ts'
import type { StepContext } from './steps/step-context.ts'

export interface HostsCloudOptions extends AccessOptions {
  home: Home
  store: StateStore
  report: Report
  declared(cluster: string): Promise<Declaration | undefined>
  clusters(): Promise<string[]>
  software: Software<Architecture>
  /** The bundle of the hosts' agent. */
  agent(): Promise<{ path: string; sha256: string }>
}

export interface HostsCloud extends Cloud {
  readonly agents: Agents
  controlPlane(cluster: string): Promise<ControlPlane>
  /** Connections to the hosts of a declaration. */
  access(cluster: ClusterSpec): Access
}

/** Clusters on existing hosts, where kubeadm keeps the configuration. Holdfast never deletes these machines. */
export function openHostsCloud(given: HostsCloudOptions): HostsCloud {
  const options = { ...given, silent: silentHosts() }
  const { home, store, report, declared, clusters } = options
  const software = softwareOfHosts(options.software)
  const agents = openAgents(software, options.agent)
  const accesses = new Map<string, Access>()
  /** A plan needs the same look twice. */
  const looks = new WeakMap<ClusterSpec, Promise<HostsLook>>()

  /** The clusters that this command has reached. */
  const inUse = new Set<string>()

  function access({ metadata, spec }: ClusterSpec, isImpatient = false): Access {
    inUse.add(metadata.name)
    const key = JSON.stringify([metadata.name, spec.hosts, isImpatient])
    const found =
      accesses.get(key) ?? openAccess(metadata.name, spec.hosts ?? [], { ...options, isImpatient })
    accesses.set(key, found)
    return found
  }

  async function read(cluster: string): Promise<Declaration> {
    const declaration = await declared(cluster)
    if (!declaration) throw new HoldfastError('cluster-not-found', `There is no cluster ${cluster}`)
    return declaration
  }

  const mastersOf = async (cluster: string): Promise<readonly SshHost[]> => {
    const declaration = await declared(cluster)
    return declaration ? access(declaration.cluster).masters : []
  }

  const contextOf = (cluster: ClusterSpec): StepContext => ({
    ...access(cluster),
    ...software,
    cluster,
    wanted: mastersAmong(cluster.spec.hosts ?? []).map(({ name }) => name),
    agents,
    store,
    drain: {},
    progress: () => {},
  })

  async function planOf(
    declaration: Declaration,
  ): Promise<{ look: HostsLook; steps: ConvertStep[]; problems: Problem[] }> {
    const { cluster } = declaration
    const { kubernetesVersion: wanted, hosts = [] } = cluster.spec
    const looking = looks.get(cluster) ?? lookAtHosts(access(cluster), hosts)
    looks.set(cluster, looking)
    const look = await looking
    const { seen, facts } = look
    const upgrade = seen ? await upgradePlan(access(cluster), seen, wanted) : { steps: [], problems: [] }
    const steps = [
      ...planUncordonHosts(seen?.nodes ?? [], upgrade.steps),
      ...withSettings(
        { upgrade: upgrade.steps, others: planHosts(cluster, seen, facts) },
        declaration,
        seen,
        facts,
      ),
    ]
    const before = (await declared(cluster.metadata.name))?.cluster.spec.kubernetesVersion
    // After `kubeadm upgrade`, the cluster may be newer than declared. That is fine unless a downgrade is requested.
    const downgrade =
      seen && upgrade.steps.length === 0 && before !== wanted ? versionProblems(wanted, [seen.version]) : []
    const wishes = await readWishes(store, cluster, await agents.sha256())
    return {
      look,
      steps: withAgents(steps, wishes, seen, facts),
      problems: [...downgrade, ...upgrade.problems],
    }
  }

  async function connect(machineId: string): Promise<SshHost> {
    // The declaration of another cluster may be damaged, or of a newer release.
    const readable = async (name: string) =>
      (await declared(name).catch((error: unknown) => (inUse.has(name) ? Promise.reject(error) : undefined)))
        ?.cluster ?? []
    const all = await Promise.all((await clusters()).map(readable))
    const { cluster, host } = findHost(all.flat(), machineId, inUse)
    return access(cluster).hostOf(host.name, host.address)
  }

  return {
    kind: 'hosts',
    agents,
    access,
    async controlPlane(name) {
      const declaration = await read(name)
      const { cluster } = declaration
      return kubeadmControlPlane({
        context: contextOf(cluster),
        declaration,
        impatient: access(cluster, true),
        home,
        report,
      })
    },
    async check(declaration) {
      const { cluster } = declaration
      if (!cluster.spec.hosts) return [noHosts]
      const { look, steps, problems } = await planOf(declaration)
      const { seen, unreachable } = look
      const isNew =
        nodesIn(steps, 'found-cluster').length > 0 &&
        !(await store.get(keys.masterFiles(cluster.metadata.name)))
      const severity = seen ? 'warning' : 'error'
      return [
        ...[...unreachable].map(([path, message]): Problem => ({ severity, path, message })),
        ...(seen ? await refusals(access(cluster), cluster, seen, steps) : []),
        ...problems,
        ...(seen ? earlyKubeletProblems(seen, steps) : []),
        ...(await settingsProblems(access(cluster), cluster, look, steps)),
        ...(isNew ? foundingProblems(cluster.spec.kubernetesVersion) : []),
        ...takeoverProblems(cluster, look),
        ...(await examineNewcomers(access(cluster), cluster, look, steps)),
        ...(steps.some(({ action }) => action === 'install-programs')
          ? unsupported(cluster.spec.kubernetesVersion)
          : []),
        ...(await balancerProblems(access(cluster), cluster, seen)),
      ]
    },
    async observe(name) {
      const cluster = (await declared(name))?.cluster
      const hosts = cluster?.spec.hosts ?? []
      const [first] = mastersAmong(hosts)
      return {
        ...(first ? { endpoint: { address: first.address, port: ports.apiserver } } : {}),
        groups: hostGroups(name, hosts).map(({ metadata, spec }) => ({ name: metadata.name, ...spec })),
        machines: cluster ? await Promise.all(hosts.map((host) => machineOf(access(cluster), host))) : [],
        volumes: [],
      }
    },
    plan: async (_, _steps, declaration) => (await planOf(declaration)).steps,
    async planDeletion(cluster) {
      if ((await mastersOf(cluster)).length === 0) return []
      throw new HoldfastError(
        'hosts-not-ours',
        `Holdfast did not create the hosts of ${cluster} and deletes nothing there`,
        {
          remedy: `To forget the cluster: \`holdfast release ${cluster}\`.`,
          exitCode: 2,
        },
      )
    },
    // A new agent is a step of the plan. No host is replaced for it.
    agentSha256: async () => '',
    async carryOut(cluster, step, reportStep, drain = {}) {
      if (!('votersAfter' in step)) throw notHere()
      const progress = (detail: string): void =>
        reportStep({ type: 'step-progress', id: `${step.action} ${step.where}`, detail })
      await changeHosts({ ...contextOf((await read(cluster)).cluster), progress, drain }, step)
    },
    withOperatorLock: async (cluster, action) => withOperatorLock(cluster, await mastersOf(cluster), action),
    limits: { transfersAtOnce: 8, returnsWithinMs: 9 * 60_000, isSlow: true },
    faults: { needsConsent: true, hasVolumes: false, storeFolder: undefined },
    masterComponents: componentNames.filter((name) => name !== 'etcd-events'),
    host: connect,
    async agentHost(machineId) {
      const host = await connect(machineId)
      await agents.install(host)
      return host
    },
    followMarks: async (machineId) => agents.run(await connect(machineId), 'follow-marks'),
    terminal: async (machineId, command) => (await connect(machineId)).command(command, true),
    console: async () => undefined,
    async power(machineId, action) {
      // `--force --force` skips the clean shutdown. The command must return before the connection drops.
      const restart = `sleep 0.3; systemctl reboot ${action === 'kill' ? '--force --force' : ''}`
      await (await connect(machineId)).run(['systemd-run', '--quiet', 'sh', '-c', restart])
    },
    refreshNetwork: async () => {},
    proxy: async () => undefined,
    endpointTargets: async () => undefined,
    backups: async (cluster) => backupsOfHosts(home, await mastersOf(cluster)),
    events: async (copies, cluster) => fetchEvents(copies, cluster, await mastersOf(cluster)),
    imagesFolder: () => undefined,
  }
}

/**
 * When the first process of the machine started, in seconds; in a container, that is not when the kernel booted. Then the
 * address of its apiserver, because SSH may use an alias or another network.
 */
const machineScript = `
booted=$(sed -n 's/^btime //p' /proc/stat)
set -- $(sed 's/.*) //' /proc/1/stat)
echo $((booted + \${20} / 100))
sed -n 's/^ *- --advertise-address=//p' ${manifestsFolder}/kube-apiserver.yaml 2>/dev/null || :`

async function machineOf({ hostOf }: Access, { name, address, role }: HostSpec): Promise<Machine> {
  const common = {
    id: name,
    group: role === 'master' ? `master ${name}` : 'nodes',
    role,
    zone: hostsZone,
    address,
  }
  try {
    const [seconds, advertised] = (await hostOf(name, address).run(['sh', '-c', machineScript])).stdout.split(
      '\n',
    )
    return {
      ...common,
      address: advertised || address,
      state: 'running',
      bootedAt: new Date(Number(seconds) * 1000).toISOString(),
    }
  } catch (error) {
    return { ...common, state: 'stopped', bootedAt: new Date(0).toISOString(), trouble: messageOf(error) }
  }
}

const noHosts: Problem = {
  severity: 'error',
  blocks: 'update',
  path: 'cluster.spec.hosts',
  message: 'there are no hosts',
  remedy: 'List them in `spec.hosts`, or take over a cluster with `holdfast adopt HOST`.',
}

const notHere = () =>
  new HoldfastError('cloud-not-there', 'Holdfast cannot do this with existing hosts yet', { exitCode: 2 })
