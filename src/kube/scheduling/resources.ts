import type { PodSpec } from '../api/objects.ts'

/** By resource name. CPU is in millicores, so that sums are exact. */
export type Resources = Record<string, number>

const powers: Record<string, number> = { n: -3, u: -2, m: -1, k: 1, K: 1, M: 2, G: 3, T: 4, P: 5, E: 6 }

export function parseResources(quantities: Record<string, string | number> | undefined): Resources {
  const parsed: Resources = {}
  for (const name in quantities) {
    const [, digits, prefix = '', binary] =
      /^(.*?)(?:([numkKMGTPE])(i)?)?$/.exec(String(quantities[name])) ?? []
    const value = Number(digits) * (binary ? 1024 : 1000) ** (powers[prefix] ?? 0)
    // Kubernetes rounds up. The offset cancels floating-point error.
    parsed[name] = Math.ceil(value * (name.endsWith('cpu') ? 1000 : 1) - 1e-7) || 0
  }
  return parsed
}

export function combine(
  all: readonly Resources[],
  merge = (one: number, other: number) => one + other,
): Resources {
  const result: Resources = {}
  for (const one of all) for (const name in one) result[name] = merge(result[name] ?? 0, one[name] ?? 0)
  return result
}

/** What the scheduler reserves. A sidecar runs beside later init containers and the main ones. Omits zeros. */
export function requestsOf(spec: Partial<PodSpec>, field: 'requests' | 'limits' = 'requests'): Resources {
  const sidecars: Resources[] = []
  const phases = (spec.initContainers ?? []).map(({ resources, restartPolicy }) => {
    const own = parseResources(resources?.[field])
    const phase = combine([...sidecars, own])
    if (restartPolicy === 'Always') sidecars.push(own)
    return phase
  })
  const main = (spec.containers ?? []).map(({ resources }) => parseResources(resources?.[field]))
  const peak = combine([...phases, combine([...sidecars, ...main])], Math.max)
  const total = combine([
    { ...peak, ...parseResources(spec.resources?.[field]), pods: 1 },
    parseResources(spec.overhead),
  ])
  return Object.fromEntries(Object.entries(total).filter(([, amount]) => amount > 0))
}

/** What is left once `requests` is taken, in the scarcest of its resources. Negative if it does not fit. */
export function headroom(free: Resources, requests: Resources, units?: Resources): number {
  let least = Infinity
  for (const name in requests)
    least = Math.min(least, ((free[name] ?? 0) - (requests[name] ?? 0)) / (units?.[name] || 1))
  return least
}
