import { setTimeout as sleep } from 'node:timers/promises'
import { HoldfastError, messageOf } from '../../../base/errors.ts'
import { hostsAtOnce, mapLimit } from '../../../base/pool.ts'
import { untilClear } from '../../../base/until.ts'
import { ownApiserver } from '../../../core/plan/api-route.ts'
import { type HostNode, isMaster, masterManifests } from '../../../core/plan/host-node.ts'
import { isNearlyFull } from '../../../core/quorum/space.ts'
import { kubeApi } from '../../../kube/api/api.ts'
import { disarmNoSpace } from '../../../kube/etcd/members.ts'
import { writeClusterConfiguration } from '../../../kube/kubeadm/cluster-configuration.ts'
import { quotaIn } from '../../../kube/kubeadm/static-pod.ts'
import { groupOf } from '../../../spec/master-groups.ts'
import { andList } from '../../../spec/nearest.ts'
import { changedSettings, fingerprintOf } from '../../../spec/settings/of-group.ts'
import type { Role } from '../../../spec/types.ts'
import {
  noSettings,
  readInputs,
  recordKey,
  settingsRecordFormat,
  versionsOf,
} from '../../../state/store/settings.ts'
import type { SettingsRequest } from '../agent/settings/settings-draft.ts'
import { editsFile } from '../host/paths.ts'
import { readFiles } from '../host/read-files.ts'
import { changeOf, editsFormat } from '../manifests/edit-manifest.ts'
import { configMapPath, type ObservedCluster } from '../observe/observe.ts'
import { controlPlaneDigest, withChanges } from '../observe/recorded-settings.ts'
import { whyNoOtherApiserver, whyNotRestart } from '../preflight/settings.ts'
import { recordedData } from './kube-proxy.ts'
import { keepingPodsReady } from './kubelet.ts'
import { transferLeadership } from './members.ts'
import { type ConnectedNode, connected, nodesNamed, type StepContext } from './step-context.ts'

/** What the `store-settings` step recorded for hosts with this role. */
async function storedSettings(
  { store, cluster }: StepContext,
  role: Role,
): Promise<Pick<SettingsRequest, 'record' | 'fingerprint'>> {
  const { name } = cluster.metadata
  const group = groupOf(cluster, role)
  const fingerprint = fingerprintOf(
    { cluster, inputVersions: versionsOf(await readInputs(store, name)) },
    group,
  )
  if (!fingerprint) return { record: noSettings, fingerprint }
  const key = recordKey(name, group.metadata.name, fingerprint)
  const stored = await store.get(key)
  if (!stored) throw new Error(`${key} not found in the state store`)
  return { record: settingsRecordFormat.parse(stored.value, key), fingerprint }
}

/** @throws HoldfastError `settings-failed`, `cluster-incomplete` */
export async function configureHosts(context: StepContext, names: readonly string[]): Promise<void> {
  for (const name of names) {
    const role = context.wanted.includes(name) ? 'master' : 'node'
    const observed = role === 'master' ? await untilOthersWork(context, name) : await context.observe()
    const stored = await storedSettings(context, role)
    const changed = changedSettings(observed.facts.get(name)?.fingerprint, stored.fingerprint)
    // If the same settings are applied again, any of them may have been lost.
    const fields = changed.length > 0 ? changed : Object.keys(stored.fingerprint ?? {})
    const changes = (...some: string[]): boolean => some.some((field) => fields.includes(field))
    for (const one of nodesNamed(context, observed, [name])) {
      const hasPeers =
        isMaster(one.node) && observed.nodes.some((node) => node !== one.node && isMaster(node))
      if (hasPeers && changes('etcd')) await transferLeadership(context, observed, one.node)
      context.progress('restarting components whose settings changed')
      const { networking } = context.cluster.spec
      const apply = () =>
        context.agents.run(one.host, 'apply-settings', {
          ...stored,
          networking,
          kubernetesVersion: observed.version,
        })
      const mayRestartKubelet = changes('kubelet', 'kubeletExtraArgs', 'featureGates', 'files')
      const applyDrained = hasPeers ? () => whileDrained(context, observed, one.node, apply) : apply
      await (mayRestartKubelet ? keepingPodsReady(context, one, applyDrained) : applyDrained())
    }
  }
}

/** Time for the apiserver's in-flight requests to finish. */
const lastRequestsMs = 1_000

/**
 * Drains a master's apiserver during an action. A load balancer that cannot be reached still detects the outage through
 * its health checks.
 */
export async function whileDrained(
  context: StepContext,
  { nodes }: ObservedCluster,
  master: HostNode,
  action: () => Promise<unknown>,
): Promise<void> {
  const balancers = nodes.filter(({ targets, unreachable }) => targets.length > 0 && !unreachable)
  const onBalancers = (task: (one: ConnectedNode) => Promise<unknown>) =>
    mapLimit(balancers, hostsAtOnce, (node) =>
      task(connected(context, node)).catch((error: unknown) => context.progress(messageOf(error))),
    )
  await onBalancers(({ node, host }) =>
    context.agents.run(host, 'drain-apiserver', { address: node === master ? ownApiserver : master.address }),
  )
  await sleep(lastRequestsMs)
  await action().finally(() => onBalancers(({ host }) => context.agents.run(host, 'end-drain')))
}

async function askIfReady(context: StepContext, node: HostNode): Promise<void> {
  const api = kubeApi(await context.apiserverOn(connected(context, node).host))
  await api.rawGet('/readyz', { timeoutMs: 5_000 }).finally(() => api.close())
}

/** Waits until this master may restart. @throws HoldfastError `cluster-incomplete` */
export async function untilOthersWork(context: StepContext, name: string): Promise<ObservedCluster> {
  let observed: ObservedCluster | undefined
  const obstacle = async (): Promise<string | undefined> => {
    observed = await context.observe()
    // The task of a killed command may still be restarting its control plane.
    const busy = observed.nodes.find(
      (node) => node.name !== name && node.member && observed?.facts.get(node.name)?.isConfiguring,
    )
    if (busy) return `a settings change is still in progress on ${busy.name}`
    return (
      whyNotRestart(observed.nodes, name) ??
      whyNoOtherApiserver(observed.nodes, name, (node) => askIfReady(context, node))
    )
  }
  const reason = await untilClear(() => obstacle().catch(messageOf), {
    timeoutMs: 5 * 60_000,
    everyMs: 2_000,
    progress: context.progress,
  })
  if (observed && reason === undefined) return observed
  throw new HoldfastError('cluster-incomplete', `${name} was not changed: ${reason}`, {
    remedy: 'Once that is fixed, rerun the command to resume.',
  })
}

/**
 * A full etcd rejects writes until its alarm is disarmed, even after the masters have got a higher quota.
 * @throws HoldfastError `cluster-incomplete` if a member would raise the alarm again
 */
async function resumeWrites(context: StepContext, { etcd, facts }: ObservedCluster): Promise<void> {
  const alarmed = etcd.statuses.find(({ status }) => status?.errors.some((text) => text.includes('NOSPACE')))
  if (!alarmed) return
  const full = etcd.statuses.filter(({ machine, status }) => {
    const pods = facts.get(machine.id)?.pods
    return !status || !pods?.etcd || isNearlyFull(status.dbSizeBytes, quotaIn(pods))
  })
  if (full.length > 0)
    throw new HoldfastError(
      'cluster-incomplete',
      `etcd rejects writes, and is nearly full or unreachable on ${andList(full.map(({ machine }) => machine.id))}`,
      {
        remedy:
          'Set a higher `quota-backend-bytes` in `etcd.extraArgs`, or delete objects and run `holdfast etcd defrag`. Then rerun the command.',
      },
    )
  await disarmNoSpace((await context.etcd()).clients.of(alarmed.machine, 'main'))
}

/** Writes the settings that the masters have into kubeadm's configuration. */
export async function recordSettings(context: StepContext): Promise<void> {
  const observed = await context.observe()
  const { record, fingerprint } = await storedSettings(context, 'master')
  const model = observed.nodes.find((node) => {
    const own = observed.facts.get(node.name)
    return own && isMaster(node) && changedSettings(own.fingerprint, fingerprint).length === 0
  })
  if (!model) throw new Error('No master has the declared settings')
  const text = (await readFiles(connected(context, model).host, [editsFile])).get(editsFile)
  const manifests = text === undefined ? {} : editsFormat.parse(text, editsFile).manifests
  const changes = masterManifests.flatMap((component) => {
    const base = manifests[component]?.before
    return base
      ? [[component, changeOf(base, component, record, { kubernetesVersion: observed.version })]]
      : []
  })
  const former = observed.recorded?.controlPlane?.edits ?? {}
  const { configuration, edits } = withChanges(observed.configuration, former, Object.fromEntries(changes))
  const digest = controlPlaneDigest(fingerprint)
  await resumeWrites(context, observed)
  await (await context.api()).patch(configMapPath('kubeadm-config'), {
    data: {
      ClusterConfiguration: writeClusterConfiguration(configuration),
      ...recordedData({ ...observed.recorded, controlPlane: digest ? { digest, edits } : undefined }),
    },
  })
}
