import { isDeepStrictEqual } from 'node:util'
import { isObject } from '../../common/shape.ts'
import type { Path, YamlDocument } from '../yaml-source.ts'
import { words } from './common.ts'
import { controlPlaneOf, noFiles } from './components.ts'
import type { Context } from './context.ts'
import { type Field, mappingOf, readFields } from './fields.ts'
import { type Flag, flagsInLine, joinedFlag, pairsIn } from './flags.ts'
import { configurationIn, kubeletFlagsOf, kubeletOf } from './node-components.ts'
import { proxyOf, registriesOf } from './secrets.ts'

interface Host {
  isMaster: boolean
  variables: Record<string, unknown>
}

const isForMasters = (name: string): boolean => /^kube_(kubeadm|oidc)_/.test(name)

/** Hosts have no settings of their own, and nothing here evaluates Ansible's templates. */
function sharedVariables(hosts: readonly Host[]): Record<string, unknown> {
  const masters = hosts.filter(({ isMaster }) => isMaster)
  return Object.fromEntries(
    Object.entries(masters[0]?.variables ?? {}).filter(
      ([name, value]) =>
        (isForMasters(name) ? masters : hosts).every(({ variables }) =>
          isDeepStrictEqual(variables[name], value),
        ) && !/\{[{%]/.test(JSON.stringify(value)),
    ),
  )
}

/** Where a variable is first set. */
function pathOf(name: string, within: unknown): Path | undefined {
  if (!isObject(within)) return undefined
  if (Object.hasOwn(within, name)) return [name]
  for (const [key, inner] of Object.entries(within)) {
    const found = pathOf(name, inner)
    if (found) return [key, ...found]
  }
  return undefined
}

/** The settings among the variables of an inventory, and the names of the variables that are translated completely. */
export function kubespraySettings(
  inventory: YamlDocument,
  hosts: readonly Host[],
  context: Context,
): { settings: object; understood: string[] } {
  const root = readFields({
    value: sharedVariables(hosts),
    locate: ([name, ...rest], keyOf) =>
      inventory.locate([...(pathOf(String(name), inventory.value) ?? []), ...rest], keyOf),
  })
  const flagsOf = (component: string): Flag[] => pairsIn(root.at(`kube_kubeadm_${component}_extra_args`))
  const components = {
    apiServer: { flags: [...oidcFlags(root), ...flagsOf('apiserver')] },
    controllerManager: { flags: flagsOf('controller') },
    scheduler: { flags: flagsOf('scheduler') },
  }
  const maxPods = joinedFlag('maxPods', root.at('kubelet_max_pods')).map((one) => ({
    ...one,
    value: Number(one.value) || one.value,
  }))
  const kubeletFlags = root
    .at('kubelet_custom_flags')
    .items()
    .flatMap((one) => flagsInLine(String(one.value), one))
  const settings = {
    ...controlPlaneOf(components, noFiles, context),
    featureGates: gatesOf(root.at('kube_feature_gates')),
    kubelet: kubeletOf(
      [...maxPods, ...configurationIn(root.at('kubelet_config_extra_args'))],
      noFiles,
      context,
    ),
    kubeletExtraArgs: kubeletFlagsOf(kubeletFlags, noFiles, context),
    sysctls: mappingOf(pairsIn(root.at('additional_sysctl'))),
    registries: mirrorsOf(root.at('containerd_registries_mirrors'), context),
    httpProxy: proxyIn(root, context),
  }
  // `unused` takes a mapping with `enabled: false` for no setting at all.
  const understood = root
    .entries()
    .filter(([, one]) => one.unused().length === 0 && one.at('enabled').value !== false)
  return { settings, understood: understood.map(([name]) => name) }
}

function oidcFlags(root: Field): Flag[] {
  const isOn = /^(true|yes)$/i.test(root.at('kube_oidc_auth').text() ?? '')
  const flags = words(
    'url client_id ca_file username_claim username_prefix groups_claim groups_prefix',
  ).flatMap((name) =>
    joinedFlag(
      `oidc-${name === 'url' ? 'issuer-url' : name.replace('_', '-')}`,
      root.at(`kube_oidc_${name}`),
    ),
  )
  return isOn ? flags : []
}

const gatesOf = (list: Field): object | undefined =>
  mappingOf(
    list.items().flatMap((field) => {
      const [, name, state] = /^(\w+)=(true|false)$/i.exec(String(field.value)) ?? []
      if (name === undefined) return []
      field.use()
      return { name, value: state?.toLowerCase() === 'true', field }
    }),
  )

function mirrorsOf(list: Field, context: Context): object | undefined {
  const registries = list.items().map((field) => {
    const mirrors = field.at('mirrors').items()
    for (const mirror of mirrors) {
      mirror.at('capabilities').use()
      if (mirror.at('skip_verify').value === false) mirror.at('skip_verify').use()
    }
    const name = field.at('prefix').text() ?? ''
    return { name: name === '_default' ? '*' : name, value: mirrors.map((one) => one.at('host')), field }
  })
  return registriesOf(registries, context)
}

function proxyIn(root: Field, context: Context): object | undefined {
  const urls = [root.at('https_proxy'), root.at('http_proxy')]
  const field = urls.find(({ value }) => value)
  const value = field?.text()
  if (!field || value === undefined) return undefined
  for (const one of urls) if (one.value === value) one.use()
  return proxyOf({ value, field }, [root.at('no_proxy'), root.at('additional_no_proxy')], context)
}
