import { existsSync } from 'node:fs'
import { messageOf } from '../../base/errors.ts'
import { backupIntervalMs } from '../../spec/backups.ts'
import { type ClusterSpec, ETCD_NAMES, type EtcdName } from '../../spec/types.ts'
import type { Backup } from '../../state/backups/backup.ts'
import { parseStoredCluster } from '../../state/store/declarations.ts'
import type { AgentEvent } from '../../state/store/events.ts'
import { keys } from '../../state/store/keys.ts'
import { command, selinuxFile } from '../command.ts'
import type { AgentContext } from '../context.ts'
import { forEach } from '../controller.ts'
import { recordEvent } from '../events/record.ts'
import type { ScheduledBackup } from '../tasks/backup.ts'
import { agentFiles, maxTaskMs, parseTaskResponse, taskNodeFlags } from '../tasks/protocol.ts'
import { sleepUnlessAborted } from '../tick.ts'

/** A starting cluster needs its CPUs for other things. */
const firstMs = 60_000
const pollIntervalMs = 60_000
/** Some state stores charge for each read of the cluster spec. */
const pollsPerRead = 5
const pruneEveryMs = 3_600_000

/**
 * While this master coordinates, backs up each etcd cluster that is due and prunes expired backups.
 * @action prune-backups
 */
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
      // A manual backup does not count, because it may be deleted in the meantime.
      if (due().length > 0)
        taken = (await backups.list(new Date(Date.now() - everyMs))).filter(({ manual }) => !manual)
      const work = due().map((etcd) => () => backUp(etcd, { etcd, manual: false }))
      if (backups.prune && performance.now() - prunedMs > pruneEveryMs) {
        prunedMs = performance.now()
        work.push(async () => {
          await runInTransientUnit('prune-backups', {})
        })
      }
      await forEach(work, (task) => task())
      // A failed copy is not retried, so its error stays reported until the next backup.
      if (work.length > 0) context.reportWaiting('backups', undefined)
    } catch (error) {
      context.reportWaiting('backups', messageOf(error))
    }
    await sleepUnlessAborted(pollIntervalMs, signal)
  }
  context.reportWaiting('backups', undefined)
}

/**
 * Takes a scheduled backup. @param question the request for the `backup` task, which differs between clouds
 * @action prune-backups
 */
export async function backUp(etcd: EtcdName, question: object): Promise<void> {
  const answer = await runInTransientUnit('backup', question).catch((error: unknown) => {
    recordEvent('BackupFailed', `could not back up etcd ${etcd}: ${messageOf(error)}`)
    throw error
  })
  const { evicted } = answer as ScheduledBackup
  if (evicted) recordEvent('BackupsEvicted', `deleted ${evicted.join(', ')} because disk space is low`)
  recordEvent('BackupTaken', backedUp(etcd))
  // The task fails unless the backup is verified and has reached the destination.
  if (etcd === 'main') void afterBackup.run().catch(() => {})
}

/** The agent's monitor sets it, and reports its failures. */
export const afterBackup = { run: async (): Promise<void> => {} }

const backedUp = (etcd: EtcdName): string => `backed up etcd ${etcd}`

/** When this machine last finished a scheduled backup, including its copy. Pure. */
export function lastCompleteBackupMs(events: readonly AgentEvent[]): number | undefined {
  const last = events.findLast(
    ({ reason, message }) => reason === 'BackupTaken' && message === backedUp('main'),
  )
  return last && Date.parse(last.at)
}

/** Returns at least the backups of the last two intervals. */
export const recentBackups = async (context: AgentContext): Promise<Backup[]> =>
  context.provider.backups.list(new Date(Date.now() - 2 * (await declaredIntervalMs(context))))

/** The current cluster spec, for fields that apply to running machines. */
export async function declaredNow({
  store,
  identity,
  cluster,
}: Pick<AgentContext, 'store' | 'identity' | 'cluster'>): Promise<ClusterSpec> {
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

/** Runs a task in a low-priority transient unit, so it yields CPU to the control plane and is accounted separately. */
export async function runInTransientUnit(task: string, question: object): Promise<unknown> {
  const input = JSON.stringify(question)
  // `--pipe` passes the agent's sockets over D-Bus, which Red Hat's SELinux policy does not allow. A scope inherits them.
  const mode = existsSync(selinuxFile) ? ['--scope'] : ['--pipe', '--wait']
  const unit = ['--quiet', ...mode, '--collect', '--nice=10']
  const program = [agentFiles.node, ...taskNodeFlags, process.argv[1] ?? '', task]
  const answer = await command('systemd-run', [...unit, ...program], { input, timeoutMs: maxTaskMs })
  const parsed = parseTaskResponse(answer, task)
  if ('error' in parsed) throw new Error(parsed.error.message)
  return parsed.answer
}
