import type { Backup, OnNewer } from '../backups/backup.ts'
import { backupFolder } from '../backups/folder.ts'
import { backupPrivateKey } from '../backups/operator-key.ts'
import { refuseNewerSeal } from '../backups/seal.ts'
import { unsealState } from '../backups/state.ts'
import { HoldfastError } from '../common/errors.ts'
import { isTooNew } from '../common/format.ts'
import { ensureClusterPki } from '../pki/cluster-pki.ts'
import { secretsKeysFormat } from '../pki/secrets-keys.ts'
import { rankCopies } from '../quorum/recovery.ts'
import { keys } from '../store/keys.ts'
import { backupsOf } from './backup-store.ts'
import { clusterNotMade } from './credentials.ts'
import { openJournal } from './journal.ts'
import { withOperationLock } from './lock.ts'
import type { Operation } from './operation.ts'
import { fetchBackup } from './own-etcd.ts'
import { bringBack, change, wholeAgainMs } from './recover.ts'
import { copyOfBackup, findWhatIsLeft, type WhatIsLeft } from './surviving-data.ts'
import { validateCluster } from './validate.ts'

export interface RestorePlan {
  backup: Backup
  /** Otherwise it belongs to an earlier cluster with the same name. */
  isOwn: boolean
  /** Writes since the backup, which would be lost; undefined if there is nothing to compare it with. */
  lostWrites: number | undefined
  /** The state with the backup as the source. */
  left: WhatIsLeft
}

/**
 * What restoring a backup would do. Changes nothing.
 * @throws HoldfastError `backup-not-found`, `backup-damaged`
 */
export async function planRestore(
  operation: Operation,
  cluster: string,
  id: string,
  gone?: readonly string[],
): Promise<RestorePlan> {
  const store = await backupsOf(operation, cluster)
  const refuseIfMeant: OnNewer = (newer) => {
    if (newer.id === id) throw newer.error
  }
  const listed = await store.list(cluster, refuseIfMeant, { id })
  const backup = listed.find((one) => one.id === id) ?? (await fetchBackup(operation, cluster, id))
  if (!backup) {
    throw new HoldfastError('backup-not-found', `There is no backup ${id} of ${cluster}`, {
      remedy: `\`holdfast etcd backups ${cluster}\` lists them.`,
      exitCode: 2,
    })
  }
  refuseNewerSeal(await store.state(backup), `Backup ${id}`)
  await store.verify(backup)
  const left = await findWhatIsLeft(operation, cluster, undefined, gone)
  const isOwn = backup.uuid === left.etcds.find(({ etcd }) => etcd === 'main')?.genesis.uuid
  const copies = left.etcds.find(({ etcd }) => etcd === backup.etcd)?.copies ?? []
  const [newest] = rankCopies(copies.filter(({ kind }) => kind !== 'backup'))
  const isComparable = isOwn && newest?.generation === backup.generation
  return {
    backup,
    isOwn,
    lostWrites: isComparable ? Math.max(0, newest.index - backup.index) : undefined,
    left: rebuildFrom(left, backup),
  }
}

/** The same state, with the decision to rebuild one etcd cluster from a backup, whatever else is left. */
export function rebuildFrom(left: WhatIsLeft, backup: Backup): WhatIsLeft {
  const present = left.etcds.find(({ etcd }) => etcd === backup.etcd)
  if (!present) throw clusterNotMade(left.cluster)
  const generation =
    Math.max(present.genesis.generation, ...present.copies.map((copy) => copy.generation)) + 1
  const reason = `etcd ${backup.etcd} is restored from ${backup.id}`
  const decision = { do: 'rebuild', from: copyOfBackup(backup), generation, reason } as const
  return { ...left, etcds: [{ ...present, decision }] }
}

/**
 * Replaces the data of one etcd cluster with a backup. Members continue as the next generation, so that old data
 * cannot come back. If it is killed while data is being exchanged, `recover` or the same command completes it.
 */
export async function restoreBackup(
  operation: Operation,
  cluster: string,
  id: string,
  gone?: readonly string[],
): Promise<void> {
  await withOperationLock(operation, cluster, async (lock) => {
    const plan = await planRestore(operation, cluster, id, gone)
    const { left } = plan
    const journal = await openJournal(operation.store, cluster, 'restore')
    try {
      await adoptSecretsKeys(operation, plan)
      await bringBack(operation, left, lock)
      await registerNodes(left)
      await journal.end()
    } catch (error) {
      await journal.end(error).catch(() => {})
      throw error
    }
  })
  await validateCluster(operation, cluster, { waitMs: wholeAgainMs, mustPass: true })
}

/**
 * The backup's Secrets may need keys that the cluster does not have: it may be of an earlier cluster, or older than a
 * rotation. Agents write all keys to their machines when they start again.
 */
async function adoptSecretsKeys(operation: Operation, { backup, isOwn }: RestorePlan): Promise<void> {
  const { store } = operation
  const text = await secretsKeysOf(operation, backup).catch((error: unknown) => {
    if (!isOwn || isTooNew(error) || !(error instanceof HoldfastError)) throw error
    const message = `${error.message}. Secrets in the backup can only be read if their key has not been replaced since`
    operation.report({ type: 'warning', message })
    return undefined
  })
  if (text === undefined) return
  const former = secretsKeysFormat.tryParse(text, `The key for the Secrets in backup ${backup.id}`)
  if (!former) {
    throw new HoldfastError(
      'secrets-key-damaged',
      `The key for the Secrets in backup ${backup.id} of ${backup.cluster} is damaged`,
      { remedy: 'Use another copy of the backups, or another backup.' },
    )
  }
  await ensureClusterPki(store, backup.cluster)
  await change(store, keys.secretsKeys(backup.cluster), secretsKeysFormat, (present) => {
    const more = former.keys.filter(({ name }) => !present.keys.some((key) => key.name === name))
    return { ...present, keys: [...present.keys, ...more] }
  })
}

/** Older backups have them in plain text. */
async function secretsKeysOf(operation: Operation, backup: Backup): Promise<string | undefined> {
  const { home } = operation
  const sealed = await (await backupsOf(operation, backup.cluster)).state(backup)
  if (sealed === undefined) return backupFolder(home).secretsKeys(backup)
  const state = unsealState(sealed, backup, await backupPrivateKey(home))
  return state[keys.secretsKeys(backup.cluster).slice(keys.cluster(backup.cluster).length)]
}

/** kubelet only registers its node when it starts, and the backup may not contain the node. Pods keep running. */
async function registerNodes({ cloud, cluster }: WhatIsLeft): Promise<void> {
  const { machines } = await cloud.observe(cluster)
  const running = machines.filter(({ state }) => state === 'running')
  await Promise.all(
    running.map(async ({ id }) => (await cloud.host(id)).run(['systemctl', 'try-restart', 'kubelet'])),
  )
}
