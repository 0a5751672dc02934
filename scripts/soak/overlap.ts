/** Measures for how long a file runs next to another one. */
let running = 0
let lastChangeMs = 0
let overlapMs = 0

/** @returns all time so far in which several files ran */
function change(by: number): number {
  const nowMs = performance.now()
  if (running > 1) overlapMs += nowMs - lastChangeMs
  lastChangeMs = nowMs
  running += by
  return overlapMs
}

/** Call it when a file starts, and its result when that file ends. The result returns seconds. */
export function watchOverlap(): () => number {
  const beforeMs = change(1)
  return () => Math.round((change(-1) - beforeMs) / 1000)
}
