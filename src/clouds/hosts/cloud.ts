import type { Architecture } from '../../assets/architecture.ts'
import { ports } from '../../common/constants.ts'
import { HoldfastError, messageOf, type Problem } from '../../common/errors.ts'
import { sharedAddress } from '../../plan/api-route.ts'
import type { ConvertStep } from '../../plan/convert.ts'
import { planUncordonHosts } from '../../plan/take-back.ts'
import { versionProblems } from '../../plan/versions.ts'
import { hostsZone } from '../../spec/defaults.ts'
import { hostGroups, mastersAmong } from '../../spec/master-groups.ts'
import type { ClusterSpec, Declaration, HostSpec } from '../../spec/types.ts'
import type { Home } from '../../system/home.ts'
import type { Cloud, Machine } from '../cloud.ts'
import { type Access, type AccessOptions, openAccess } from './access.ts'
import { changeHosts } from './change-hosts.ts'
import { balancerProblems } from './check-balancer.ts'
import { checkHosts } from './checks.ts'
import { componentsOnHosts } from './components.ts'
import { examineHost, hostProblems } from './examine.ts'
import { foundingMark, type HostFacts, readHostFacts } from './host-facts.ts'
import { administratorIn, limitedPair, throughAddress } from './kubeconfig.ts'
import { kubectl, type SeenCluster } from './look.ts'
import { withOperatorLock } from './operator-lock.ts'
import { openOwnEtcd } from './own-etcd.ts'
import { planHosts } from './plan.ts'
import { refusals } from './refusals.ts'
import { silentHosts } from './silent-hosts.ts'
import { type Software, softwareOfHosts } from './software.ts'
import { unsupported, upgradePlan } from './upgrade.ts'
import type { Work } from './work.ts'

export interface HostsCloudOptions extends AccessOptions {
  home: Home
  declared(cluster: string): Promise<Declaration | undefined>
  clusters(): Promise<string[]>
  software: Software<Architecture>
}

/** What is known about the hosts of one cluster. `seen` is undefined until it has been founded. */
interface Look {
  seen: SeenCluster | undefined
  facts: ReadonlyMap<string, HostFacts>
  unreachable: ReadonlyMap<string, string>
}

/** Clusters on existing hosts, where kubeadm keeps the configuration. Holdfast never deletes these machines. */
export function openHostsCloud(given: HostsCloudOptions): Cloud {
  const options = { ...given, silent: silentHosts() }
  const { declared, clusters, software } = options
  const hostsIn = async (cluster: string): Promise<readonly HostSpec[]> =>
    (await declared(cluster))?.cluster.spec.hosts ?? []
  /** A plan needs the same look several times. */
  const looks = new Map<string, Promise<Look>>()

  function lookOnce({ metadata, spec }: ClusterSpec): Promise<Look> {
    const known = looks.get(metadata.name)
    if (known) return known
    const look = lookAt(openAccess(metadata.name, spec.hosts ?? [], options), spec.hosts ?? [])
    looks.set(metadata.name, look)
    return look
  }

  /** Looks closer at hosts that get their first part in the cluster, or their first as a master. */
  async function examineNew({ metadata, spec }: ClusterSpec, { seen, facts }: Look): Promise<Problem[]> {
    const hosts = spec.hosts ?? []
    const { hostOf } = openAccess(metadata.name, hosts, options)
    const untouched = hosts.flatMap(({ name, address, role }) => {
      const node = seen?.nodes.find((one) => one.name === name)
      const willBeMaster = role === 'master'
      const isNew = !node && facts.get(name)?.files.includes('kubelet.conf') === false
      const isKnown = node?.member || node?.manifests.includes('etcd')
      const becomesMaster = willBeMaster && node && !node.unreachable && !isKnown
      return isNew || becomesMaster ? [{ name, address, willBeMaster, isNew }] : []
    })
    const examined = untouched.map((host) => examineHost(hostOf(host.name, host.address), host))
    return hostProblems(await Promise.all(examined), spec)
  }

  async function upgradeProblems({ metadata, spec }: ClusterSpec, seen: SeenCluster): Promise<Problem[]> {
    const { kubernetesVersion: wanted, hosts = [] } = spec
    const before = (await declared(metadata.name))?.cluster.spec.kubernetesVersion
    const { steps, problems } = await upgradePlan(openAccess(metadata.name, hosts, options), seen, wanted)
    // After `kubeadm upgrade`, the cluster may be newer than declared. That is fine unless a downgrade is requested.
    const isAsked = steps.length === 0 && before !== wanted
    return [...(isAsked ? versionProblems(wanted, [seen.version]) : []), ...problems]
  }

  async function stepsTo(cluster: ClusterSpec): Promise<ConvertStep[]> {
    const { seen, facts } = await lookOnce(cluster)
    const { kubernetesVersion, hosts = [] } = cluster.spec
    const access = openAccess(cluster.metadata.name, hosts, options)
    const upgrade = seen ? await upgradePlan(access, seen, kubernetesVersion) : { steps: [] }
    return [
      ...planUncordonHosts(seen?.nodes ?? [], upgrade.steps),
      ...upgrade.steps,
      ...planHosts(cluster, seen, facts),
    ]
  }

  async function connect(machineId: string) {
    for (const cluster of await clusters()) {
      const hosts = await hostsIn(cluster)
      const found = hosts.find(({ name }) => name === machineId)
      if (found) return openAccess(cluster, hosts, options).hostOf(found.name, found.address)
    }
    throw new HoldfastError('machine-not-found', `There is no machine "${machineId}"`, { exitCode: 2 })
  }

  async function machineOf({ hostOf }: Access, { name, address, role }: HostSpec): Promise<Machine> {
    const group = role === 'master' ? `master ${name}` : 'nodes'
    const common = { id: name, group, role, zone: hostsZone, address }
    try {
      const { stdout } = await hostOf(name, address).run(['sh', '-c', startTime])
      return { ...common, state: 'running', bootedAt: new Date(Number(stdout) * 1000).toISOString() }
    } catch (error) {
      return { ...common, state: 'stopped', bootedAt: new Date(0).toISOString(), trouble: messageOf(error) }
    }
  }

  async function workOn(
    cluster: string,
    progress: Work['progress'],
    drain: Work['drain'] = {},
  ): Promise<Work & Access> {
    const declaration = await declared(cluster)
    if (!declaration) throw new HoldfastError('cluster-not-found', `There is no cluster ${cluster}`)
    const { spec } = declaration.cluster
    const hosts = spec.hosts ?? []
    return {
      ...openAccess(cluster, hosts, options),
      cluster: declaration.cluster,
      wanted: mastersAmong(hosts).map(({ name }) => name),
      ...softwareOfHosts(software),
      drain,
      progress,
    }
  }

  return {
    kind: 'hosts',
    async administrator(cluster, limited) {
      const { hosts = [], balancer } = (await declared(cluster))?.cluster.spec ?? {}
      const access = openAccess(cluster, hosts, options)
      return access.atMaster(async (host, { address }) => {
        await kubectl(host, ['get', '--raw', '/readyz'])
        const own = administratorIn(await host.readFile('/etc/kubernetes/admin.conf'), address)
        const administrator = await throughAddress(own, sharedAddress(balancer, hosts))
        return limited ? { ...administrator, ...(await limitedPair(host, limited)) } : administrator
      })
    },
    async check({ cluster }) {
      const { hosts } = cluster.spec
      if (!hosts) return [noHosts]
      const look = await lookOnce(cluster)
      const { seen, unreachable } = look
      const problems = [...unreachable].map(
        ([name, reason]): Problem => ({ severity: 'warning', path: name, message: reason }),
      )
      const isBare = [...look.facts.values()].some(({ hasKubeadm }) => !hasKubeadm)
      const found = [
        ...(await examineNew(cluster, look)),
        ...(isBare || !seen ? unsupported(cluster.spec.kubernetesVersion) : []),
      ]
      const access = openAccess(cluster.metadata.name, hosts, options)
      found.push(...(await balancerProblems(access, cluster, seen)))
      if (!seen) return [...errorsIn(problems), ...found]
      return [
        ...problems,
        ...(await refusals(access, cluster, seen, await stepsTo(cluster))),
        ...(await upgradeProblems(cluster, seen)),
        ...found,
      ]
    },
    async observe(cluster) {
      const hosts = await hostsIn(cluster)
      const access = openAccess(cluster, hosts, options)
      const [first] = mastersAmong(hosts)
      return {
        ...(first ? { endpoint: { address: first.address, port: ports.apiserver } } : {}),
        groups: hostGroups(cluster, hosts).map(({ metadata, spec }) => ({ name: metadata.name, ...spec })),
        machines: await Promise.all(hosts.map((host) => machineOf(access, host))),
        volumes: [],
      }
    },
    // Its machines run no agent.
    agentSha256: async () => '',
    ownSteps: (_, _steps, { cluster }) => stepsTo(cluster),
    async ownDeletion(cluster) {
      if ((await hostsIn(cluster)).length === 0) return []
      throw new HoldfastError(
        'hosts-not-ours',
        `Holdfast did not create the hosts of ${cluster} and deletes nothing there`,
        { remedy: `To forget the cluster: \`holdfast release ${cluster}\`.`, exitCode: 2 },
      )
    },
    async ownChecks(cluster) {
      const { hosts = [], balancer } = (await declared(cluster))?.cluster.spec ?? {}
      return checkHosts(openAccess(cluster, hosts, options), balancer)
    },
    async carryOut(cluster, step, report, drain) {
      looks.delete(cluster)
      if (!('votersAfter' in step)) throw notHere()
      const id = `${step.action} ${step.where}`
      const progress = (detail: string) => report({ type: 'step-progress', id, detail })
      await changeHosts(await workOn(cluster, progress, drain), step)
    },
    async withOperatorLock(cluster, action) {
      const hosts = await hostsIn(cluster)
      const { hostOf } = openAccess(cluster, hosts, options)
      const masters = mastersAmong(hosts).map(({ name, address }) => hostOf(name, address))
      return withOperatorLock(cluster, masters, action)
    },
    ownEtcd: async (cluster) => openOwnEtcd(await workOn(cluster, () => {})),
    returnsWithinMs: 9 * 60_000,
    async power(machineId, action) {
      // `--force --force` skips the clean shutdown. The command must return before the connection drops.
      const force = action === 'kill' ? '--force --force' : ''
      const restart = `sleep 0.3; systemctl reboot ${force}`
      await (await connect(machineId)).run(['systemd-run', '--quiet', 'sh', '-c', restart])
    },
    host: connect,
    components: componentsOnHosts(connect),
    terminal: async (machineId, command) => (await connect(machineId)).command(command, true),
  }
}

/** When the first process of the machine started, in seconds. In a container, that is not when the kernel booted. */
const startTime = `
booted=$(sed -n 's/^btime //p' /proc/stat)
set -- $(sed 's/.*) //' /proc/1/stat)
echo $((booted + \${20} / 100))`

/** A cluster exists as soon as one of its masters has an apiserver. Hosts that are not nodes yet are asked directly. */
async function lookAt(access: Access, hosts: readonly HostSpec[]): Promise<Look> {
  let failure: unknown
  const looked = await access.look().catch((error: unknown) => {
    failure = error
    return undefined
  })
  const isHalf = (own: HostFacts) => own.files.includes(foundingMark)
  const seen = looked && [...looked.facts.values()].some(isHalf) ? undefined : looked
  const facts = new Map<string, HostFacts>()
  const unreachable = new Map(
    seen?.nodes.flatMap(({ name, unreachable: why }) => (why ? [[name, why]] : [])) as [string, string][],
  )
  await Promise.all(
    hosts.map(async ({ name, address }) => {
      if (seen?.nodes.some((node) => node.name === name)) return
      try {
        facts.set(name, await readHostFacts(access.hostOf(name, address)))
      } catch (error) {
        unreachable.set(name, messageOf(error))
      }
    }),
  )
  const isFounded = [...facts.values()].some(
    (own) => own.manifests.includes('kube-apiserver') && !isHalf(own),
  )
  if (isFounded) throw failure
  return { seen, facts, unreachable }
}

const errorsIn = (problems: readonly Problem[]): Problem[] =>
  problems.map((problem) => ({ ...problem, severity: 'error' }))

const noHosts: Problem = {
  severity: 'error',
  blocks: 'update',
  path: 'cluster.spec.hosts',
  message: 'there are no hosts',
  remedy: 'List them in `spec.hosts`, or take over a cluster with `holdfast adopt HOST`.',
}

const notHere = () =>
  new HoldfastError('cloud-not-there', 'Holdfast cannot do this with existing hosts yet', { exitCode: 2 })
