import { z } from 'zod'
import type { Problem } from '../base/errors.ts'
import { nearest, orList } from './nearest.ts'
import { durationRemedy } from './schema-fields.ts'
import { secretRemedy } from './settings/schema.ts'
import { valueAt } from './value-at.ts'
import { type Path, pathText, type YamlDocument } from './yaml-source.ts'

/** Names in kops and Kubernetes for fields that have another name here. */
const otherWords: Record<string, string> = {
  minSize: 'size',
  maxSize: 'size',
  count: 'size',
  replicas: 'size',
  subnets: 'zones',
  zone: 'zones',
  instanceType: 'machineType',
  version: 'kubernetesVersion',
  labels: 'nodeLabels',
  additionalSecurityGroups: 'securityGroups',
  rootVolumeSize: 'rootVolumeSizeGib',
  additionalPolicies: 'iam',
  cloudProvider: 'cloud',
  nonMasqueradeCIDR: 'podCidr',
  serviceClusterIPRange: 'serviceCidr',
  networkCIDR: 'machineCidr',
  kubeAPIServer: 'apiServer',
  kubeControllerManager: 'controllerManager',
  kubeScheduler: 'scheduler',
  fileAssets: 'files',
  hooks: 'bootScripts',
  sysctlParameters: 'sysctls',
  egressProxy: 'httpProxy',
  local: 'extraArgs',
  kubeDNS: 'addons',
}

/** One problem for each mismatch with the schema, with its position in the file. */
export function schemaProblems(error: z.ZodError, schema: z.ZodType, document: YamlDocument): Problem[] {
  return error.issues.flatMap((issue): Problem[] => {
    const path = issue.path.map((part) => (typeof part === 'symbol' ? String(part) : part))
    if (issue.code === 'unrecognized_keys') {
      const known = fieldsAt(schema, path)
      return issue.keys.map((key) => ({
        severity: 'error',
        path: pathText([...path, key]),
        message: `unknown field ${key}`,
        remedy: fieldRemedy(key, known),
        ...document.locate([...path, key], 'key'),
      }))
    }
    const { message, remedy } = describeIssue(issue, document, path)
    return [{ severity: 'error', path: pathText(path), message, remedy, ...document.locate(path) }]
  })
}

/** The field that the user most likely meant, if it can be guessed. */
function meantField(key: string, known: readonly string[]): string | undefined {
  const other = otherWords[key]
  return other !== undefined && known.includes(other) ? other : nearest(key, known)
}

function fieldRemedy(key: string, known: readonly string[]): string {
  const meant = meantField(key, known)
  return meant ? `Did you mean ${meant}?` : `Expected ${orList(known)}.`
}

/** The fields allowed in the object at `path`. */
function fieldsAt(schema: z.ZodType, path: Path): string[] {
  let current: unknown = schema
  for (const part of path) {
    const object = unwrap(current)
    if (object instanceof z.ZodObject) current = object.shape[String(part)]
    else if (object instanceof z.ZodArray) current = object.element
    else return []
  }
  const object = unwrap(current)
  return object instanceof z.ZodObject ? Object.keys(object.shape) : []
}

const unwrap = (schema: unknown): unknown =>
  schema instanceof z.ZodOptional ? unwrap(schema.unwrap()) : schema

const expectedWords: Record<string, string> = {
  boolean: 'true or false',
  string: 'a string',
  int: 'a whole number',
  number: 'a whole number',
  array: 'a list',
  object: 'a mapping of fields',
  record: 'a mapping of names to strings',
}

/** Describes a value's type in words. @param written the spelling of a number or boolean */
export function kindOf(value: unknown, written?: string): string {
  if (value === null) return 'null'
  if (Array.isArray(value)) return 'a list'
  if (typeof value === 'object') return 'a mapping of fields'
  if (typeof value === 'string') return `the string "${value.length > 40 ? `${value.slice(0, 40)}…` : value}"`
  return `the ${typeof value === 'boolean' ? 'boolean' : 'number'} ${written ?? String(value)}`
}

function describeIssue(
  issue: z.core.$ZodIssue,
  document: YamlDocument,
  path: Path,
): { message: string; remedy: string } {
  const name = lastName(path)
  const [value, written] = [valueAt(document.value, path), document.spellingOf?.(path)]
  if (value === undefined) {
    const only =
      issue.code === 'invalid_value' && issue.values.length === 1 ? `: ${String(issue.values[0])}` : ''
    return { message: `${name} is missing`, remedy: `Add ${pathText(path)}${only}.` }
  }
  if (value === null) return { message: `${name} has no value`, remedy: 'Add a value, or remove the line.' }
  if (issue.code === 'invalid_value') {
    const values = issue.values.map(String)
    const meant = typeof value === 'string' ? nearest(value, values) : undefined
    return {
      message: `${name} cannot be ${kindOf(value, written)}`,
      remedy:
        meant && values.length > 1
          ? `Did you mean ${meant}? Use ${orList(values)}.`
          : `Use ${orList(values)}.`,
    }
  }
  if (issue.message === secretRemedy) return { message: `${name} must be a reference`, remedy: secretRemedy }
  // These fields have a custom message that describes what they accept.
  if (issue.code === 'invalid_union' || issue.code === 'invalid_format')
    return { message: `${name} cannot be ${kindOf(value, written)}`, remedy: issue.message }
  if (issue.code === 'too_small') return { message: `${name} is empty`, remedy: 'Add at least one entry.' }
  if (issue.code === 'too_big') return { message: `${name} is too large`, remedy: 'Use a smaller number.' }
  if (issue.code === 'invalid_type') {
    const expected = expectedWords[issue.expected] ?? issue.expected
    return {
      message: `${name} must be ${expected}, but is ${kindOf(value, written)}`,
      remedy: issue.message === durationRemedy ? durationRemedy : typeRemedy(issue.expected, value, written),
    }
  }
  return { message: `${name}: ${issue.message}`, remedy: 'Change it.' }
}

function typeRemedy(expected: string, value: unknown, written: string | undefined): string {
  if (expected === 'string' && (typeof value === 'number' || typeof value === 'boolean'))
    return `Put it in quotes: "${written ?? value}".`
  if (expected === 'boolean' && typeof value === 'string' && /^(yes|on|no|off)$/i.test(value))
    return `Use ${/^(yes|on)$/i.test(value)}.`
  if (expected === 'object' && typeof value === 'boolean')
    return `Use a mapping of fields, such as \`enabled: ${value}\` if it has that field.`
  if (expected === 'array' && typeof value === 'string')
    return `Use a list: [${value
      .split(',')
      .map((part) => part.trim())
      .join(', ')}].`
  if ((expected === 'int' || expected === 'number') && typeof value === 'string' && /^\d+$/.test(value))
    return `Remove the quotes: ${value}.`
  return `Use ${expectedWords[expected] ?? expected}.`
}

const lastName = (path: Path): string => {
  const index = path.findLastIndex((part) => typeof part === 'string')
  if (index < 0) return 'the document'
  return index === path.length - 1 ? String(path[index]) : pathText(path.slice(index))
}

/** Other checks depend on these fields. Defaulting them would cause spurious errors. */
const essentialFields = [
  'cloud',
  'zones',
  'role',
  'size',
  'seat',
  'name',
  'cluster',
  'metadata',
  'spec',
  'networking',
  'hosts',
]

/** An error in one entry would remove its whole list. */
const isEssential = (field: string, path: Path): boolean =>
  (essentialFields.includes(field) && path.length <= 2) ||
  (essentialFields.includes(String(path[1])) && typeof path[2] === 'number')

/**
 * Returns a copy of a document without its invalid fields, so that the rest can be checked too. Returns undefined if
 * too much depends on them.
 */
export function withoutInvalidFields(value: unknown, error: z.ZodError, schema: z.ZodType): unknown {
  const copy: unknown = structuredClone(value)
  const invalid = error.issues.flatMap((issue): { path: Path; field: string }[] => {
    const path = issue.path.map((part) => (typeof part === 'symbol' ? String(part) : part))
    if (issue.code !== 'unrecognized_keys') return [{ path, field: String(path[1] ?? path[0] ?? 'spec') }]
    const present = valueAt(copy, path)
    return issue.keys.map((key) => {
      const meant = meantField(key, fieldsAt(schema, path)) ?? ''
      const isThere = typeof present === 'object' && present !== null && Object.hasOwn(present, meant)
      return { path: [...path, key], field: isThere ? '' : meant }
    })
  })
  if (invalid.some(({ field, path }) => isEssential(field, path))) return undefined
  for (const { path } of invalid) remove(copy, path)
  return copy
}

/** Removes the field. If one entry of a list is invalid, removes the whole list. */
function remove(value: unknown, path: Path): void {
  const inList = path.findIndex((part) => typeof part === 'number')
  const whole = inList < 0 ? path : path.slice(0, inList)
  const parent = valueAt(value, whole.slice(0, -1))
  const last = whole.at(-1)
  if (typeof parent === 'object' && parent !== null && last !== undefined)
    Reflect.deleteProperty(parent, last)
}
