import { error, type Problem } from '../../../base/errors.ts'
import { compareVersions, minorOf } from '../../../core/plan/versions.ts'
import {
  type ClusterConfiguration,
  editCommand,
  settingsOf,
} from '../../../kube/kubeadm/cluster-configuration.ts'
import { flagsOf, type Manifests, mainContainer, parsePod } from '../../../kube/kubeadm/static-pod.ts'
import { manifestsFolder } from '../host/paths.ts'

/** Components exit if `--cloud-provider` names an in-tree provider that their version lacks or disables. Pure. */

/** Source: the imports in pkg/cloudprovider/providers/providers.go. */
const removedIn = new Map([
  ['openstack', '1.26.0'],
  ['aws', '1.27.0'],
  ['azure', '1.30.0'],
  ['vsphere', '1.30.0'],
])
const allRemovedIn = '1.31.0'
/** The feature gate `DisableCloudProviders` is on by default, and the apiserver validates its flag. */
const disabledIn = '1.29.0'
/** The apiserver no longer has the flag, even for `external`, nor `--cloud-config`. */
const apiserverFlagRemovedIn = '1.33.0'

export interface CloudProviderUse {
  component: string
  provider: string | undefined
  /** The value of the feature gate `DisableCloudProviders`, if it is set. */
  isDisabled: boolean | undefined
  /** Where the flag is set. */
  place: string
}

/** @param values each `--feature-gates` value. Later values override earlier ones */
export function disablesCloudProviders(values: readonly string[]): boolean | undefined {
  const value = [...values.join().matchAll(/\bDisableCloudProviders=(\w+)/g)].at(-1)?.[1]
  return value === undefined ? undefined : !/^(f|false|0)$/i.test(value)
}

export function cloudProviderProblems(
  name: string,
  { component, provider, isDisabled = true, place }: CloudProviderUse,
  version: string,
): Problem[] {
  if (!provider || provider === 'external') return []
  const has = (since: string): boolean => compareVersions(version, since) >= 0
  const isRemoved = has(removedIn.get(provider) ?? allRemovedIn)
  if (!isRemoved && !(isDisabled && has(disabledIn))) return []
  const change = component === 'kube-apiserver' ? 'remove the flag in' : 'set `--cloud-provider=external` in'
  return [
    error(
      `nodes.${name}`,
      `${component} on ${name} uses --cloud-provider=${provider}, which Kubernetes ${minorOf(version)} has ${isRemoved ? 'removed' : 'disabled'}, so it would not start`,
      `Migrate to that cloud's external controller manager and CSI driver first, and ${change} ${place}.`,
    ),
  ]
}

/** For a master's control plane. An upgrade keeps the flags of its manifests, and adds those of `extraArgs`. */
export function controlPlaneCloudProblems(
  name: string,
  { pods, configuration }: { pods: Manifests; configuration: ClusterConfiguration },
  version: string,
): Problem[] {
  return (['kube-apiserver', 'kube-controller-manager'] as const).flatMap((component) => {
    const pod = pods[component]
    const isApiserver = component === 'kube-apiserver'
    if (pod === undefined || (isApiserver && compareVersions(version, disabledIn) < 0)) return []
    const flags = [
      ...settingsOf(configuration, component).extraArgs,
      ...flagsOf(mainContainer(parsePod(pod), component)),
    ]
    const valuesOf = (flag: string): string[] => flags.flatMap((one) => (one.name === flag ? one.value : []))
    const place = `${manifestsFolder}/${component}.yaml, and in \`extraArgs\` with ${editCommand}`
    const removed = ['cloud-provider', 'cloud-config'].find((flag) => valuesOf(flag).length > 0)
    if (isApiserver && removed && compareVersions(version, apiserverFlagRemovedIn) >= 0)
      return error(
        `nodes.${name}`,
        `${component} on ${name} uses --${removed}, so version ${version} would not start`,
        `Remove --cloud-provider and --cloud-config in ${place}.`,
      )
    const isDisabled = disablesCloudProviders(valuesOf('feature-gates'))
    return [...new Set(valuesOf('cloud-provider'))].flatMap((provider) =>
      cloudProviderProblems(name, { component, provider, isDisabled, place }, version),
    )
  })
}
