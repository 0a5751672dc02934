/** Splits the time evenly between the files that run. */
let running = 0
let lastChangeMs = 0
let shareMs = 0

/** @returns the share of a file that would have run all the time */
function change(by: number): number {
  const nowMs = performance.now()
  if (running > 0) shareMs += (nowMs - lastChangeMs) / running
  lastChangeMs = nowMs
  running += by
  return shareMs
}

/** Call it when a file starts, and its result when that file ends. The result returns the file's share in seconds. */
export function watchShare(): () => number {
  const beforeMs = change(1)
  return () => Math.ceil((change(-1) - beforeMs) / 1000)
}
