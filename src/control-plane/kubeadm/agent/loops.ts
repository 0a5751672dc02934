import { setTimeout as sleep } from 'node:timers/promises'
import type { Gate } from '../../../agent/actions/gate.ts'
import { certificateKeeper } from '../../../agent/certificates/keep-certificates.ts'
import { sleepUnlessInvalid } from '../../../agent/certificates/served-expiry.ts'
import type { AgentContext } from '../../../agent/context.ts'
import { runInTransientUnit } from '../../../agent/duties/keep-backups.ts'
import { smokeTestRunner, smokeTestTickMs } from '../../../agent/duties/periodic-smoke-test.ts'
import { readEtcdClientPki } from '../../../agent/etcd/client-pki.ts'
import { comparisonTickMs, dataComparer, firstComparisonMs } from '../../../agent/etcd/keep-comparing.ts'
import { spaceKeeper } from '../../../agent/etcd/keep-space.ts'
import { recordEvent } from '../../../agent/events/record.ts'
import { writeIfChanged } from '../../../agent/files.ts'
import { ownApi } from '../../../agent/node/own-api.ts'
import { reportWaiting, waiting } from '../../../agent/program.ts'
import type { Pause, Task } from '../../../agent/scheduler.ts'
import { freeBytes } from '../../../base/system/files.ts'
import { etcdClient } from '../../../kube/etcd/client.ts'
import { publishDiskSpace } from '../../../kube/etcd/space.ts'
import { inKubernetes } from '../../../kube/kubeadm/paths.ts'
import { dataFolderIn, quotaIn } from '../../../kube/kubeadm/static-pod.ts'
import { healingOf } from '../../../spec/healing.ts'
import type { ClusterSpec, Role } from '../../../spec/types.ts'
import { repairDuty } from '../../../state/store/heartbeats.ts'
import { statusFile } from '../host/paths.ts'
import type { AgentSettings } from '../host/settings.ts'
import { backUpIfDue } from './backups/schedule.ts'
import { ownDependencies } from './fencing/fencing.ts'
import { restoreFencedHosts } from './fencing/fencing-undo.ts'
import { apiPortKeeper } from './healing/api-port.ts'
import type { Healer } from './healing/healing.ts'
import { poolTasks } from './healing/pool-tasks.ts'
import { keepCrossSigned } from './keys/key-history.ts'
import { keepAdminRole, keepKubeletCertificate } from './keys/lost-access.ts'
import { datedCertificates } from './keys/renewal.ts'
import { backoffKeeper } from './master/backoff.ts'
import { stopPublisher } from './master/components.ts'
import { readMemory, remember } from './master/data-disk.ts'
import { isLeader, isVoter, keepEtcdTools, ownKeys, ownMember, roleInEtcd } from './master/etcd.ts'
import { keepEtcdManifest } from './master/etcd-guard.ts'
import { kubeletHurrier } from './master/hurry-kubelet.ts'
import { installedKeeper } from './master/installed.ts'
import { livenessKeeper, probeEveryMs } from './master/liveness.ts'
import { ownPause } from './master/own-state.ts'
import { ownManifests } from './master/static-pods.ts'
import { closeDeadSessions, keepRedirect } from './node/balancer.ts'
import { keepEndpointName } from './node/endpoint.ts'
import { keepKubelet } from './node/kubelet-restarts.ts'
import { catchUpAlone, catchUpPart, specFollower } from './settings/catch-up.ts'

/** The part of the agent's status, how often it runs, and its task. It runs only where the task is not false. */
type Loop = [part: string, pause: Pause, task: Task | false | undefined, firstMs?: number]

const minuteMs = 60_000

/**
 * The periodic work of the resident agent. No loop waits for another.
 * @param role the present one. A spare has a master's settings, and a worker's duties.
 */
export function listLoops(
  settings: AgentSettings,
  role: Role,
  { cluster, workloads, gate }: Pick<AgentContext, 'cluster' | 'workloads' | 'gate'>,
): { loops: Loop[]; healer: Healer | undefined } {
  const [healing, catchUp] = [healingOf(cluster.spec), specFollower(settings)]
  const pool = poolTasks(settings, cluster, catchUp, gate)
  const [heals, hasKeys, isMaster] = [healing?.isEnabled, settings.role === 'master', role === 'master']
  const api = ownApi(inKubernetes('admin.conf'))
  // etcd has one leader at a time, so the leader's agent can manage the add-ons without a lock.
  const coordinate = async () => workloads.assign({ coordinates: await isLeader(), declared: cluster })
  const loops: Loop[] = [
    ['status', 2_000, writeStatus],
    ['name of the endpoint', 5_000, keepEndpointName],
    // A VIP moves only after this loop has marked the apiserver as down.
    ['load balancer', cluster.spec.balancer ? 1_000 : 2_000, closeDeadSessions],
    ['redirect', 15_000, keepRedirect],
    ['kubelet', 5_000, healing?.isEnabled && (() => keepKubelet(gate, healing.afterMs / 2))],
    ['stopped components', 5_000, heals && stopPublisher(settings.node)],
    ['pauses', minuteMs, heals && (async () => gate.notePause(await ownPause()))],
    ['API port', pool ? 1_000 : 60 * minuteMs, apiPortKeeper(gate, pool?.isStray ?? (async () => false))],

    [
      'certificates',
      () => sleepUnlessInvalid(minuteMs),
      hasKeys && certificateKeeper({ list: datedCertificates, renew }, gate),
    ],
    ["kubelet's certificate", 5_000, hasKeys && (() => keepKubeletCertificate(gate, settings.node))],
    ['etcd data', 1_000, hasKeys && keepEtcdManifest],
    ['cross-signed certificates', 2_000, hasKeys && keepCrossSigned],
    [catchUpPart, 10_000, !pool && settings.spec && (() => catchUpAlone(catchUp, settings))],
    ['power control', 5_000, pool?.controlPower],
    ['fenced hosts', 15_000, isMaster && !pool && leaderRestorer(gate)],
    [repairDuty, () => sleep(pool?.healer.pauseMs()), pool?.heal],
    ['role', 2_000, pool?.followRole],

    ['etcd disk', minuteMs, isMaster && !pool && rememberDisk],
    ['etcd tools', minuteMs, isMaster && keepEtcdTools],
    ['backups', minuteMs, isMaster && (() => backUpIfDue(cluster, pool?.healer)), minuteMs],
    ['space of etcd', minuteMs, isMaster && leaderSpaceKeeper(gate, settings.node, cluster), minuteMs],
    ['comparison', comparisonTickMs, isMaster && leaderComparer(), firstComparisonMs],
    ['apiserver', probeEveryMs, isMaster && livenessKeeper(gate)],
    ['start of etcd', 1_000, isMaster && kubeletHurrier(gate)],
    ['start of the apiserver', 1_000, isMaster && backoffKeeper(gate)],
    ['CoreDNS and kube-proxy', 10_000, isMaster && installedKeeper(gate, api, isLeader)],
    ['cluster-admin', 15_000, isMaster && (() => keepAdminRole(gate, api))],
    ['trial', smokeTestTickMs, isMaster && leaderSmokeTest(cluster)],
    ['add-ons', 5_000, isMaster && settings.hasAddons && coordinate],
  ]
  return { loops, healer: pool?.healer }
}

/** The periodic work of the agent of a cluster that is only protected. */
export const readOnlyLoops = (cluster: ClusterSpec): Loop[] => [
  ['status', 5_000, writeStatus],
  ['backups', minuteMs, () => backUpIfDue(cluster, undefined), minuteMs],
  // A recovery needs them when no member is running.
  ['etcd tools', 5 * minuteMs, keepEtcdTools],
]

/** @action keep-files */
const writeStatus = (): Promise<unknown> => writeIfChanged(statusFile, JSON.stringify(waiting))

/** @action renew-certificates */
async function renew(names: string[]): Promise<void> {
  await runInTransientUnit('renew-certificates', { names })
  recordEvent('CertificatesRenewed', `renewed ${names.join(', ')}`)
}

/** With healing, the healer records the disk along with the cluster. */
async function rememberDisk(): Promise<void> {
  if (await isVoter()) await remember({ generation: (await readMemory())?.generation ?? 0 }, ownManifests())
}

function leaderSpaceKeeper(gate: Gate, node: string, { spec }: ClusterSpec): () => Promise<void> {
  const keep = spaceKeeper('main', gate)
  return async () => {
    // Other parts report a member that is down.
    await ownMember()
      .then(async (own) => publishDiskSpace(own, node, await freeBytes(dataFolderIn(ownManifests()))))
      .catch(() => {})
    const { leads, urls } = await roleInEtcd().catch(() => ({ leads: false, urls: [] }))
    const tls = await readEtcdClientPki()
    const clients = leads ? urls.map((url) => etcdClient({ ...tls, endpoints: [url] })) : []
    await keep(clients, { quotaBytes: quotaIn(ownManifests()), autoDefrag: spec.etcd.autoDefrag })
  }
}

function leaderRestorer(gate: Gate): () => Promise<void> {
  const dependencies = ownDependencies(gate)
  return async () => ((await isLeader()) ? restoreFencedHosts(ownKeys, dependencies) : undefined)
}

function leaderComparer(): () => Promise<void> {
  const comparer = dataComparer('main', { reportWaiting })
  async function voters() {
    const [{ members }, tls] = await Promise.all([(await ownMember()).memberList(), readEtcdClientPki()])
    return members.flatMap(({ name, isLearner, clientUrls: endpoints }) =>
      isLearner || endpoints.length === 0 ? [] : { name, client: etcdClient({ ...tls, endpoints }) },
    )
  }
  return async () => ((await isLeader()) ? comparer.tick(voters) : comparer.forget())
}

function leaderSmokeTest(cluster: ClusterSpec): () => Promise<void> {
  const api = ownApi(inKubernetes('admin.conf'))
  const keeper = smokeTestRunner({ api, declared: async () => cluster })
  return async () => ((await isLeader()) ? keeper.tick() : keeper.forget())
}
