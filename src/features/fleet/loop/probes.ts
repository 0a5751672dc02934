import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../../base/errors.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import { readinessPath } from '../../../kube/balancer/render.ts'
import type { Member } from '../decide.ts'
import { apiThrough, type MemberAccess } from '../member-access.ts'

const everyMs = 1_000
const timeoutMs = 2_000

/** Polls one member every second, independently, so that an unreachable member delays no other. */
export interface Probe {
  api(): KubeApi
  times(): Pick<Member, 'silentMs' | 'steadyMs'>
  /** Why the last probe failed. Undefined before the first has ended; empty if it succeeded. */
  problem(): string | undefined
  use(access: MemberAccess): void
  stop(): void
}

export function startProbe(first: MemberAccess, onAnswer: () => void): Probe {
  let [access, api] = [first, apiThrough(first, timeoutMs)]
  // Nothing is known about the time before, so the member counts as neither long silent nor long steady.
  let [answeredAt, failedAt] = [performance.now(), performance.now()]
  let isStopped = false
  let problem: string | undefined
  void (async () => {
    while (!isStopped) {
      const pause = sleep(everyMs)
      try {
        await api.rawGet(readinessPath)
        answeredAt = performance.now()
        problem = ''
        onAnswer()
      } catch (error) {
        problem = messageOf(error)
        failedAt = performance.now()
      }
      await pause
    }
  })()
  return {
    api: () => api,
    problem: () => problem,
    times: () => ({ silentMs: performance.now() - answeredAt, steadyMs: performance.now() - failedAt }),
    use(next) {
      if (next.token === access.token) return
      // A request may be under way.
      setTimeout(api.close, timeoutMs)
      access = next
      api = apiThrough(next, timeoutMs)
    },
    stop() {
      isStopped = true
      api.close()
    },
  }
}
