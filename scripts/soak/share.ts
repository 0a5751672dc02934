/** Splits the time evenly between the files that run. */
let running = 0
let lastChangeMs = 0
let shareMs = 0

/** @returns the time, and the share of a file that would have run all the time */
function change(by: number): { atMs: number; shareMs: number } {
  const atMs = performance.now()
  if (running > 0) shareMs += (atMs - lastChangeMs) / running
  lastChangeMs = atMs
  running += by
  return { atMs, shareMs }
}

/** Call it when a file starts, and its result when that file ends. `ownSeconds` is the file's share of `seconds`. */
export function watchShare(): () => { seconds: number; ownSeconds: number } {
  const start = change(1)
  return () => {
    const end = change(-1)
    return {
      seconds: Math.ceil((end.atMs - start.atMs) / 1000),
      ownSeconds: Math.ceil((end.shareMs - start.shareMs) / 1000),
    }
  }
}
