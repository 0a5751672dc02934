const unitsMs: Record<string, number> = { h: 3_600_000, m: 60_000, s: 1_000, ms: 1 }

/** Parses a duration in a component's flag, such as `1h30m0s`. Undefined if there is none. Pure. */
export function goDurationMs(text = ''): number | undefined {
  const parts = [...text.matchAll(/([\d.]+)(ms|[hms])/g)]
  return (
    parts.reduce((sum, [, count, unit = '']) => sum + Number(count) * (unitsMs[unit] ?? 0), 0) || undefined
  )
}
