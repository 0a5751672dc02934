import { HoldfastError } from '../common/errors.ts'
import { checked, parseJson } from '../common/format.ts'
import { mapOf, string } from '../common/shape.ts'
import { secretsKeysFormat } from '../pki/secrets-keys.ts'
import { keys } from '../store/keys.ts'
import type { StateStore } from '../store/store.ts'
import type { Backup } from './backup.ts'
import { expiredBackups } from './retention.ts'
import { isNewerSeal, refuseNewerSeal, seal, unseal } from './seal.ts'

/** A cluster's records in the state store, by key without the cluster's name. */
export type ClusterState = Record<string, string>

/**
 * Everything that cannot be recreated. Locks, journals and heartbeats belong to machines and commands that no longer
 * exist.
 */
const parts = ['cluster.yaml', 'groups/', 'pki/', 'etcd/', 'seats/']

/** Encrypts a cluster's state for its operator. It can only be opened with this backup, whose snapshot it belongs to. */
export async function sealState(store: StateStore, backup: Backup, publicPem: string): Promise<string> {
  const prefix = keys.cluster(backup.cluster)
  const entriesOf = async (part: string) => {
    const key = prefix + part
    if (part.endsWith('/')) return store.entries(key)
    // Machines may read this key, but list only folders.
    const stored = await store.get(key)
    return stored ? [{ key, ...stored }] : []
  }
  const found = (await Promise.all(parts.map(entriesOf))).flat()
  const state: ClusterState = Object.fromEntries(
    found.map(({ key, value }) => [key.slice(prefix.length), value]),
  )
  refuseLostKeys(backup, state)
  return seal(publicPem, JSON.stringify(state), wordsAbout(backup))
}

/** The record with the keys for Secrets. */
export const secretsKeysIn = (state: ClusterState): string | undefined =>
  state[keys.secretsKeys('').slice(keys.cluster('').length)]

/** A rotation may end between the snapshot and this copy. The snapshot's Secrets could then never be read. */
function refuseLostKeys({ id, secretsKeys = [] }: Backup, state: ClusterState): void {
  const kept = secretsKeysFormat.tryParse(secretsKeysIn(state) ?? '', id)?.keys ?? []
  if (secretsKeys.every((name) => kept.some((key) => key.name === name))) return
  throw new HoldfastError('backup-not-taken', `The key for Secrets was replaced while ${id} was taken`, {
    remedy: 'Take another backup.',
  })
}

/** @throws HoldfastError `backup-key-wrong`, `backup-damaged`, `format-too-new` */
export function unsealState(sealed: string, backup: Backup, privatePem: string): ClusterState {
  refuseNewerSeal(sealed, `Backup ${backup.id}`)
  const opened = unseal(privatePem, sealed, wordsAbout(backup))
  if (opened === 'wrong-key') {
    throw new HoldfastError('backup-key-wrong', `Backup ${backup.id} is encrypted to another key`, {
      remedy:
        'Use --key with the private key of the home in which the cluster was created. `holdfast export backup-key` prints it there.',
      exitCode: 2,
    })
  }
  if (opened === 'damaged') {
    throw new HoldfastError(
      'backup-damaged',
      `The state store in backup ${backup.id} is damaged, or belongs to another backup`,
      { remedy: 'Use another copy of this folder, or an older backup with --backup.' },
    )
  }
  const state = Object.entries(checked(mapOf(string), parseJson(opened.text), `${backup.id}.state`))
  return Object.fromEntries(state.filter(([key]) => parts.some((part) => key.startsWith(part))))
}

/** The expired backups, except those whose copy of the state store comes from a newer release. */
export async function removableBackups(
  backups: readonly Backup[],
  stateOf: (backup: Backup) => Promise<string | undefined>,
): Promise<Backup[]> {
  const removable: Backup[] = []
  for (const backup of expiredBackups(backups, Date.now()))
    if (!isNewerSeal(await stateOf(backup))) removable.push(backup)
  return removable
}

const wordsAbout = ({ cluster, uuid, id, sha256 }: Backup): string => [cluster, uuid, id, sha256].join('\n')
