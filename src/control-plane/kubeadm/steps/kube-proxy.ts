import { decisiveLine } from '../../../agent/settings/log-tail.ts'
import { messageOf } from '../../../base/errors.ts'
import { untilClear } from '../../../base/until.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import type { Pod } from '../../../kube/api/objects.ts'
import { readKubeProxy } from '../../../state/store/settings.ts'
import { settingsFailed } from '../host/applied-settings.ts'
import { configMapPath } from '../observe/observe.ts'
import {
  kubeProxyDigest,
  lastWorking,
  type RecordedSettings,
  recordedFormat,
  recordedKey,
  withProxyFields,
} from '../observe/recorded-settings.ts'
import { kubeProxyOn, restartKubeProxy } from './endpoint.ts'
import { recordProxyConfig } from './install-addons.ts'
import type { StepContext } from './step-context.ts'

/** For a merge patch of kubeadm-config. */
export const recordedData = (recorded: RecordedSettings): Record<string, string | null> => ({
  [recordedKey]: (recorded.controlPlane ?? recorded.kubeProxy) ? recordedFormat.write(recorded) : null,
})

/** kube-proxy has no probes. With an invalid configuration, it exits within this time. */
const settleMs = 5_000
const waitOptions = { timeoutMs: 3 * 60_000, everyMs: 500 }

/**
 * Writes the declared fields to the kube-proxy ConfigMap, and restarts kube-proxy on one node at a time. Its rules stay
 * in place while it is down.
 * @throws HoldfastError `settings-failed`
 */
export async function configureKubeProxy(context: StepContext): Promise<void> {
  const { recorded = {}, configMaps, nodes } = await context.observe()
  const api = await context.api()
  const record = (kubeProxy: RecordedSettings['kubeProxy']) =>
    api.patch(configMapPath('kubeadm-config'), { data: recordedData({ ...recorded, kubeProxy }) })
  const write = (text: string) => api.patch(configMapPath('kube-proxy'), { data: { 'config.conf': text } })
  const [present = '', old] = [configMaps['kube-proxy']['config.conf'], recorded.kubeProxy]
  const fields = await readKubeProxy(context.store, context.cluster.metadata.name)
  const { base, next, former } = withProxyFields(present, old, fields)
  const good = lastWorking(present, old)
  const unfinished = { digest: '', proven: good.recorded?.fields }
  const smokeTest = { digest: '', fields, former }
  // The record always covers the fields in the ConfigMap. An empty digest makes the next plan repeat this step.
  const move = async (from: typeof old, to: typeof old, text: string): Promise<void> => {
    if (from) await record({ ...from, ...unfinished })
    await write(base)
    await record({ fields: {}, former: {}, ...to, ...unfinished })
    await write(text)
  }
  await move(old, smokeTest, next)
  const restarted: string[] = []
  for (const { name } of nodes.filter(({ notReady }) => !notReady)) {
    context.progress(name)
    restarted.unshift(name)
    const problem = await restartOn(api, name)
    if (problem === undefined) continue
    await move(smokeTest, good.recorded, good.text)
    const problems: string[] = []
    for (const node of restarted) problems.push(...[(await restartOn(api, node)) ?? []].flat())
    await record(good.recorded)
    throw settingsFailed(problem, problems)
  }
  for (const { name } of nodes.filter(({ notReady }) => notReady))
    context.warn(`kube-proxy on ${name} gets its settings at its next start, because that node is not ready`)
  await recordProxyConfig(api)
  const digest = kubeProxyDigest(fields)
  await record(digest ? { ...smokeTest, digest } : undefined)
}

/** @returns the reason, if kube-proxy is unhealthy afterwards */
async function restartOn(api: KubeApi, node: string): Promise<string | undefined> {
  const pods = async (): Promise<Pod[]> => (await api.list<Pod>(kubeProxyOn(node))).items
  const before = (await pods()).map(({ metadata }) => metadata?.uid)
  if (before.length === 0) return undefined
  await restartKubeProxy(api, node)
  let sinceMs: number | undefined
  let message: string | undefined
  const obstacle = async (): Promise<string | undefined> => {
    const pod = (await pods()).find(({ metadata }) => !before.includes(metadata?.uid))
    const [status] = pod?.status?.containerStatuses ?? []
    if (status?.state?.running) {
      sinceMs ??= performance.now()
      if (status.restartCount === 0) return performance.now() - sinceMs < settleMs ? 'starting' : undefined
    }
    if (!status?.restartCount) return 'it has not started'
    const log = `/api/v1/namespaces/kube-system/pods/${pod?.metadata?.name}/log?tailLines=50&previous=true`
    message = decisiveLine((await api.rawGet(log)).split('\n')) || 'it keeps crashing'
    return undefined
  }
  const problem = (await untilClear(() => obstacle().catch(messageOf), waitOptions)) ?? message
  return problem && `kube-proxy on ${node} is unhealthy: ${problem}`
}
