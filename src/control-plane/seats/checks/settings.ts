import { isDeepStrictEqual } from 'node:util'
import { messageOf } from '../../../base/errors.ts'
import { type ConfigMap, type DaemonSet, isReady, type Pod } from '../../../kube/api/objects.ts'
import { kubeProxySettings } from '../../../spec/settings/of-group.ts'
import { readInputs, readKubeProxy, textsOf } from '../../../state/store/settings.ts'
import type { StateStore } from '../../../state/store/store.ts'
import type { Check } from '../../checks/check.ts'
import type { CheckContext } from '../../checks/context.ts'
import {
  everywhere,
  kubeProxySubject,
  type SettingsFinding,
  type SettingsScope,
  settingsCheck,
  settingsOutcome,
} from '../../checks/settings/finding.ts'
import { installedProxyFindings, ofKubeProxy } from '../../checks/settings/kube-proxy.ts'
import { machineFindings, type SettledMachine } from '../../checks/settings/machines.ts'

export const settingsInEffect = (store: StateStore): Check => ({
  ...settingsCheck,
  run: async (context) => settingsOutcome(await seatSettings(store, context, everywhere)),
})

/** See `Upkeep.readSettings`. */
export async function seatSettings(
  store: StateStore,
  context: CheckContext,
  scope: SettingsScope,
): Promise<SettingsFinding[]> {
  const found = await Promise.all([
    scope(kubeProxySubject) ? ofProxy(store, context) : [],
    ofMachines(store, context, scope),
  ])
  return found.flat()
}

async function ofProxy(store: StateStore, context: CheckContext): Promise<SettingsFinding[]> {
  const { cluster } = context.declaration
  const fields = kubeProxySettings(cluster)
  if (cluster.spec.addons.kubeProxy === false || Object.keys(fields).length === 0) return []
  if (!isDeepStrictEqual(fields, await readKubeProxy(store, cluster.metadata.name)))
    return ofKubeProxy('pending', 'its settings are not applied yet', {
      remedy: 'Run `holdfast update cluster --yes`',
    })
  const named = 'fieldSelector=metadata.name%3Dkube-proxy'
  try {
    const [[configMap], [daemonSet], pods] = await Promise.all([
      context.objects<ConfigMap>(`/api/v1/namespaces/kube-system/configmaps?${named}`),
      context.objects<DaemonSet>(`/apis/apps/v1/namespaces/kube-system/daemonsets?${named}`),
      context.objects<Pod>('/api/v1/namespaces/kube-system/pods?labelSelector=k8s-app%3Dkube-proxy'),
    ])
    return installedProxyFindings(fields, { configMap, daemonSet, pods }, Date.now())
  } catch (error) {
    return ofKubeProxy('unknown', messageOf(error))
  }
}

async function ofMachines(
  store: StateStore,
  context: CheckContext,
  scope: SettingsScope,
): Promise<SettingsFinding[]> {
  const { declaration, isQuick, kubeletConfig } = context
  const chosen = (await context.inventory()).machines.filter(({ id }) => scope(id))
  if (chosen.length === 0) return []
  const [inputs, nodes] = await Promise.all([
    readInputs(store, declaration.cluster.metadata.name),
    context.nodes().catch(() => []),
  ])
  const ready = new Set(nodes.filter(isReady).map(({ metadata }) => metadata?.name))
  const machines = chosen.flatMap((machine): SettledMachine[] => {
    const group = declaration.groups.find(({ metadata }) => metadata.name === machine.group)
    if (!group) return []
    // A machine that is booting has only some of its settings.
    const obstacle = machine.state === 'running' && ready.has(machine.id) ? undefined : 'it is not ready'
    const fingerprint = machine.userData?.settings?.fingerprint
    return [{ name: machine.id, group, fingerprint, obstacle, host: () => context.host(machine) }]
  })
  const remedies = {
    pending: 'Run `holdfast rolling-update cluster --yes`',
    differs: 'Undo the change there, or replace the machine with `holdfast delete instance`',
  }
  const withTexts = { ...declaration, inputTexts: textsOf(inputs) }
  return machineFindings({ declaration: withTexts, kubeletConfig, remedies, isQuick }, machines)
}
