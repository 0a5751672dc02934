import { isObject } from '../common/shape.ts'
import { mergeFields } from '../spec/settings/of-group.ts'
import type { GroupSettings } from '../spec/settings/types.ts'

/** kubelet merges the files here into its configuration, so kubeadm can keep writing that. */
export const kubeletFolder = '/etc/holdfast/settings/kubelet.conf.d'

/** Undefined if nothing is declared. Pure. */
export function kubeletDropIn({ kubelet, featureGates }: GroupSettings): object | undefined {
  if (!kubelet && !featureGates) return undefined
  return {
    ...mergeFields(featureGates && { featureGates }, kubelet),
    apiVersion: 'kubelet.config.k8s.io/v1beta1',
    kind: 'KubeletConfiguration',
  }
}

/** Pure. */
export function declaredKubeletFlags(settings: GroupSettings): Record<string, string> {
  const reserved = settings.kubelet?.kubeReserved
  return {
    ...(kubeletDropIn(settings) && { 'config-dir': kubeletFolder }),
    // Holdfast's own reserve is a flag, which would win over the file.
    ...(isObject(reserved) && {
      'kube-reserved': Object.entries(reserved)
        .map(([name, amount]) => `${name}=${amount}`)
        .join(','),
    }),
    ...Object.fromEntries((settings.kubeletExtraArgs ?? []).map(({ name, value }) => [name, value])),
  }
}
