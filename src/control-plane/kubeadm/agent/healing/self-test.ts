import { messageOf } from '../../../../base/errors.ts'
import type { Link } from '../../../../core/healing/pool.ts'
import type { PoolAddress } from '../../host/settings.ts'
import type { HealingHost } from './healing-host.ts'

/** The self-test interval, normally and while a master needs a replacement. */
const everyMs = { usual: 30_000, needed: 2_000 }
/** A slower test counts as failed, and the previous result as stale. */
const timeoutMs = 15_000

/**
 * Repeats a test in the background, so that an unreachable host or a hung disk cannot block the loop.
 * @returns the last result, or `late` while the next one is overdue
 */
function repeated<T>(nowMs: () => number, test: () => Promise<T>, late: T): (isNeeded: boolean) => T {
  let last = { result: late, beganMs: Number.NEGATIVE_INFINITY }
  let runningSinceMs: number | undefined
  return (isNeeded) => {
    const atMs = nowMs()
    if (runningSinceMs === undefined && atMs - last.beganMs >= (isNeeded ? everyMs.needed : everyMs.usual)) {
      runningSinceMs = atMs
      void test().then((result) => {
        last = { result, beganMs: atMs }
        runningSinceMs = undefined
      })
    }
    const isOverdue =
      atMs - (runningSinceMs ?? atMs) > timeoutMs || atMs - last.beganMs > everyMs.usual + timeoutMs
    return isOverdue ? late : last.result
  }
}

interface SelfTest {
  isListening: boolean
  links: Record<string, Link> | undefined
  /** Why this spare could not run a member. */
  unfit: string | undefined
}

interface Circumstances {
  isNeeded: boolean
  isStandingBy: boolean
  /** It is a spare, and nothing is about to start etcd there. */
  mayListen: boolean
}

/**
 * Tests a host's peer connectivity, and a spare's disk and ports.
 *
 * A firewall reject looks the same as a closed port, so a spare has to listen to be tested. It listens only while a
 * master needs a replacement, because holding the ports keeps anyone else from starting etcd there.
 */
export function selfTester(
  others: readonly PoolAddress[],
  host: HealingHost,
): (circumstances: Circumstances) => Promise<SelfTest> {
  const testLinks = async (): Promise<Record<string, Link>> =>
    Object.fromEntries(
      await Promise.all(
        others.map(async ({ name, address }) => [name, await host.testLink(address).catch(() => 'silent')]),
      ),
    )
  const testDisk = (): Promise<string | undefined> =>
    host.testDisk().then(
      () => undefined,
      (error: unknown) => `it cannot write to its disk: ${messageOf(error)}`,
    )
  const links = repeated<SelfTest['links']>(host.nowMs, testLinks, undefined)
  const diskProblem = repeated(host.nowMs, testDisk, 'its disk write test has not finished')
  return async ({ isNeeded, isStandingBy, mayListen }) => {
    const portProblem = await host.listen(isNeeded && mayListen).then(
      () => undefined,
      (error: unknown) => `it cannot listen on the etcd ports: ${messageOf(error)}`,
    )
    return {
      isListening: isNeeded && mayListen && !portProblem,
      links: links(isNeeded),
      unfit: portProblem ?? (isStandingBy ? diskProblem(isNeeded) : undefined),
    }
  }
}
