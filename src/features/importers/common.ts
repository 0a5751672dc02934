import { resolve } from 'node:path'
import { kubernetes } from '../../base/constants.ts'
import { error, type Problem } from '../../base/errors.ts'
import { tryRange } from '../../spec/cidr.ts'
import { minorOf, versionError } from '../../spec/kubernetes-version.ts'
import { nearest, orList } from '../../spec/nearest.ts'
import { API_VERSION } from '../../spec/types.ts'
import type { Field } from './fields.ts'

/** Helpers shared by the importers. Those that can drop a value add a warning to `problems`. */

export const clusterDocument = (name: string | undefined, spec: object): object => ({
  apiVersion: API_VERSION,
  kind: 'Cluster',
  metadata: { name },
  spec,
})

export const groupDocument = (
  cluster: string | undefined,
  name: string | undefined,
  spec: object,
): object => ({
  apiVersion: API_VERSION,
  kind: 'InstanceGroup',
  metadata: { name, cluster },
  spec,
})

/** From `1.36.3`, `v1.36.3+k0s.0`, `kindest/node:v1.36.3@sha256:…` or `1.36`. Undefined means the default. */
export function versionIn(field: Field, problems: Problem[]): string | undefined {
  const text = field.text()
  if (text === undefined) return undefined
  const version = /(?:^|[v:/-])(1\.\d+(?:\.\d+)?)/.exec(text)?.[1] ?? text
  const pinned = kubernetes.supportedVersions.find((one) => minorOf(one) === version)
  const problem = versionError(pinned ?? version)
  if (!problem) return pinned ?? version
  const remedy = `A new cluster will run ${kubernetes.defaultVersion}. Check that your manifests work with it.`
  problems.push(field.problem('warning', problem.message, remedy))
  return undefined
}

/** Takes the IPv4 CIDR from a dual-stack pair. Undefined means the default. */
export function cidrIn(field: Field, problems: Problem[], longestPrefix = 28): string | undefined {
  const text = field.text()
  const [range, ...more] = (text?.split(',') ?? [])
    .filter((one) => !one.includes(':'))
    .map((one) => one.trim())
  if (more.length > 0)
    problems.push(field.problem('warning', `${more.join(', ')} is dropped`, 'Only one CIDR is supported.'))
  const isSmall = (tryRange(range ?? '')?.prefix ?? 0) > longestPrefix
  if (isSmall)
    problems.push(
      field.problem(
        'warning',
        `${range} is too small, so a different CIDR will be used`,
        `To choose it yourself, use a /${longestPrefix} or larger.`,
      ),
    )
  else if (text?.includes(':'))
    problems.push(field.problem('warning', 'the IPv6 CIDR is dropped', 'Clusters use IPv4 only.'))
  return isSmall ? undefined : range
}

/** Rejects a value that is not in `choices`. The field has an equivalent, so `--ignore` does not apply. */
export function choiceProblems(field: Field, choices: readonly string[], anyCase?: 'anyCase'): Problem[] {
  const text = field.text()
  const fits = (one: string): boolean => (anyCase ? one.toLowerCase() === text?.toLowerCase() : one === text)
  if (text === undefined || choices.some(fits)) return []
  const meant = nearest(text, choices)
  const remedy = meant ? `Did you mean ${meant}?` : `Use ${orList(choices)}.`
  return [field.problem('error', `invalid value "${text}"`, remedy)]
}

/** Whether it refers to an environment variable, as `$NAME` or `${NAME}`. */
export const hasVariable = (value: unknown): boolean => typeof value === 'string' && /\$[{a-z_]/i.test(value)

export const variableError = (path: string): Problem =>
  error(
    path,
    'environment variables are not expanded',
    'Use a literal value, or pass the file through `envsubst`.',
  )

/**
 * The other tools resolve key paths against the working directory, which may differ for later Holdfast commands. A
 * leading `$HOME` becomes `~`. Other variables are left for the caller to report.
 */
export function keyPathOf(written: string | undefined): string | undefined {
  const path = written?.replace(/^\$(HOME|\{HOME\})\//, '~/')
  return path && !path.startsWith('~') && !hasVariable(path) ? resolve(path) : path
}

/** Enough for eight nodes. */
export const smallestPodPrefix = 21

/** The same rule for several fields, whose names are separated by spaces. */
export const each = <T>(names: string, value: T): Record<string, T> =>
  Object.fromEntries(words(names).map((name) => [name, value]))

/** Undefined if none of the fields has a value. */
export const orNothing = <T extends object>(fields: T): T | undefined =>
  Object.values(fields).some((value) => value !== undefined) ? fields : undefined

/** Unlike `table[name]`, it finds nothing for a name such as `constructor`. */
export const entryOf = <T>(table: Readonly<Record<string, T>>, name: string): T | undefined =>
  Object.hasOwn(table, name) ? table[name] : undefined

export const words = (text: string): string[] => text.split(/\s+/).filter(Boolean)

export const taintedMasters =
  'Masters are tainted if the cluster has workers. Add tolerations to your pods, or add workers.'
