import { setTimeout as sleep } from 'node:timers/promises'
import { type Backup, backupEveryMs } from '../backups/backup.ts'
import { messageOf } from '../common/errors.ts'
import { ETCD_NAMES, type EtcdName } from '../spec/types.ts'
import { command } from './command.ts'
import type { AgentContext } from './context.ts'
import { forEach } from './controller.ts'
import { parseTaskAnswer } from './task-protocol.ts'

/** A starting cluster needs its CPUs for other things. */
const firstMs = 60_000
const lookEveryMs = 60_000
const pruneEveryMs = 3_600_000
const timeoutMs = 30 * 60_000

/** While this master has the duties, it backs up each etcd whose newest backup is old, and removes expired ones. */
export async function keepBackups(context: AgentContext, signal: AbortSignal): Promise<void> {
  const { backups } = context.surroundings
  const rest = (ms: number): Promise<void> => sleep(ms, undefined, { signal }).catch(() => {})
  let taken: Backup[] = []
  let prunedMs = Number.NEGATIVE_INFINITY
  const due = (): EtcdName[] => ETCD_NAMES.filter((etcd) => isDue(taken, etcd, Date.now()))
  await rest(firstMs)
  while (!signal.aborted) {
    try {
      // A list may cost money, and while the known backups are recent it would change nothing.
      if (due().length > 0) taken = await backups.list(new Date(Date.now() - backupEveryMs))
      await forEach(due(), (etcd) => runApart('backup', { etcd, manual: false }))
      if (backups.prune && performance.now() - prunedMs > pruneEveryMs) {
        prunedMs = performance.now()
        await runApart('prune-backups', {})
      }
      context.say('backups', undefined)
    } catch (error) {
      context.say('backups', messageOf(error))
    }
    await rest(lookEveryMs)
  }
}

/** Backups from the future do not count: a machine with a wrong clock took them. */
export function isDue(backups: readonly Backup[], etcd: EtcdName, nowMs: number): boolean {
  const ages = backups.filter((one) => one.etcd === etcd).map(({ takenAt }) => nowMs - Date.parse(takenAt))
  return !ages.some((ms) => Math.abs(ms) < backupEveryMs)
}

/** In a unit of its own, it takes no CPU time from the control plane and does not count as the agent's usage. */
async function runApart(task: 'backup' | 'prune-backups', question: object): Promise<void> {
  const input = JSON.stringify(question)
  const unit = ['--quiet', '--pipe', '--wait', '--collect', '--nice=10']
  const program = [process.execPath, process.argv[1] ?? '', task]
  const answer = await command('systemd-run', [...unit, ...program], { input, timeoutMs })
  const said = parseTaskAnswer(answer, task)
  if ('error' in said) throw new Error(said.error.message)
}
