import { etcdDefaults, GIB } from '../etcd-defaults.ts'
import type { InstanceGroupSpec } from '../types.ts'
import { orNothing } from './common.ts'
import { componentIn, controlPlaneOf, etcdFlagsOf, noFiles } from './components.ts'
import type { Context } from './context.ts'
import { type Field, mappingOf, orNone } from './fields.ts'
import { argsOf, type Flag, pairsIn } from './flags.ts'
import { configurationIn, groupFlagsOf, kubeletOf, kubeProxyOf } from './node-components.ts'

/** The settings in kubeadm's documents, which kind has as patches. Later documents win. */

/** @param more flags of the apiserver */
export function kubeadmSettings(roots: readonly Field[], context: Context, more: readonly Flag[] = []) {
  const ofKind = (kind: string): Field[] => roots.filter((root) => root.at('kind').value === kind)
  const at = (path: string): Field[] => ofKind('ClusterConfiguration').map((root) => root.at(path))
  const component = (name: string) => {
    for (const empty of at(name).filter((one) => one.entries().length === 0 && typeof one.value === 'object'))
      empty.use()
    return componentIn(at(name))
  }
  const apiServer = component('apiServer')
  const components = {
    apiServer: { ...apiServer, flags: [...more, ...apiServer.flags] },
    controllerManager: component('controllerManager'),
    scheduler: component('scheduler'),
  }
  return {
    api: { extraNames: orNone(at('apiServer.certSANs').flatMap((one) => one.texts() ?? [])) },
    ...controlPlaneOf(components, noFiles, context),
    etcd: etcdOf(at('etcd.local.extraArgs').flatMap(pairsIn), context),
    kubelet: kubeletOf(ofKind('KubeletConfiguration').flatMap(configurationIn), noFiles, context),
    kubeProxy: kubeProxyOf(ofKind('KubeProxyConfiguration').flatMap(configurationIn), context),
  }
}

function etcdOf(flags: readonly Flag[], context: Context): object | undefined {
  const isQuota = ({ name }: Flag): boolean => name === 'quota-backend-bytes'
  const quota = flags.findLast(isQuota)
  // Defragmenting writes a second copy.
  const volumeSizeGib = Math.max(
    etcdDefaults.local.main.volumeSizeGib,
    Math.ceil((2 * Number(quota?.value)) / GIB + 0.5) || 0,
  )
  return orNothing({
    main:
      quota &&
      mappingOf<unknown>([
        { ...quota, name: 'volumeSizeGib', value: volumeSizeGib },
        { ...quota, name: 'quotaBytes', value: Number(quota.value) || quota.value },
      ]),
    extraArgs: argsOf(
      etcdFlagsOf(
        flags.filter((flag) => !isQuota(flag)),
        context,
      ),
    ),
  })
}

/** @param roots the documents with which the machines of a group start or join the cluster */
export const kubeadmGroupSettings = (roots: readonly Field[], context: Context) => {
  const flags = roots.flatMap((root) => pairsIn(root.at('nodeRegistration.kubeletExtraArgs')))
  return groupFlagsOf([...new Map(flags.map((flag) => [flag.name, flag])).values()], noFiles, context)
}

export const withSettings = (group: InstanceGroupSpec, settings: object): object => ({
  ...group,
  spec: { ...group.spec, ...settings },
})
