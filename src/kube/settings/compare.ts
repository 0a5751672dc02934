import { isObject } from '../../base/shape.ts'
import { goDurationMs } from '../api/duration.ts'
import { parseQuantity } from '../api/quantity.ts'

/** Compares declared fields with a configuration that a component or kubeadm has parsed and written again. Pure. */

const duration = /^(\d+(\.\d+)?(ms|[hms]))+$/
const quantity = /^\d+(\.\d+)?([numk]|[KMGTPE]i?)?$/

/** Go omits these values, and Kubernetes replaces most of them with a default. */
const meansDefault = (value: unknown): boolean =>
  value === null ||
  value === 0 ||
  (Array.isArray(value) ? value.length === 0 : /^(0(ms|[hms])?)*$/.test(String(value)))

function isSameScalar(declared: unknown, found: unknown): boolean {
  const [one, other] = [String(declared), String(found ?? false)]
  if (one === other) return true
  // The logging configuration also takes durations as nanoseconds.
  const [oneMs, otherMs] = [declared, found].map((value) =>
    typeof value === 'number' ? value / 1e6 : duration.test(String(value)) && goDurationMs(String(value)),
  )
  if (oneMs && oneMs === otherMs) return true
  return quantity.test(one) && quantity.test(other) && parseQuantity(one) === parseQuantity(other)
}

/** @returns one sentence for each declared field that has another value, such as `maxPods is 110 instead of 90` */
export function fieldDifferences(declared: unknown, found: unknown, path = ''): string[] {
  if (isObject(declared))
    return Object.entries(declared).flatMap(([name, value]) =>
      fieldDifferences(value, isObject(found) ? found[name] : undefined, path ? `${path}.${name}` : name),
    )
  if (meansDefault(declared)) return []
  const isSame = Array.isArray(declared)
    ? Array.isArray(found) &&
      found.length === declared.length &&
      declared.every((item, at) => fieldDifferences(item, found[at]).length === 0)
    : isSameScalar(declared, found)
  if (isSame) return []
  // Lists, such as HTTP headers, can be long or secret.
  if (Array.isArray(declared)) return [`${path} differs`]
  return [`${path} is ${found ?? 'not set'} instead of ${declared}`]
}
