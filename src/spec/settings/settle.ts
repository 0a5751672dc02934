import { homedir } from 'node:os'
import { dirname, resolve } from 'node:path'
import { isObject } from '../../base/shape.ts'
import { referencesIn } from './references.ts'
import { COMPONENT_FIELDS } from './types.ts'

/** A fraction is refused, because YAML has already turned 1.10 into 1.1. */
const asText = (value: unknown): unknown =>
  typeof value === 'boolean' || Number.isSafeInteger(value) ? String(value) : value

/** kubeadm had a map until v1beta3, and has a list since. */
function normalizeArgs(holder: unknown, field: string): void {
  if (!isObject(holder)) return
  const given = holder[field]
  const listed = isObject(given) ? Object.entries(given).map(([name, value]) => ({ name, value })) : given
  // Kubernetes' programs read an underscore in a flag's name as a dash.
  const plain = (name: unknown): unknown =>
    typeof name === 'string' && field !== 'extraEnvs' ? name.replaceAll('_', '-') : name
  if (Array.isArray(listed))
    holder[field] = listed.map((one) =>
      isObject(one) ? { ...one, name: plain(one.name), value: asText(one.value) } : one,
    )
}

/**
 * Converts the usual spellings of settings to the one that the schema accepts. Changes `spec`.
 * @param file has the declaration. Relative paths begin in its folder.
 */
export function normalizeSettings(spec: unknown, file: string): void {
  if (!isObject(spec)) return
  for (const component of [...COMPONENT_FIELDS, 'etcd'])
    for (const field of ['extraArgs', 'extraEnvs']) normalizeArgs(spec[component], field)
  normalizeArgs(spec, 'kubeletExtraArgs')
  if (isObject(spec.sysctls))
    spec.sysctls = Object.fromEntries(
      Object.entries(spec.sysctls).map(([name, value]) => [name, asText(value)]),
    )
  for (const { reference } of referencesIn(spec))
    if ('fromFile' in reference && reference.fromFile !== '')
      reference.fromFile = resolve(dirname(file), reference.fromFile.replace(/^~(?=\/)/, homedir))
}
