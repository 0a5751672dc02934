import { messageOf } from '../../../base/errors.ts'
import { softLimit } from '../../../base/pool.ts'
import type { DaemonSet } from '../../../kube/api/objects.ts'
import { groupOf } from '../../../spec/master-groups.ts'
import { kubeProxySettings } from '../../../spec/settings/of-group.ts'
import type { Declaration } from '../../../spec/types.ts'
import { readKubeletConfig } from '../../checks/context.ts'
import { kubeProxySubject, type SettingsFinding, type SettingsScope } from '../../checks/settings/finding.ts'
import { configDifference, mountFindings, ofKubeProxy } from '../../checks/settings/kube-proxy.ts'
import { machineFindings, type SettledMachine } from '../../checks/settings/machines.ts'
import type { Access } from './access.ts'
import type { ObservedCluster } from './observe.ts'
import { kubeProxyDigest } from './recorded-settings.ts'

const update = 'Run `holdfast update cluster --yes`'
const remedies = {
  pending: update,
  differs: `${update}. If it differs again, remove what overrides it, such as a kubelet flag or a copy of a manifest`,
}

/** Each request that runs in parallel needs an `ssh` process. */
const kubelets = { atOnce: 3, maxDelayMs: 5_000 }

/** Reads the declared settings back from the hosts and kube-proxy. @param declaration with its `inputTexts` */
export async function hostSettings(
  access: Pick<Access, 'hostOf' | 'readApi'>,
  declaration: Declaration,
  observed: ObservedCluster,
  { scope, isQuick }: { scope: SettingsScope; isQuick?: boolean | undefined },
): Promise<SettingsFinding[]> {
  const { cluster } = declaration
  const declared = new Set(cluster.spec.hosts?.map(({ name }) => name))
  const machines = observed.nodes
    .filter(({ name }) => declared.has(name) && scope(name))
    .map(({ name, internalIp, member, unreachable }): SettledMachine => {
      const { fingerprint, isConfiguring } = observed.facts.get(name) ?? {}
      return {
        name,
        fingerprint,
        group: groupOf(cluster, member ? 'master' : 'node'),
        obstacle: unreachable
          ? 'it is unreachable'
          : isConfiguring
            ? 'its settings are being changed'
            : undefined,
        host: async () => access.hostOf(name, internalIp),
      }
    })
  const inTurn = softLimit(kubelets.atOnce, kubelets.maxDelayMs)
  const kubeletConfig = (node: string) => inTurn(() => access.readApi((api) => readKubeletConfig(api, node)))
  const found = await Promise.all([
    scope(kubeProxySubject) ? ofProxy(access, declaration, observed) : [],
    machineFindings({ declaration, kubeletConfig, remedies, isQuick }, machines),
  ])
  return found.flat()
}

/** The step that writes the ConfigMap also restarts the pods, and records the digest last. */
async function ofProxy(
  { readApi }: Pick<Access, 'readApi'>,
  { cluster }: Declaration,
  { configMaps, recorded }: ObservedCluster,
): Promise<SettingsFinding[]> {
  const fields = kubeProxySettings(cluster)
  const digest = kubeProxyDigest(fields)
  if (!digest || !('config.conf' in configMaps['kube-proxy'])) return []
  if (digest !== recorded?.kubeProxy?.digest)
    return ofKubeProxy('pending', 'its settings are not applied yet', { remedy: update })
  const difference = configDifference(fields, configMaps['kube-proxy'])
  if (difference) return ofKubeProxy('differs', difference, { remedy: update })
  return readApi((api) =>
    api.tryGet<DaemonSet>('/apis/apps/v1/namespaces/kube-system/daemonsets/kube-proxy'),
  ).then(
    // A pod network that replaces kube-proxy often leaves its ConfigMap behind.
    (daemonSet) => (daemonSet ? mountFindings(daemonSet) : ofKubeProxy('unknown', 'it does not exist')),
    (error: unknown) => ofKubeProxy('unknown', messageOf(error)),
  )
}
