import type { Problem } from '../../../base/errors.ts'
import { isMaster, masterManifests } from '../../../core/plan/host-node.ts'
import {
  type ClusterConfiguration,
  editCommand,
  sections,
  settingsOf,
} from '../../../kube/kubeadm/cluster-configuration.ts'
import type { Component } from '../../../kube/kubeadm/static-pod.ts'
import { addressesOf } from '../host/facts.ts'
import { isProxyVariable } from '../host/login-proxy.ts'
import { podSettings, type SettingKind } from '../manifests/pod-settings.ts'
import type { ManifestPair } from '../manifests/read-manifests.ts'
import type { ObservedCluster } from '../observe/observe.ts'

export interface ComparedMaster {
  name: string
  address: string
  manifests: readonly ManifestPair[]
  configuration: ClusterConfiguration
  /** Its images are about to change anyway. */
  isUpgraded: boolean
}

/** One setting that differs. Its value is undefined on the side where it is missing. */
interface Difference {
  kind: SettingKind
  name: string
  live: string | undefined
  rendered: string | undefined
}

/**
 * Manifest edits and patches that are missing from kubeadm's configuration. New masters get them, but `kubeadm upgrade`
 * drops them. kubeadm users expect that, so it is an error only if Secrets would become unreadable. Pure.
 */
export function driftProblems(master: ComparedMaster): Problem[] {
  return master.manifests.flatMap((pair) => {
    const found = differences(pair).filter((one) => !isHarmless(one, pair.component, master))
    if (found.length === 0) return []
    const losesKey =
      master.isUpgraded && found.some(({ name, live }) => name === 'encryption-provider-config' && live)
    const effect = master.isUpgraded
      ? 'the upgrade discards the differences'
      : 'new masters inherit the differences, but `kubeadm upgrade` would discard them'
    return {
      severity: losesKey ? 'error' : 'warning',
      path: `nodes.${master.name}`,
      message: `/etc/kubernetes/manifests/${pair.component}.yaml on ${master.name} differs from kubeadm-config, and ${effect}: ${found.map(describe).join('; ')}`,
      remedy: remedyFor(found, pair.component, master.address),
    }
  })
}

function differences({ component, ...texts }: ManifestPair): Difference[] {
  const [live, rendered] = [podSettings(texts.live, component), podSettings(texts.rendered, component)]
  return (Object.keys(live) as SettingKind[]).flatMap((kind) =>
    [...new Set([...live[kind].keys(), ...rendered[kind].keys()])]
      .map((name) => ({ kind, name, live: live[kind].get(name), rendered: rendered[kind].get(name) }))
      .filter((one) => one.live !== one.rendered),
  )
}

/** etcd reads these only at a member's first start. */
const bootstrapFlags = ['name', 'initial-cluster', 'initial-cluster-state', 'initial-cluster-token']

/** kubeadm mounts whichever of these exist on the host. Only older versions mount the first. */
const optionalMounts = [
  '/usr/libexec/kubernetes/kubelet-plugins/volume/exec',
  '/etc/pki/ca-trust',
  '/etc/pki/tls/certs',
  '/etc/ca-certificates',
  '/usr/share/ca-certificates',
  '/usr/local/share/ca-certificates',
]

function isHarmless(
  { kind, name, live, rendered }: Difference,
  component: Component,
  { configuration: { etcd }, isUpgraded, manifests }: ComparedMaster,
): boolean {
  if (kind === 'image' && isUpgraded) return true
  // Holdfast's upgrade gives kubeadm these variables instead of the login's.
  if (kind === 'variable' && live && isProxyVariable(name) && component !== 'etcd') {
    const scheduler = manifests.find((one) => one.component === 'kube-scheduler')
    return live === (scheduler && podSettings(scheduler.live, scheduler.component).variable.get(name))
  }
  if (kind === 'volume') return optionalMounts.includes(name) && (!live || !rendered)
  if (component !== 'etcd') return false
  if (kind === 'flag') return bootstrapFlags.includes(name)
  // A kubeadm patch release may default to a newer etcd patch release, which is compatible.
  const minor = (image = '') => image.replace(/(:\d+\.\d+)\.\d+-\d+$/, '$1')
  return kind === 'image' && !etcd?.local?.imageTag && minor(live) === minor(rendered)
}

/** Never shows an environment variable's value, which may contain a proxy password. */
function describe({ kind, name, live, rendered }: Difference): string {
  const shown = (value = ''): string => {
    if (kind === 'flag') return value.replaceAll(/^/gm, `--${name}=`).replaceAll('\n', ' ')
    if (kind === 'volume') return `the volume ${name} (${value})`
    if (kind === 'image') return `the image ${value}`
    return kind === 'variable' ? `the variable ${name}` : `\`${name}\``
  }
  if (rendered === undefined) return `it has ${shown(live)}`
  if (live === undefined) return `it is missing ${shown(rendered)}`
  if (kind === 'variable' || kind === 'field') return `it has a different value for ${shown()}`
  return `it has ${shown(live)} instead of ${shown(rendered)}`
}

/** The field of kubeadm's configuration that would give every master this setting, if there is one. */
function fieldFor(
  { kind, name, live, rendered }: Difference,
  component: Component,
  address: string,
): string | undefined {
  const section = sections[component]
  const isEtcd = component === 'etcd'
  if (live === undefined || kind === 'field') return undefined
  if (isEtcd && (name === 'data-dir' || (kind === 'volume' && rendered !== undefined)))
    return `${section}.dataDir`
  if (kind === 'flag') return isForOneHost(name, live, [address]) ? undefined : `${section}.extraArgs`
  if (kind === 'variable') return `${section}.extraEnvs`
  if (kind === 'volume') return isEtcd || !/^from [^{]*$/.test(live) ? undefined : `${section}.extraVolumes`
  const [tag, renderedTag] = [live, rendered].map((image) => image?.split('/').at(-1))
  if (tag === renderedTag) return isEtcd ? `${section}.imageRepository` : 'imageRepository'
  return isEtcd ? `${section}.imageTag` : undefined
}

function remedyFor(found: readonly Difference[], component: Component, address: string): string {
  const fields = found.map((one) => fieldFor(one, component, address))
  const settable = [...new Set(fields.flatMap((field) => (field ? `\`${field}\`` : [])))]
  const rest = found.filter((_, at) => !fields[at])
  const names = (some: readonly Difference[]) =>
    some.map(({ kind, name }) => (kind === 'flag' ? `--${name}` : name)).join(', ')
  const lacking = rest.filter(({ live }) => live === undefined)
  const edited = rest.filter(({ live }) => live !== undefined)
  return [
    settable.length > 0 &&
      `Set the same values in ${settable.join(' and ')} with ${editCommand} before the next upgrade.`,
    lacking.length > 0 &&
      `Add ${names(lacking)} to the manifest, or remove it from kubeadm-config if it is set there.`,
    edited.length > 0 &&
      `kubeadm-config cannot set ${names(edited)} like this for all masters: repeat the edit or patch on each master after an upgrade.`,
  ]
    .filter(Boolean)
    .join(' ')
}

/** Whether a flag identifies a single master, or uses one of these addresses to listen on or to reach etcd. */
function isForOneHost(flag: string, value: string, addresses: readonly string[]): boolean {
  if (/^(force-new-cluster|(initial-)?advertise-(address|.*-urls))$/.test(flag)) return value !== '0.0.0.0'
  const isAddress = /^(bind-address|etcd-servers|listen-.*-urls)$/.test(flag)
  return isAddress && value.split(/[^\w.-]+/).some((word) => addresses.includes(word))
}

/** Flags in kubeadm's configuration that are specific to one master, although every master would get them. Pure. */
export function hostSpecificProblems({
  configuration,
  nodes,
  facts,
}: Pick<ObservedCluster, 'configuration' | 'nodes' | 'facts'>): Problem[] {
  const addresses = nodes
    .filter(isMaster)
    .flatMap(({ name, address }) => [name, address, ...addressesOf(facts.get(name) ?? { networks: [] })])
    .filter((address) => !address.startsWith('127.'))
  return masterManifests.flatMap((component) =>
    settingsOf(configuration, component)
      .extraArgs.filter(
        ({ name, value }) =>
          isForOneHost(name, value, addresses) ||
          (component === 'etcd' && ['name', 'initial-cluster'].includes(name)),
      )
      .map(
        ({ name, value }): Problem => ({
          severity: 'error',
          path: 'kubeadm-config',
          message: `\`${sections[component]}.extraArgs\` has --${name}=${value}, which is specific to one master, but an upgrade would apply it to all`,
          remedy: `Remove it with ${editCommand}${/^(bind|listen)-/.test(name) ? ', or use 0.0.0.0' : ''}.`,
        }),
      ),
  )
}
