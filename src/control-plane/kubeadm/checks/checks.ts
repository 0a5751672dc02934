import { messageOf } from '../../../base/errors.ts'
import type { SshHost } from '../../../base/exec/ssh.ts'
import { once } from '../../../base/once.ts'
import { softLimit } from '../../../base/pool.ts'
import type { Machine } from '../../../core/inventory.ts'
import { hasControlPlane, isManaged } from '../../../core/plan/host-node.ts'
import { sharedAddress } from '../../../spec/balancer.ts'
import { hasSpares } from '../../../spec/host-roles.ts'
import { counted } from '../../../spec/nearest.ts'
import { type Declaration, hostsZone } from '../../../spec/types.ts'
import { stoppedPart } from '../../../state/store/heartbeats.ts'
import { addonChecks } from '../../checks/addons.ts'
import {
  type ApiCheck,
  type CheckOutcome,
  type CheckResult,
  type ExtraChecks,
  failed,
  outcome,
  passed,
} from '../../checks/check.ts'
import { type ApiContext, askKubelet, dryRunWith, fromCache, kubeletStatsWith } from '../../checks/context.ts'
import { type Comparisons, sameData } from '../../checks/etcd-data.ts'
import { kubeletsReached } from '../../checks/kubelets.ts'
import { apiChecks } from '../../checks/list.ts'
import { surveyMachines } from '../../checks/machines/survey.ts'
import { notificationChecks } from '../../checks/notifications.ts'
import { runCheck } from '../../checks/run.ts'
import { everywhere, settingsCheck, settingsOutcome } from '../../checks/settings/finding.ts'
import { declaresSettings } from '../../checks/settings/machines.ts'
import type { Upkeep } from '../../control-plane.ts'
import { balancerIdentity } from '../host/paths.ts'
import { withWorkingAddons } from '../host/settings.ts'
import type { Access } from '../observe/access.ts'
import type { ObservedCluster } from '../observe/observe.ts'
import { hostSettings } from '../observe/settings.ts'
import { spareFindings, standingBy } from '../observe/spares.ts'
import { otherEtcd, recentBackups, withoutDestination } from './backups.ts'
import { keptEndpoint, redirects, sharedEndpoint } from './balancer.ts'
import { externalVoters } from './external-etcd.ts'
import * as check from './observed.ts'
import { podNetworkEndpoint } from './pod-network.ts'
import { splitBrainProblems } from './split-brain.ts'

/** Each request that runs in parallel needs an `ssh` process. */
const kubeletsAtOnce = 3
const kubeletTimeoutMs = 5_000
const otherRequests = { atOnce: 2, maxDelayMs: 1_000 }

/** Runs the health checks for a cluster on existing hosts, through one of its masters. See `Upkeep.check`. */
export async function checkHosts(
  access: Access,
  declaration: Declaration,
  { isThorough, isQuick, asApplied, comparisons, beside }: Omit<Parameters<Upkeep['check']>[0], 'waiting'>,
): Promise<CheckResult[]> {
  const { cluster } = declaration
  const apiservers = new Map(access.masters.map((host) => [host.name, apiserverError(access, host)]))
  let observed: ObservedCluster
  try {
    observed = await access.observe({ isReadOnly: true, isQuick })
  } catch (error) {
    return [{ name: 'api', title: 'The API is reachable', ok: false, reason: messageOf(error) }]
  }
  // A recovery cannot wait for a lost master. With kubeadm's etcd, it has lost its member.
  const masters = observed.nodes.filter(({ member, usesExternalEtcd, manifests }) =>
    usesExternalEtcd ? !asApplied || manifests.includes('kube-apiserver') : member,
  )
  const workers = observed.nodes.filter((node) => !masters.includes(node))
  const serving = masters.filter(
    (node) =>
      !node.unreachable &&
      (node.usesExternalEtcd || (!node.memberError && !node.stopped?.length && hasControlPlane(node))),
  )
  const errors = await Promise.all(
    serving.map(
      ({ name, address }) =>
        apiservers.get(name) ?? (isThorough ? apiserverError(access, access.hostOf(name, address)) : []),
    ),
  )
  const names = masters.map(({ name }) => name).join(', ')
  const ready = serving.flatMap(({ name }, at) => (errors[at]?.length ? [] : name))
  // A command may be about to add these, so only `validate` asks for them.
  const gaps = isThorough ? check.missingParts(observed, cluster) : { masters: [], workers: [] }
  const mastersReady = outcome([...check.unreadyNodes(masters), ...errors.flat(), ...gaps.masters], names)
  const workersReady = outcome(
    [...check.unreadyNodes(workers), ...gaps.workers],
    counted(workers.length, 'worker'),
  )
  const shared = sharedAddress(cluster.spec.balancer, observed.nodes)
  const backups = recentBackups(observed, cluster)
  // Holdfast could not apply the remedies to a cluster with external etcd.
  const advises = isThorough && !observed.configuration.etcd?.external
  const [balancer, split, redirect, podNetwork, ...further] = await Promise.all([
    shared ? sharedEndpoint(access, observed, shared) : keptEndpoint(access, observed),
    splitBrain(access, observed),
    redirects(access, observed),
    advises ? podNetworkEndpoint(access, observed, cluster) : undefined,
    isThorough ? settingsChecks(access, declaration, observed, isQuick) : [],
    isThorough ? commonChecks(access, declaration, observed, { beside, isQuick, comparisons, ready }) : [],
  ])
  const outcomes: [name: string, title: string, found: CheckOutcome | undefined][] = [
    ['api', 'The API is reachable', passed(`through ${observed.server}`)],
    ['masters-ready', 'Masters are ready', mastersReady],
    ['workers-ready', 'Workers are ready', workersReady],
    ['split-brain', 'All masters run the same etcd cluster', split],
    [
      'etcd',
      'All etcd members are voters',
      observed.configuration.etcd?.external
        ? externalVoters(observed, cluster)
        : check.etcdVoters(observed, asApplied),
    ],
    ['masters', 'Masters are fully configured', check.conversion(observed, cluster)],
    ['balancer', 'The load balancer routes to the API', balancer],
    ['redirect', 'Master addresses fail over to other apiservers', redirect],
    ['pod-network-endpoint', 'The pod network survives the loss of a master', podNetwork],
    ['stopped', 'All components are running', check.stoppedComponents(observed)],
    ['unfinished', 'No change is left unfinished', check.unfinished(observed)],
    ['rotation', 'No key rotation is unfinished', check.rotation(observed)],
    ['bridge-filter', 'Services and policies work within a node', check.bridgeFilter(observed, cluster)],
    ['backups', 'etcd is backed up', backups],
    // `validate` checks all certificates, including those that no command would renew by itself.
    [
      'certificates',
      "No certificate of kubeadm's expires within 30 days",
      isThorough ? undefined : check.certificates(observed),
    ],
    ['agents', 'Agents are healthy', check.agents(observed, cluster)],
    [
      'healing',
      `Self-healing is ${hasSpares(cluster.spec.hosts ?? []) ? 'ready' : 'enabled'}`,
      check.healing(observed, cluster),
    ],
  ]
  const results = outcomes.flatMap(([name, title, found]) => (found ? { name, title, ...found } : []))
  if (!isThorough) return results
  return [...results, ...otherEtcd(observed), ...withoutDestination(observed, cluster), ...further.flat()]
}

async function settingsChecks(
  access: Access,
  declaration: Declaration,
  observed: ObservedCluster,
  isQuick: boolean | undefined,
): Promise<CheckResult[]> {
  const spares = standingBy(observed)
  const [ofSettings, ofSpares] = await Promise.all([
    declaresSettings(declaration) &&
      hostSettings(access, declaration, observed, { scope: everywhere, isQuick }),
    spareFindings(access, observed, spares),
  ])
  const names = spares.map(({ name }) => name).join(', ')
  return [
    ...(ofSettings ? [{ ...settingsCheck, ...settingsOutcome(ofSettings) }] : []),
    ...(names
      ? [{ name: 'spares', title: 'Spares match the masters', ...settingsOutcome(ofSpares, names) }]
      : []),
  ]
}

/** The apiserver pod's status is unreliable, because kubelet's probes go through the load balancer. */
async function apiserverError({ requireReady }: Access, host: SshHost): Promise<string[]> {
  try {
    await requireReady(host)
    return []
  } catch (error) {
    return [`${host.name}: its apiserver is not ready: ${failedChecksIn(messageOf(error))}`]
  }
}

/** /readyz lists every check. */
const failedChecksIn = (text: string): string => text.match(/(?<=\[-\])\S+/g)?.join(', ') ?? text

async function splitBrain(access: Access, observed: ObservedCluster): Promise<CheckOutcome | undefined> {
  const problems = await splitBrainProblems(access, observed).then(
    (found) => found.map(({ message, remedy }) => `${message}. ${remedy}`),
    (error: unknown) => [messageOf(error)],
  )
  return problems.length > 0 ? failed(problems.join('; ')) : undefined
}

interface CommonOptions {
  beside: ExtraChecks | undefined
  isQuick: boolean | undefined
  comparisons: Comparisons | undefined
  /** The masters whose apiserver is ready. */
  ready: string[]
}

/** The checks that every control plane runs. */
async function commonChecks(
  access: Access,
  { cluster, groups }: Declaration,
  { facts, nodes, endpoint, etcd }: ObservedCluster,
  { beside, isQuick, comparisons, ready }: CommonOptions,
): Promise<CheckResult[]> {
  const { api, readApi } = access
  const queued = softLimit(otherRequests.atOnce, otherRequests.maxDelayMs)
  const currentObjects = <T>(path: string): Promise<T[]> =>
    queued(() => readApi(async (one) => (await one.list<T>(fromCache(path))).items))
  // A webhook may be the reason why a declared host has no Node.
  const hosts = [
    ...nodes,
    ...(cluster.spec.hosts ?? []).filter(({ name }) => !nodes.some((node) => node.name === name)),
  ]
  const machines = hosts.map(
    (host): Machine => ({
      ...{ id: host.name, address: host.address, group: '', zone: hostsZone, bootedAt: '' },
      role: 'manifests' in host && (host.member || host.usesExternalEtcd) ? 'master' : 'node',
      state: 'unreachable' in host && host.unreachable ? 'stopped' : 'running',
    }),
  )
  // An adopted cluster's spec has the default port.
  const spec = { ...cluster.spec, api: { ...cluster.spec.api, port: endpoint.port } }
  const host = async ({ id, address }: Machine) => access.hostOf(id, address)
  const joined = machines.filter(({ id }) => nodes.some(({ name }) => name === id))
  const inTurn = softLimit(kubeletsAtOnce, kubeletTimeoutMs)
  const kubeletHealth = once((node: string) =>
    inTurn(async () => askKubelet(await api(), node, { timeoutMs: kubeletTimeoutMs })),
  )
  const context: ApiContext = {
    isQuick,
    host,
    survey: once(() => surveyMachines(joined, host, { isQuick, otherFiles: [balancerIdentity] })),
    readyApiservers: async () => ready,
    currentObjects,
    async etcdMembers() {
      const { clients } = await access.etcd()
      return { view: etcd, clientOf: (master) => clients.of(master, 'main') }
    },
    declaration: { cluster: withWorkingAddons({ ...cluster, spec }), groups },
    objects: once(currentObjects) as ApiContext['objects'],
    nodes: () => context.objects('/api/v1/nodes'),
    inventory: async () => ({ groups: [], machines, volumes: [] }),
    async heartbeat(machine) {
      const stopped = nodes.find(({ name }) => name === machine)?.stopped?.join(', ')
      return {
        machine,
        at: '',
        waiting: { ...facts.get(machine)?.waiting, ...(stopped && { [stoppedPart]: stopped }) },
      }
    },
    kubeletHealth,
    kubeletStats: kubeletStatsWith(api),
    dryRun: (...request) => queued(() => dryRunWith(api)(...request)),
  }
  const run = (checks: readonly ApiCheck[]) => Promise.all(checks.map((check) => runCheck(check, context)))
  const hasAddons = [...facts.values()].some(({ settings }) => settings?.hasAddons)
  const [ofApi, ofAddons, further] = await Promise.all([
    run([sameData(['main'], comparisons), kubeletsReached, ...apiChecks, ...notificationChecks(cluster)]),
    run(hasAddons ? addonChecks(context.declaration) : []),
    beside?.(context, !isManaged(nodes)) ?? [],
  ])
  return [...ofApi, ...ofAddons, ...further]
}
