import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../base/errors.ts'
import type { AgentContext } from '../context.ts'
import type { Ending } from '../instance-provider.ts'

const retryMs = 1_000

/**
 * Runs `leave` when the cloud is about to terminate this machine. If `leave` keeps failing, the cloud soon terminates
 * it anyway.
 */
export async function leaveInTime(
  { provider, reportWaiting }: AgentContext,
  leave: (ending: Ending) => Promise<void>,
): Promise<void> {
  const ending = await provider.ending?.()
  if (!ending) return
  const untilDone = async (action: () => Promise<void>): Promise<void> => {
    for (;;) {
      try {
        return await action()
      } catch (error) {
        reportWaiting('leaving', messageOf(error))
        await sleep(retryMs)
      }
    }
  }
  reportWaiting('leaving', 'the cloud is about to terminate this machine')
  await untilDone(() => leave(ending))
  await untilDone(ending.proceed)
}
