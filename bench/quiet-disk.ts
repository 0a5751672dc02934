import { setTimeout as sleep } from 'node:timers/promises'
import { runCommand } from '../src/assets/command.ts'

const restMs = 3_000

/** Pending writes of the previous run would delay the first syncs of the next one. */
export async function quietDisk(): Promise<void> {
  await runCommand('sync', [], { timeoutMs: 120_000 })
  await sleep(restMs)
}

/** The seconds that `action` takes on a quiet disk. */
export async function timed(action: () => Promise<unknown>): Promise<number> {
  await quietDisk()
  const beganMs = performance.now()
  await action()
  return (performance.now() - beganMs) / 1000
}
