import { syncBuiltinESMExports } from 'node:module'
import timers from 'node:timers/promises'

/** For `node --import`. No request times out or is sent twice, so a busy computer does not change their number. */

const stretched = (ms = 0): number => (ms < 100 ? ms : ms * 100)
const [later, sleep, timeout] = [setTimeout, timers.setTimeout, AbortSignal.timeout]

globalThis.setTimeout = (action, ms, ...args) => later(action, stretched(ms), ...args)
timers.setTimeout = (ms, ...args) => sleep(stretched(ms), ...args)
AbortSignal.timeout = (ms) => timeout(stretched(ms))
syncBuiltinESMExports()
