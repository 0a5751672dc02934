import { setTimeout as sleep } from 'node:timers/promises'

const leastGraceMs = 500

/**
 * The answers of hosts, without waiting until SSH gives up on those that are probably down. Such a host gets twice as long
 * as the others needed. Otherwise a slow connection would make a host that only lacks its etcd look dead.
 * @param isDown for each host, whether etcd or Kubernetes has given up on it
 * @param patience every host has at least this long
 */
export function withoutStragglers<T>(
  asked: readonly Promise<T>[],
  isDown: Promise<readonly boolean[]>,
  patience: Promise<unknown>,
): Promise<(T | string)[]> {
  const beganMs = performance.now()
  const tookMs = asked.map((one) =>
    one.then(
      () => performance.now() - beganMs,
      () => 0,
    ),
  )
  const givenUp = isDown.then(async (down) => {
    const slowestMs = Math.max(0, ...(await Promise.all(tookMs.filter((_, at) => !down[at]))))
    const leftMs = beganMs + slowestMs + Math.max(leastGraceMs, slowestMs) - performance.now()
    await Promise.all([patience, sleep(Math.max(0, leftMs), undefined, { ref: false })])
    return down
  })
  return Promise.all(
    asked.map((one, at) =>
      Promise.race([one, givenUp.then<T | string>((down) => (down[at] ? 'SSH does not answer' : one))]),
    ),
  )
}
