import { createHash } from 'node:crypto'
import { isObject } from '../../base/shape.ts'
import type { ClusterSpec, Declaration, InstanceGroupSpec } from '../types.ts'
import { referenceKey, referencesIn } from './references.ts'
import {
  type Arg,
  COMPONENT_FIELDS,
  type FileSpec,
  type GroupSettings,
  type Reference,
  settingsIn,
} from './types.ts'

type Fields = Record<string, unknown>

/** The later value wins. Mappings are merged, and lists are not. */
export const mergeFields = (base: Fields = {}, over: Fields = {}): Fields => ({
  ...base,
  ...Object.fromEntries(
    Object.entries(over).map(([name, value]) => {
      const below = base[name]
      return [name, isObject(below) && isObject(value) ? mergeFields(below, value) : value]
    }),
  ),
})

/** Entries of `over` replace those with the same key. */
function overlaid<T>(base: readonly T[] = [], over: readonly T[] = [], keyOf: (entry: T) => string): T[] {
  const keys = new Set(over.map(keyOf))
  return [...base.filter((entry) => !keys.has(keyOf(entry))), ...over]
}

export const isWithin = (path: string, folder: string): boolean =>
  path === folder || path.startsWith(folder.endsWith('/') ? folder : `${folder}/`)

function isForControlPlane(spec: ClusterSpec['spec'], { path }: FileSpec): boolean {
  const names = (flags: readonly Arg[] = []): boolean => flags.some(({ value }) => value === path)
  const isMounted = COMPONENT_FIELDS.some((field) =>
    spec[field]?.extraVolumes?.some(({ hostPath }) => isWithin(path, hostPath)),
  )
  const isNamed = [...COMPONENT_FIELDS, 'etcd' as const].some((field) => names(spec[field]?.extraArgs))
  return (isMounted || isNamed) && !names(spec.kubeletExtraArgs)
}

const isEmpty = (value: unknown): boolean =>
  value === undefined || (typeof value === 'object' && value !== null && Object.keys(value).length === 0)

/** The cluster's settings for a group's role, overridden by the group's own. Empty ones are omitted. Pure. */
export function settingsOfGroup({ spec }: ClusterSpec, { spec: own }: InstanceGroupSpec): GroupSettings {
  const { role } = own
  const files = spec.files?.filter(
    (file) => file.roles?.includes(role) ?? (role === 'master' || !isForControlPlane(spec, file)),
  )
  const scripts = spec.bootScripts?.filter(({ roles }) => roles?.includes(role) ?? true)
  const settings: GroupSettings = {
    ...(role === 'master' && {
      ...settingsIn(spec, [...COMPONENT_FIELDS, 'oidc', 'auditPolicy']),
      etcd: spec.etcd.extraArgs?.length ? { extraArgs: spec.etcd.extraArgs } : undefined,
    }),
    ...settingsIn(spec, ['featureGates', 'registries', 'trustedCas', 'httpProxy']),
    kubelet: mergeFields(spec.kubelet, own.kubelet),
    kubeletExtraArgs: overlaid(spec.kubeletExtraArgs, own.kubeletExtraArgs, ({ name }) => name),
    sysctls: { ...spec.sysctls, ...own.sysctls },
    files: overlaid(files, own.files, ({ path }) => path),
    bootScripts: overlaid(scripts, own.bootScripts, ({ name }) => name),
  }
  return Object.fromEntries(Object.entries(settings).filter(([, value]) => !isEmpty(value)))
}

/** JSON that does not depend on the order of fields. */
export const sortedJson = (value: unknown): string =>
  JSON.stringify(value, (_, inner: unknown) =>
    isObject(inner)
      ? Object.fromEntries(Object.entries(inner).sort(([one], [other]) => (one < other ? -1 : 1)))
      : inner,
  )

/** A short hash that does not depend on the order of fields. */
export const digestOf = (value: unknown): string =>
  createHash('sha256').update(sortedJson(value)).digest('hex').slice(0, 12)

/** A digest for each setting of a group, by its field. */
export type Fingerprint = Record<string, string>

/**
 * User data has this in place of the settings, which may be large. It covers the versions of references and not their
 * contents, so it reveals nothing about a secret. Undefined if the group has no settings.
 */
export function fingerprintOf(
  { cluster, inputVersions = {} }: Omit<Declaration, 'groups'>,
  group: InstanceGroupSpec,
): Fingerprint | undefined {
  const digests = Object.entries(settingsOfGroup(cluster, group)).map(([field, value]) => {
    const references = new Set<unknown>(referencesIn({ [field]: value }).map(({ reference }) => reference))
    const numbered = JSON.stringify(value, (_, inner: Reference) =>
      references.has(inner) ? (inputVersions[referenceKey(inner)] ?? 0) : inner,
    )
    return [field, digestOf(JSON.parse(numbered))] as const
  })
  return digests.length > 0 ? Object.fromEntries(digests) : undefined
}

/** The fields that differ. */
export const changedSettings = (before: Fingerprint = {}, after: Fingerprint = {}): string[] =>
  Object.keys({ ...after, ...before }).filter((field) => before[field] !== after[field])

/** What the spec adds to the kube-proxy configuration. */
export function kubeProxySettings({ spec }: ClusterSpec): Fields {
  const { apiVersion: _version, kind: _kind, ...fields } = spec.kubeProxy ?? {}
  return mergeFields(isEmpty(spec.featureGates) ? {} : { featureGates: spec.featureGates }, fields)
}
