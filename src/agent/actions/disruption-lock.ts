import { setTimeout as sleep } from 'node:timers/promises'
import type { HeldLock, StoreLock } from '../../state/store/lock.ts'

/** Lets agents disrupt only one working master at a time. */
export interface DisruptionLock {
  /** @returns why this master must wait. One that does not work needs no lock, because it has nothing to lose. */
  acquire(): Promise<string | undefined>
  /** Returns immediately. While this master does not work, the others keep waiting. */
  releaseOnceWorking(): void
}

/** A master that has died loses the lock after this time. */
export const disruptionTermMs = 10 * 60_000

/** Load balancers need time to use a restarted apiserver again. */
const defaultPace = { everyMs: 5_000, healthyChecks: 4 }

/** @param works whether this master serves the API */
export function disruptionLock(
  lock: StoreLock,
  works: () => Promise<boolean>,
  { everyMs, healthyChecks } = defaultPace,
): DisruptionLock {
  let held: HeldLock | undefined
  let isBusy = false

  async function release(own: HeldLock): Promise<void> {
    for (let healthy = 0; healthy < healthyChecks; ) {
      await sleep(everyMs)
      healthy = (await works().catch(() => false)) ? healthy + 1 : 0
      if (healthy === 0 && !(await own.renew().catch(() => true))) return
    }
    // If this fails, the lock expires.
    await own.release().catch(() => {})
  }

  return {
    async acquire() {
      if (!(await works())) return undefined
      if (isBusy) return 'this master has just been disrupted'
      const outcome = await lock.acquire()
      if (!outcome.acquired) return `${outcome.heldBy} has not recovered from its own disruption`
      held = outcome.lock
      isBusy = true
      return undefined
    },
    releaseOnceWorking() {
      if (held)
        void release(held).then(() => {
          isBusy = false
        })
      held = undefined
    },
  }
}
