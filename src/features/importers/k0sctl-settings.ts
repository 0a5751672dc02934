import { isDeepStrictEqual } from 'node:util'
import { orNothing } from './common.ts'
import { componentIn, controlPlaneOf, etcdFlagsOf, noFiles } from './components.ts'
import type { Context } from './context.ts'
import { type Field, mappingOf } from './fields.ts'
import { argsOf, type Flag, flagsInLine, pairsIn } from './flags.ts'
import { configurationIn, kubeletFlagsOf, kubeletOf } from './node-components.ts'
import { proxyOf } from './secrets.ts'

/** @param config k0s' own `spec` */
export function k0sSettings(config: Field, hosts: readonly Field[], context: Context): object {
  const components = {
    apiServer: componentIn([config.at('api')]),
    controllerManager: componentIn([config.at('controllerManager')]),
    scheduler: componentIn([config.at('scheduler')]),
  }
  const profile = config
    .at('workerProfiles')
    .items()
    .find((one) => one.at('name').value === 'default')
  profile?.at('name').use()
  return {
    ...controlPlaneOf(components, noFiles, context),
    etcd: orNothing({
      extraArgs: argsOf(etcdFlagsOf(pairsIn(config.at('storage.etcd.extraArgs')), context)),
    }),
    featureGates: gatesOf(config.at('featureGates').items(), context),
    kubelet: profile && kubeletOf(configurationIn(profile.at('values')), noFiles, context),
    kubeletExtraArgs: kubeletFlagsOf(kubeletFlagsIn(hosts), noFiles, context),
    httpProxy: proxyIn(hosts, context),
  }
}

function gatesOf(gates: readonly Field[], context: Context): object | undefined {
  for (const field of gates.map((gate) => gate.at('components')).filter((one) => one.items().length > 0))
    context.warn(
      field,
      'all components get the gate',
      'To limit it, use the flag `feature-gates` of a component.',
    )
  return mappingOf(
    gates.map((field) => ({
      name: field.at('name').text() ?? '',
      value: field.at('enabled').boolean() ?? false,
      field,
    })),
  )
}

/** Hosts have no settings of their own, so a field is only translated if all have the same. */
function sharedBy(hosts: readonly Field[], find: (host: Field) => Field | undefined): Field[] {
  const fields = hosts.flatMap((host) => find(host) ?? [])
  const isShared = fields.every(
    ({ value }) => value !== undefined && isDeepStrictEqual(value, fields[0]?.value),
  )
  return isShared && fields.length === hosts.length ? fields : []
}

function kubeletFlagsIn(hosts: readonly Field[]): Flag[] {
  const form = /^--kubelet-extra-args[= ](["']?)(.*)\1$/
  // A plain controller of k0s has no kubelet.
  const withKubelet = hosts.filter((host) => host.at('role').value !== 'controller')
  const fields = sharedBy(withKubelet, (host) =>
    host
      .at('installFlags')
      .items()
      .find(({ value }) => form.test(String(value))),
  )
  return fields.map((field) => flagsInLine(form.exec(String(field.value))?.[2] ?? '', field))[0] ?? []
}

function proxyIn(hosts: readonly Field[], context: Context): object | undefined {
  const named = (name: string): Field[] =>
    [name, name.toLowerCase()].flatMap((spelt) => sharedBy(hosts, (host) => host.at(`environment.${spelt}`)))
  const [urls, direct] = [[...named('HTTPS_PROXY'), ...named('HTTP_PROXY')], named('NO_PROXY')]
  const [field] = urls
  const value = field?.text()
  if (!field || value === undefined) return undefined
  for (const one of urls) if (one.value === value) one.use()
  for (const one of direct) if (one.value === direct[0]?.value) one.use()
  return proxyOf({ value, field }, direct.slice(0, 1), context)
}
