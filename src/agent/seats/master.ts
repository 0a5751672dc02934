import { setTimeout as sleep } from 'node:timers/promises'
import { componentVersions } from '../../assets/versions.ts'
import { HoldfastError, messageOf } from '../../base/errors.ts'
import { until } from '../../base/until.ts'
import { controllers } from '../../core/quorum/components.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { isReady, type Node } from '../../kube/api/objects.ts'
import { readinessPath } from '../../kube/balancer/render.ts'
import { healthUrls } from '../../kube/config/health-urls.ts'
import { clientUrl } from '../../kube/etcd/member-flags.ts'
import type { EtcdName } from '../../spec/types.ts'
import { ensureClusterPki, ensureSecretsKeys } from '../../state/pki/cluster-pki.ts'
import { type DisruptionLock, disruptionLock, disruptionTermMs } from '../actions/disruption-lock.ts'
import { certificateKeeper } from '../certificates/keep-certificates.ts'
import { sleepUnlessInvalid } from '../certificates/served-expiry.ts'
import { type AgentContext, adminConf } from '../context.ts'
import { leaveSlowDisk } from '../etcd/slow-disk.ts'
import { publishEvents, toKubernetes, toStore } from '../events/publish.ts'
import { recordEvent } from '../events/record.ts'
import { nodeFacts } from '../facts.ts'
import { ownApi } from '../node/own-api.ts'
import { isHealthy, reportOwnHealth } from '../node/own-health.ts'
import { keepOwnNode } from '../node/own-node.ts'
import { observeVoters, publishReport, writeReport } from '../node/publish-report.ts'
import { declaredNode, keepRegistered } from '../node/registration.ts'
import { repeat } from '../scheduler.ts'
import { watchManifestCopies } from '../static-pod.ts'
import { isMissing, isStopped } from '../stopped.ts'
import { tick, wakeablePause } from '../tick.ts'
import { writeAuthorities } from './certificates/authorities.ts'
import { hasLostKubeletCertificate, restartKubeletIfUncertified } from './certificates/renew-kubelet.ts'
import { agentLock, waitForTurn } from './duties/agent-lock.ts'
import { dropSuperAdmin, readMarker } from './duties/cluster-phases.ts'
import { runDuties } from './duties/duties.ts'
import { claimSeat } from './etcd/claim.ts'
import { type EtcdMemberLoop, runEtcdMember } from './etcd/member.ts'
import { type EtcdPki, ensureEtcdPki } from './etcd/pki.ts'
import { whyNoFirstApiserver } from './etcd/seat.ts'
import { keepHosts, machinesNow, updateHosts } from './etcd/seat-names.ts'
import { watchDisks } from './etcd/space.ts'
import { stopPermanently } from './keep-stopped.ts'
import { datedFiles, ignoringDates, renewalTime } from './kubeadm-files.ts'
import {
  renewCertificates,
  startApiserver,
  startControllers,
  startKubelet,
  waitForApiserver,
  writeApiserverFiles,
} from './kubernetes.ts'
import { monitorMaster } from './monitoring.ts'
import {
  hasNetwork,
  hasWebhooks,
  isUsingOtherApiservers,
  returnToOwnApiserver,
  useOtherApiservers,
  waitForNetwork,
} from './node/first-contact.ts'
import { beforeTermination } from './node/leave.ts'
import { markDeclared } from './node/mark-declared.ts'
import { seedNodeIfStuck } from './node/seed-node.ts'
import { withSettings } from './own-settings.ts'

const retryMs = 200
/** The longest pause between attempts that start processes. */
const maxBackoffMs = 10_000
const labelRetryMs = 3_000
const controllersStart = { timeoutMs: 4_000, everyMs: retryMs }
const membershipTermMs = 30_000
const secretsKeysEveryMs = 5 * 60_000
const certificatesEveryMs = 5 * 60_000

export const masterDisruptionLock = (context: Parameters<typeof agentLock>[0]): DisruptionLock =>
  disruptionLock(agentLock(context, 'disruption', disruptionTermMs), () =>
    isHealthy(healthUrls['kube-apiserver']),
  )

/** Boots and runs a master. Every part is retried until it succeeds, and keeps running in the background. */
export async function runMaster(context: AgentContext, onSeat: (seat: string) => void): Promise<void> {
  const { seat } = context.identity
  if (seat === undefined) throw new HoldfastError('identity-missing', 'This master has no seat configured')
  onSeat(seat)
  const { cluster, machineId } = context.identity
  await publishEvents([
    toStore(() => context.provider.store(), cluster, machineId),
    toKubernetes(ownApi(adminConf), machineId),
  ])
  // The apiserver completes its requests, and etcd transfers leadership to another member.
  void beforeTermination(context, stopPermanently)
  await keepTrying(context, 'seat', async () => {
    const claim = await claimSeat(context, seat)
    if (!claim.held) throw new Error(claim.reason)
  })
  const pki = await keepTrying(context, 'certificates', () =>
    ensureClusterPki(rememberedStore(context), context.identity.cluster),
  )
  await Promise.all([writeAuthorities(pki), writeApiserverFiles(context.cluster, pki.secretsKeys)])

  const certificates = ensureEtcdPki(context, seat, pki.etcdCa)
  const names = keepTrying(context, 'names', async () => updateHosts(context, await machinesNow(context)))
  const ready = Promise.all([certificates, names]).then(() => {})
  const image = `registry.k8s.io/etcd:${componentVersions(context.cluster.spec.kubernetesVersion).etcd}-0`
  const run = (etcd: EtcdName): EtcdMemberLoop => {
    const membership = agentLock(context, `membership-${etcd}`, membershipTermMs)
    return runEtcdMember({ context, cluster, seat, etcd, image, membership }, ready)
  }
  const [main, events] = [run('main'), run('events')]
  void keepHosts(context, [main, events])
  void watchDisks(context)
  watchManifestCopies(context.reportWaiting)
  void leaveSlowDisk(context.gate, () => clientUrl(context.identity.cluster, 'main', seat))
  void monitorMaster(context, seat)

  const prepare = async () =>
    startKubelet(
      await nodeFacts(context),
      (reason) => context.reportWaiting('kubelet', reason),
      () => useOtherApiservers(context),
      (field, manifest) => withSettings(context, field, manifest),
    )
  await keepTrying(context, 'kubelet', prepare, maxBackoffMs)
  const early = (await isUsingOtherApiservers(context)) ? keepMasterNode(context) : undefined
  void certificates.then((etcdPki) => keepCertificates(context, etcdPki))
  void keepSecretsKeys(context)
  const votes = (): void => {
    // An apiserver is useful without `events`, so it does not wait for it.
    if (!main.votes) throw new Error('waiting for this seat to become a voter in etcd main')
  }
  await keepTrying(context, 'control plane', async () => {
    if (isStopped('kube-apiserver')) return
    votes()
    const why = main.written ? undefined : await whyNoFirstApiserver(context)
    if (why) throw new Error(why)
  })
  const apiserver = () =>
    keepTrying(context, 'control plane', async () => {
      if (isStopped('kube-apiserver')) return
      await startApiserver(context.identity.address, votes, {
        progress: (reason) => context.reportWaiting('control plane', reason),
        // Other apiservers have created the default roles, so the controllers need not wait until this one confirms them.
        ...(early && { path: readinessPath }),
      })
      recordEvent('ApiserverReady', `the apiserver on seat ${seat} is ready`)
    })
  const needsNetwork =
    early &&
    (await early
      .api()
      .then(hasWebhooks)
      .catch(() => true))
  if (needsNetwork)
    await waitForNetwork(context, early.api, () => early.nodes()?.get(context.identity.machineId))
  await apiserver()
  void keepApiserver(main, apiserver)
  void keepTrying(context, 'kubelet', restartKubeletIfUncertified, maxBackoffMs)

  const { api, nodes } = early ?? keepMasterNode(context)
  const ownNode = () => nodes()?.get(context.identity.machineId)
  void waitForTurn(context, () => isReady(ownNode()))
    .then(() => keepTrying(context, 'controllers', startControllers))
    .then(() => keepControllers(context))
  const repoint = () => returnToOwnApiserver(context, () => !needsNetwork || hasNetwork(context, ownNode()))
  // A kubelet that restarts would delay the controllers.
  if (early)
    void until(areControllersHealthy, controllersStart).then(() =>
      keepTrying(context, 'apiserver of kubelet', repoint, maxBackoffMs),
    )
  void seedNodeIfStuck(context, ownNode)
  void keepRegistered(context, declaredNode(context, nodes))
  void markDeclared(context, api, nodes)
  void keepLabel(context, api, ownNode)
  void runDuties(context, api, nodes)
  void publishReport({
    write: (text) => writeReport(adminConf, context.identity.machineId, text),
    observe: async () => ({ etcd: await observeVoters(clientUrl(context.identity.cluster, 'main', seat)) }),
  })
  await keepTrying(context, 'administrators', async () => {
    // This is forbidden until admin.conf has its permissions.
    await readMarker(await api())
    await dropSuperAdmin()
  })
}

const areControllersHealthy = async (): Promise<boolean> =>
  (await Promise.all(controllers.map((name) => isHealthy(healthUrls[name])))).every(Boolean)

/** A Node that registered through another apiserver is Ready even if this control plane never starts. */
function keepMasterNode(context: AgentContext): ReturnType<typeof keepOwnNode> {
  const { machineId } = context.identity
  const own = keepOwnNode(context, adminConf)
  void reportOwnHealth(machineId, own.api, () => own.nodes()?.get(machineId))
  return own
}

/** Operators may add or activate encryption keys. The apiserver reloads the file within a minute. */
async function keepSecretsKeys(context: AgentContext): Promise<never> {
  for (;;) {
    await sleep(secretsKeysEveryMs)
    await keepTrying(
      context,
      'encryption key',
      async () => {
        const found = await ensureSecretsKeys(rememberedStore(context), context.identity.cluster)
        await writeApiserverFiles(context.cluster, found)
      },
      maxBackoffMs,
    )
  }
}

/** An operator who asks for a renewal or rotates a CA restarts the agent, so the first pass needs no gate. */
async function keepCertificates(context: AgentContext, etcdPki: EtcdPki): Promise<never> {
  const part = 'kubeadm’s certificates'
  const renew = (now: number) => renewCertificates((reason) => context.reportWaiting(part, reason), now)
  await keepTrying(context, part, async () => renew(await renewalTime(ignoringDates)), maxBackoffMs)
  const keep = certificateKeeper(
    {
      list: async () => [...(await datedFiles('/etc/kubernetes')), ...(await etcdPki.list())],
      renew: () => etcdPki.renew().then(() => renew(Date.now())),
    },
    context.gate,
  )
  return repeat(context, part, () => sleepUnlessInvalid(certificatesEveryMs, hasLostKubeletCertificate), keep)
}

/**
 * When a member has to stop, its apiserver stops too and starts again once the member votes. An apiserver that an
 * operator stopped starts when it is allowed to.
 */
async function keepApiserver(main: EtcdMemberLoop, start: () => Promise<void>): Promise<never> {
  const pause = wakeablePause()
  for (;;) {
    await pause()
    if (!main.votes || isMissing('kube-apiserver')) await start()
  }
}

/** Controllers that an operator stopped, alone or with their apiserver, start after the apiserver. */
async function keepControllers(context: AgentContext): Promise<never> {
  const rest = wakeablePause()
  const pause = (hasSucceeded: boolean) => (hasSucceeded ? rest() : sleep(retryMs))
  await tick()
  return repeat(context, 'controllers', pause, async () => {
    if (!controllers.some(isMissing)) return
    await waitForApiserver(context.identity.address, { timeoutMs: 10_000 })
    await startControllers()
  })
}

/** Repeats an action until it succeeds and reports what it waits for. The pause grows up to `longestMs`. */
async function keepTrying<T>(
  context: AgentContext,
  part: string,
  action: () => Promise<T>,
  longestMs = retryMs,
): Promise<T> {
  for (let pauseMs = retryMs; ; pauseMs = Math.min(2 * pauseMs, longestMs)) {
    try {
      const result = await action()
      context.reportWaiting(part, undefined)
      return result
    } catch (error) {
      context.reportWaiting(part, messageOf(error))
      await sleep(pauseMs)
    }
  }
}

/** Falls back to this machine's copy of the CAs, so that it can boot without the store. */
function rememberedStore(context: AgentContext) {
  return {
    ...context.store,
    get: async (key: string) => (await context.store.recall(key)).stored,
  }
}

/**
 * kubelet may not set the control-plane label, so this labels each Node that it registers. Never returns.
 * @action keep-objects
 */
async function keepLabel(
  context: AgentContext,
  api: () => Promise<KubeApi>,
  ownNode: () => Node | undefined,
): Promise<never> {
  const patch = { metadata: { labels: { 'node-role.kubernetes.io/control-plane': '' } } }
  const label = async () => (await api()).patch(`/api/v1/nodes/${context.identity.machineId}`, patch)
  for (let labelled: string | undefined; ; await tick(labelled ? labelRetryMs : retryMs)) {
    const uid = ownNode()?.metadata?.uid
    if (uid === undefined || uid === labelled) continue
    await keepTrying(context, 'label', label, labelRetryMs)
    labelled = uid
  }
}
