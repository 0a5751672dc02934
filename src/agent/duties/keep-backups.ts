import { messageOf } from '../../base/errors.ts'
import { backupIntervalMs } from '../../spec/backups.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import { ETCD_NAMES, type EtcdName } from '../../spec/types.ts'
import type { Backup } from '../../state/backups/backup.ts'
import { parseStoredCluster } from '../../state/store/declarations.ts'
import { keys } from '../../state/store/keys.ts'
import { command } from '../command.ts'
import type { AgentContext } from '../context.ts'
import { forEach } from '../controller.ts'
import { recordEvent } from '../events/record.ts'
import type { ScheduledBackup } from '../tasks/backup.ts'
import { longestTaskMs, parseTaskAnswer, taskNodeFlags } from '../tasks/protocol.ts'
import { sleepUnlessAborted } from '../tick.ts'

/** A starting cluster needs its CPUs for other things. */
const firstMs = 60_000
const pollIntervalMs = 60_000
/** Some state stores charge for each read of the declaration. */
const pollsPerRead = 5
const pruneEveryMs = 3_600_000

/** While this master has the duties, it backs up each etcd whose newest backup is old, and removes expired ones. */
export async function keepBackups(context: AgentContext, signal: AbortSignal): Promise<void> {
  const { backups } = context.provider
  let taken: Backup[] = []
  let prunedMs = Number.NEGATIVE_INFINITY
  let everyMs = backupIntervalMs(context.cluster.spec)
  let polls = 0
  await sleepUnlessAborted(firstMs, signal)
  while (!signal.aborted) {
    try {
      if (polls++ % pollsPerRead === 0) everyMs = await declaredIntervalMs(context)
      const due = (): EtcdName[] => ETCD_NAMES.filter((etcd) => isDue(taken, etcd, Date.now(), everyMs))
      // Listing may cost money, and is unnecessary while the known backups are recent.
      if (due().length > 0) taken = await backups.list(new Date(Date.now() - everyMs))
      const work = due().map((etcd) => () => backUp(etcd, { etcd, manual: false }))
      if (backups.prune && performance.now() - prunedMs > pruneEveryMs) {
        prunedMs = performance.now()
        work.push(async () => {
          await runApart('prune-backups', {})
        })
      }
      await forEach(work, (task) => task())
      // A backup whose copy failed is not repeated, so the reason stays until the next one.
      if (work.length > 0) context.reportWaiting('backups', undefined)
    } catch (error) {
      context.reportWaiting('backups', messageOf(error))
    }
    await sleepUnlessAborted(pollIntervalMs, signal)
  }
  context.reportWaiting('backups', undefined)
}

/** Takes a scheduled backup. @param question of the task `backup`, which differs between clouds */
export async function backUp(etcd: EtcdName, question: object): Promise<void> {
  const answer = await runApart('backup', question).catch((error: unknown) => {
    recordEvent('BackupFailed', `could not back up etcd ${etcd}: ${messageOf(error)}`)
    throw error
  })
  const { evicted } = answer as ScheduledBackup
  if (evicted)
    recordEvent('BackupsEvicted', `the disk is short of space, so it deleted ${evicted.join(', ')}`)
  recordEvent('BackupTaken', `backed up etcd ${etcd}`)
}

/** Returns at least the backups of the last two intervals. */
export const recentBackups = async (context: AgentContext): Promise<Backup[]> =>
  context.provider.backups.list(new Date(Date.now() - 2 * (await declaredIntervalMs(context))))

/** The declaration as it is now, for fields that apply to running machines. */
export async function declaredNow({ store, identity, cluster }: AgentContext): Promise<ClusterSpec> {
  const { key, stored } = await store.recall(keys.clusterSpec(identity.cluster))
  return stored ? parseStoredCluster(stored.value, key) : cluster
}

const declaredIntervalMs = async (context: AgentContext): Promise<number> =>
  backupIntervalMs((await declaredNow(context)).spec)

/** Backups from the future do not count: a machine with a wrong clock took them. */
export function isDue(backups: readonly Backup[], etcd: EtcdName, nowMs: number, everyMs: number): boolean {
  const ages = backups.filter((one) => one.etcd === etcd).map(({ takenAt }) => nowMs - Date.parse(takenAt))
  return !ages.some((ms) => Math.abs(ms) < everyMs)
}

/** Runs a task in its own unit, where it takes no CPU from the control plane and is not counted as the agent's. */
export async function runApart(task: string, question: object): Promise<unknown> {
  const input = JSON.stringify(question)
  const unit = ['--quiet', '--pipe', '--wait', '--collect', '--nice=10']
  const program = [process.execPath, ...taskNodeFlags, process.argv[1] ?? '', task]
  const answer = await command('systemd-run', [...unit, ...program], { input, timeoutMs: longestTaskMs })
  const parsed = parseTaskAnswer(answer, task)
  if ('error' in parsed) throw new Error(parsed.error.message)
  return parsed.answer
}
