import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../common/errors.ts'
import type { AgentContext } from './context.ts'
import { stopForGood } from './stopped.ts'

const retryMs = 1_000

/**
 * If the cloud is about to end this master, it stops first: the apiserver completes its requests, and etcd hands its
 * leadership to another member. If anything fails, the cloud does not wait much longer.
 */
export async function leaveInTime({ surroundings, say }: AgentContext): Promise<void> {
  const proceed = await surroundings.ending?.()
  if (!proceed) return
  for (;;) {
    try {
      say('leaving', 'the cloud is about to terminate this machine')
      await stopForGood()
      return await proceed()
    } catch (error) {
      say('leaving', messageOf(error))
      await sleep(retryMs)
    }
  }
}
