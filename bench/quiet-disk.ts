import { setTimeout as sleep } from 'node:timers/promises'
import { runCommand } from '../src/assets/command.ts'

const restMs = 3_000

/** Pending writes of the previous run would delay the first syncs of the next one. */
export async function quietDisk(): Promise<void> {
  await runCommand('sync', [], { timeoutMs: 120_000 })
  await sleep(restMs)
}
