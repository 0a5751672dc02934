import { existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { sleepUnlessExpired } from '../../../agent/certificates/served-expiry.ts'
import { command } from '../../../agent/command.ts'
import { backUp, isDue, runInTransientUnit } from '../../../agent/duties/keep-backups.ts'
import { smokeTestRunner, smokeTestTickMs } from '../../../agent/duties/periodic-smoke-test.ts'
import { readEtcdClientPki } from '../../../agent/etcd/client-pki.ts'
import { leaveSlowDisk } from '../../../agent/etcd/slow-disk.ts'
import { publishEvents, toKubernetes } from '../../../agent/events/publish.ts'
import { recordEvent } from '../../../agent/events/record.ts'
import { writeIfChanged } from '../../../agent/files.ts'
import type { Identity } from '../../../agent/instance-provider.ts'
import { serveMetrics } from '../../../agent/metrics/serve.ts'
import { closePodNetwork } from '../../../agent/node/close-pod-network.ts'
import { keepNetwork } from '../../../agent/node/keep-network.ts'
import { keepRules } from '../../../agent/node/keep-rules.ts'
import { ownApi } from '../../../agent/node/own-api.ts'
import { keepOwnNode } from '../../../agent/node/own-node.ts'
import { keepRegistered } from '../../../agent/node/registration.ts'
import { collectGarbage, feedWatchdog, print, reportWaiting, waiting } from '../../../agent/program.ts'
import { healingNotes } from '../../../agent/repair/notes.ts'
import { type Pause, repeat, type Task } from '../../../agent/scheduler.ts'
import { watchManifestCopies } from '../../../agent/static-pod.ts'
import { superviseWorkloads, type Workloads } from '../../../agent/workloads/supervise.ts'
import { freeBytes } from '../../../base/system/files.ts'
import type { HealingNote } from '../../../core/healing/leadership.ts'
import { etcdClient } from '../../../kube/etcd/client.ts'
import { freeSpace, type LastAttempt, publishDiskSpace } from '../../../kube/etcd/space.ts'
import { inKubernetes } from '../../../kube/kubeadm/paths.ts'
import { dataFolderIn, ownApiserverUrl, quotaIn } from '../../../kube/kubeadm/static-pod.ts'
import { cniConfigFile } from '../../../kube/network/cni.ts'
import { backupIntervalMs } from '../../../spec/backups.ts'
import { healingOf } from '../../../spec/healing.ts'
import { mastersAmong } from '../../../spec/host-roles.ts'
import { isPlugin } from '../../../spec/networking.ts'
import { type ClusterSpec, hostsZone, type Role } from '../../../spec/types.ts'
import { ignoreUnreadable } from '../../../state/backups/backup.ts'
import { backupsInFolder } from '../../../state/backups/folder.ts'
import { repairDuty } from '../../../state/store/heartbeats.ts'
import { agentUnit, backupsFolder, manifestPlaces, spareManifests, statusFile } from '../host/paths.ts'
import { type AgentSettings, clusterIn, withWorkingAddons } from '../host/settings.ts'
import { powerKeeper } from './fencing/fencing.ts'
import { powerUndoer } from './fencing/fencing-undo.ts'
import { ownSettings } from './files.ts'
import { type Healer, healer } from './healing/healing.ts'
import { thisHost } from './healing/this-host.ts'
import { lifetimeMs, ownCertificates } from './keys/certificates.ts'
import { keepCrossSigned } from './keys/key-history.ts'
import { stopPublisher } from './master/components.ts'
import { keepEtcdTools, ownKeys, ownMember, ownUrl } from './master/etcd.ts'
import { installedKeeper } from './master/installed.ts'
import { livenessKeeper, probeEveryMs } from './master/liveness.ts'
import { isActive, ownManifests } from './master/static-pods.ts'
import { closeDeadSessions, keepRedirect } from './node/balancer.ts'
import { keepEndpointName } from './node/endpoint.ts'
import { kubeletKeeper } from './node/kubelet-restarts.ts'
import { publishHostReport } from './node/node-report.ts'
import { hostNode } from './node/own-node.ts'
import { ownReservations } from './node/own-ports.ts'
import { type CatchUp, catchUpAlone, catchUpPart, specFollower } from './settings/catch-up.ts'

const minuteMs = 60_000
/** Time for the agent to flush its events. */
const lastEventsMs = 2_000
const dayMs = 24 * 60 * minuteMs

/** The long-running agent. kubeadm owns the manifests, so the agent moves them only when the host changes role. */
export async function runResident(): Promise<void> {
  feedWatchdog()
  collectGarbage()
  const stored = await ownSettings()
  const settings = { ...stored, role: presentRole(stored) }
  const cluster = withWorkingAddons(clusterIn(settings))
  const identity = identityOf(settings, cluster)
  const workloads = superviseWorkloads({ identity, cluster, reportWaiting })
  const context = { identity, cluster, reportWaiting, workloads }
  const loop = (part: string, pause: Pause, task: Task): void => void repeat(context, part, pause, task)
  const { node, role, hasAddons } = settings
  const healing = healingOf(cluster.spec)
  const hasPodNetwork = !isPlugin(cluster.spec.networking.kind)
  print(`agent on ${node} (${role} in ${identity.cluster})`)
  // Pods that were running before the agent started must not lose their network.
  if (!existsSync(cniConfigFile) || !(await isActive('kubelet'))) await closePodNetwork(context)

  keepNetwork(context, { routesServices: hasPodNetwork })
  keepRules(() => ownReservations(settings.address, cluster))
  if (hasPodNetwork || hasAddons) keepOwnNode(context, inKubernetes('kubelet.conf'))
  void keepRegistered(context, hostNode({ name: node, role, hasPlugin: !hasPodNetwork }, isVoter))
  void publishHostReport(settings)
  loop('name of the endpoint', 5_000, keepEndpointName)
  // A VIP moves only after this loop has marked the apiserver as down.
  loop('load balancer', cluster.spec.balancer ? 1_000 : 2_000, closeDeadSessions)
  loop('redirect', 15_000, keepRedirect)
  loop('status', 2_000, () => writeIfChanged(statusFile, JSON.stringify(waiting)))
  if (stored.role === 'master' || stored.pool)
    await publishEvents([toKubernetes(ownApi(inKubernetes('kubelet.conf')), node)])
  if (stored.role === 'master') loop('certificates', () => sleepUnlessExpired(minuteMs), certificateKeeper())
  if (stored.role === 'master') loop('cross-signed certificates', 2_000, keepCrossSigned)
  if (healing?.isEnabled) loop('kubelet', 5_000, kubeletKeeper(healing.afterMs))
  if (healing?.isEnabled) loop('stopped components', 5_000, stopPublisher(node))
  const catchUp = specFollower(stored)
  const pool = poolTasks(stored, cluster, catchUp)
  if (!pool && stored.spec) loop(catchUpPart, 10_000, () => catchUpAlone(catchUp, stored))
  if (pool) loop('power control', 5_000, pool.controlPower)
  if (pool) loop(repairDuty, () => sleep(pool.healer.pauseMs()), pool.heal)
  if (pool) loop('role', 2_000, pool.followRole)
  if (role === 'master') {
    void leaveSlowDisk(ownUrl)
    watchManifestCopies(reportWaiting)
    void serveMetrics({
      etcdUrls: () => ({ main: ownUrl() }),
      apiserverUrl: () => ownApiserverUrl(ownManifests()),
      recentBackups: () => backupsInFolder(backupsFolder).list(identity.cluster, ignoreUnreadable),
    })
    void sleep(minuteMs).then(() => loop('backups', minuteMs, () => backUpIfDue(cluster, pool?.healer)))
    void sleep(minuteMs).then(() => loop('space of etcd', minuteMs, spaceKeeper(node, cluster)))
    loop('etcd tools', minuteMs, keepEtcdTools)
    loop('apiserver', probeEveryMs, livenessKeeper())
    loop('CoreDNS and kube-proxy', 10_000, installedKeeper(ownApi(inKubernetes('admin.conf')), isLeader))
    loop('trial', smokeTestTickMs, leaderSmokeTest(cluster))
    if (hasAddons) loop('add-ons', 5_000, () => coordinate(workloads, cluster))
  }
  await command('systemd-notify', ['--ready'], { env: { NOTIFY_SOCKET: process.env['NOTIFY_SOCKET'] ?? '' } })
}

/** A spare has the settings of a master, and the duties of a worker. */
const presentRole = ({ role, pool }: AgentSettings): Role =>
  pool && (existsSync(spareManifests) || !manifestPlaces('kube-apiserver').some(existsSync)) ? 'node' : role

/** Undefined unless healing is on and this host is a master or a spare. */
function poolTasks(settings: AgentSettings, { spec }: ClusterSpec, catchUp: CatchUp) {
  const { node: self, pool = [] } = settings
  const healing = healingOf(spec)
  if (!healing?.isEnabled || !pool.some(({ name }) => name === self)) return undefined
  const hosts = spec.hosts ?? []
  const zone = hosts.find(({ name }) => name === self)?.zone
  const own = healer(
    { ...healing, self, pool, masters: mastersAmong(hosts).length },
    { ...thisHost(self, pool, zone), catchUp },
  )
  const [show, role] = [healingNotes(reportWaiting), presentRole(settings)]
  const [keepPower, undoPower] = [powerKeeper(settings, ownKeys), powerUndoer(settings, ownKeys)]
  let powerNotes: HealingNote[] = []
  async function controlPower(): Promise<void> {
    try {
      powerNotes = [...(await keepPower(own.leadership())), ...(await undoPower(own.isLeaderless()))]
    } catch (error) {
      powerNotes = []
      throw error
    }
  }
  const heal = () => own.tick().finally(() => show([...own.notes(), ...powerNotes]))
  // The agent restarts to pick up the duties of its new role.
  async function followRole(): Promise<void> {
    if (own.isBusy() || presentRole(settings) === role) return
    await sleep(lastEventsMs)
    if (!own.isBusy()) await command('systemctl', ['try-restart', '--no-block', agentUnit])
  }
  return { healer: own, controlPower, heal, followRole }
}

const identityOf = (
  { node, address, role, agentSha256 }: AgentSettings,
  { metadata, spec }: ClusterSpec,
): Identity => ({
  machineId: node,
  address,
  role,
  agentSha256,
  cluster: metadata.name,
  group: role,
  zone: hostsZone,
  kubernetesVersion: spec.kubernetesVersion,
  settings: { nodeLabels: {}, taints: [] },
  endpoint: { address, port: spec.api.port },
})

/** Renews certificates with under 30% of their lifetime left. Jitter staggers the masters, unless expiry is close. */
function certificateKeeper(): () => Promise<void> {
  const share = 0.25 + 0.05 * Math.random()
  return async () => {
    const isOld = ownCertificates().some(
      (one) => one.expiresMs - Date.now() < Math.max(30 * dayMs, share * lifetimeMs(one)),
    )
    if (!isOld) return
    await runInTransientUnit('renew-certificates', {})
    recordEvent('CertificatesRenewed', "renewed this master's certificates ahead of expiry")
  }
}

/** Whether the local member is the leader, and the voters' client URLs. @throws EtcdError without quorum */
async function roleInEtcd(): Promise<{ leads: boolean; urls: string[] }> {
  const client = await ownMember()
  const [{ memberId, leaderId }, { members }] = await Promise.all([client.status(), client.memberList()])
  const voters = members.filter(({ isLearner }) => !isLearner)
  return { leads: memberId === leaderId, urls: voters.map(({ clientUrls }) => clientUrls[0] ?? '') }
}

const isLeader = (): Promise<boolean> =>
  roleInEtcd().then(
    ({ leads }) => leads,
    () => false,
  )

/** A removed member has stopped, and a learner rejects member list requests. */
const isVoter = (): Promise<boolean> =>
  roleInEtcd().then(
    () => true,
    () => false,
  )

/** Each follower keeps backups on its own disk. The leader is spared the load. */
async function backUpIfDue(
  { metadata, spec }: ClusterSpec,
  own: Healer | undefined,
): Promise<'skipped' | undefined> {
  // A test restore on this host must not become the cluster's latest backup.
  if (own?.hasStrayEtcd()) return 'skipped'
  const taken = await backupsInFolder(backupsFolder).list(metadata.name, ignoreUnreadable)
  if (!isDue(taken, 'main', Date.now(), backupIntervalMs(spec))) return 'skipped'
  const { leads, urls } = await roleInEtcd()
  if (!leads || urls.length === 1) await backUp('main', {})
  return undefined
}

/** The leader's agent defragments the members, and reclaims space when etcd is full. */
function spaceKeeper(node: string, { spec }: ClusterSpec): () => Promise<void> {
  const last: LastAttempt = {}
  return async () => {
    // Other parts report a member that is down.
    await ownMember()
      .then(async (own) => publishDiskSpace(own, node, await freeBytes(dataFolderIn(ownManifests()))))
      .catch(() => {})
    const { leads, urls } = await roleInEtcd().catch(() => ({ leads: false, urls: [] }))
    if (!leads) return
    const tls = await readEtcdClientPki()
    const clients = urls.map((url) => etcdClient({ ...tls, endpoints: [url] }))
    const report = (what: string): void => recordEvent('EtcdDefragmented', `etcd main: ${what}`)
    const options = { autoDefrag: spec.etcd.autoDefrag, report }
    const reason = await freeSpace(clients, quotaIn(ownManifests()), last, options).finally(() => {
      for (const client of clients) client.close()
    })
    if (reason) throw new Error(reason)
  }
}

function leaderSmokeTest(cluster: ClusterSpec): () => Promise<void> {
  const keeper = smokeTestRunner({
    api: ownApi(inKubernetes('admin.conf')),
    declared: async () => cluster,
    run: (request) => runInTransientUnit('trial', request),
  })
  return async () => ((await isLeader()) ? keeper.tick() : keeper.forget())
}

/** etcd has one leader at a time, so the leader's agent can manage the add-ons without a lock. */
async function coordinate(workloads: Workloads, declared: ClusterSpec): Promise<void> {
  workloads.assign({ coordinates: await isLeader(), declared })
}
