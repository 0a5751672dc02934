import type { Problem } from '../../base/errors.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import { type Field, isIgnored, type TranslateOptions } from './fields.ts'

/** Undefined means the default. */
export type Ranges = Partial<Record<'podCidr' | 'serviceCidr' | 'clusterDomain', string | undefined>>

/** What the translation of settings knows about the new cluster, and what it has to tell the user. */
export interface Context {
  cloud: ClusterSpec['spec']['cloud']
  ranges: Ranges
  /** Tells the user about a field, which then counts as used. */
  warn(field: Field, message: string, remedy: string): void
  /** The same for one that is left out and affects security or data: an error, unless it is ignored. */
  refuse(field: Field, message: string, remedy: string): void
  /** Each once, however many groups have the field. */
  problems(): Problem[]
}

export function contextOf(cloud: Context['cloud'], ranges: Ranges, options: TranslateOptions): Context {
  const found = new Map<string, Problem>()
  const add = (severity: Problem['severity'], field: Field, message: string, remedy: string): void => {
    const key = `${field.name} ${message}`
    field.use()
    if (found.has(key) || isIgnored(field.name, options)) return
    found.set(key, { ...field.problem(severity, message, remedy), path: field.name })
  }
  return {
    cloud,
    ranges,
    warn: (field, message, remedy) => add('warning', field, message, remedy),
    refuse: (field, message, remedy) =>
      add('error', field, message, `${remedy} To drop it, add --ignore ${field.name}.`),
    problems: () => [...found.values()],
  }
}

/** Entries of a list share the list's name. This gives one a name of its own for messages and `--ignore`. */
export const called = (field: Field, name: string): Field => ({ ...field, name: `${field.name}.${name}` })
