import { HoldfastError } from '../common/errors.ts'
import { keys } from '../store/keys.ts'
import type { StateStore } from '../store/store.ts'
import type { Backup } from './backup.ts'
import { seal, unseal } from './seal.ts'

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
  return seal(publicPem, JSON.stringify(state), wordsAbout(backup))
}

/** @throws HoldfastError `backup-key-wrong`, `backup-damaged` */
export function unsealState(sealed: string, backup: Backup, privatePem: string): ClusterState {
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
  const state = Object.entries(JSON.parse(opened.text) as ClusterState)
  return Object.fromEntries(state.filter(([key]) => parts.some((part) => key.startsWith(part))))
}

const wordsAbout = ({ cluster, uuid, id, sha256 }: Backup): string => [cluster, uuid, id, sha256].join('\n')
