import { readFileSync } from 'node:fs'

const everyMs = 250
/** With less idle time than this, processes queue for the processors. */
const leastIdleShare = 0.1

/** Time that other guests of the same hardware took counts as busy. */
function sample(): { atMs: number; idle: number; all: number } {
  const [, ...ticks] = readFileSync('/proc/stat', 'utf8').split(/\s+/, 9).map(Number)
  const [, , , idle = 0, iowait = 0] = ticks
  return { atMs: Date.now(), idle: idle + iowait, all: ticks.reduce((sum, one) => sum + one, 0) }
}

/**
 * All machines share this host's processors, so one that starts can starve the others. Real machines do not.
 * @returns a function that ends the watch, and returns a test of whether they were saturated in a span of time
 */
export function watchProcessors(): () => (fromMs: number, toMs: number) => boolean {
  const samples = [sample()]
  const timer = setInterval(() => samples.push(sample()), everyMs).unref()
  return () => {
    clearInterval(timer)
    samples.push(sample())
    return (fromMs, toMs) => {
      const first = samples.findLast(({ atMs }) => atMs <= fromMs) ?? samples[0]
      const last = samples.find(({ atMs }) => atMs >= toMs) ?? samples.at(-1)
      return last.idle - first.idle < leastIdleShare * (last.all - first.all)
    }
  }
}
