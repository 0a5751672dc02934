import { randomUUID } from 'node:crypto'
import { InvalidInputError, messageOf } from '../../base/errors.ts'
import { type Report, warn } from '../../base/events.ts'
import { keyHistoryFile } from '../../control-plane/kubeadm/host/paths.ts'
import { type MasterFiles, masterFilesFormat } from '../../control-plane/kubeadm/manifests/master-files.ts'
import {
  type KeyHistory,
  keyHistoryFormat,
  keyHistoryIn,
} from '../../control-plane/kubeadm/pki/key-history.ts'
import { type Backup, byAge } from '../../state/backups/backup.ts'
import { lineagesOf, overlap } from '../../state/backups/lineage.ts'
import { type ClusterState, recordIn, unsealState } from '../../state/backups/state.ts'
import type { BackupSource } from '../../state/backups/store.ts'
import { genesisFormat } from '../../state/store/etcd-records.ts'
import { keys } from '../../state/store/keys.ts'
import { type RestoredFrom, restoredFromFormat } from '../../state/store/marks.ts'

// How `restore` starts a lineage, and chooses among those at a location. See `src/state/backups/lineage.ts`.

export interface FoundBackup {
  backup: Backup
  source: BackupSource
}

const nameOf = (keyOf: (cluster: string) => string): string => keyOf('').slice(keys.cluster('').length)

function masterIn(state: ClusterState): MasterFiles | undefined {
  const record = recordIn(state, keys.masterFiles)
  return record === undefined ? undefined : masterFilesFormat.parse(record, nameOf(keys.masterFiles))
}

function historyOn({ files }: MasterFiles): KeyHistory {
  const base64 = files.find(({ path }) => path === keyHistoryFile)?.base64
  return keyHistoryIn(base64 && Buffer.from(base64, 'base64').toString())
}

/** The records of a cluster that is restored from this backup. They have a new UUID. */
export function withNewLineage(state: ClusterState, from: Backup, uuid: string = randomUUID()): ClusterState {
  const restoredFrom = { uuid: from.uuid, takenAt: from.takenAt }
  const master = masterIn(state)
  if (master) {
    const history = keyHistoryFormat.write({ ...historyOn(master), uuid, restoredFrom })
    const files = [
      ...master.files.filter(({ path }) => path !== keyHistoryFile),
      { path: keyHistoryFile, mode: 0o600, uid: 0, gid: 0, base64: Buffer.from(history).toString('base64') },
    ]
    return { ...state, [nameOf(keys.masterFiles)]: masterFilesFormat.write({ ...master, files }) }
  }
  const name = nameOf((cluster) => keys.genesis(cluster, 'main'))
  const genesis = state[name]
  return {
    ...state,
    ...(genesis && { [name]: genesisFormat.write({ ...genesisFormat.parse(genesis, name), uuid }) }),
    [nameOf(keys.restoredFrom)]: restoredFromFormat.write(restoredFrom),
  }
}

/** Undefined for a cluster that was not restored, or was restored by a release before 0.4.0. */
function restoredFromIn(state: ClusterState): RestoredFrom | undefined {
  const [master, record] = [masterIn(state), recordIn(state, keys.restoredFrom)]
  if (master) return historyOn(master).restoredFrom
  return record === undefined ? undefined : restoredFromFormat.parse(record, nameOf(keys.restoredFrom))
}

/**
 * The newest backup may be that of a rehearsal, so only the operator can choose between clusters that diverged.
 * @param all the backups of etcd `main` under this cluster's name
 * @param state the copy of the state store in `newest`; undefined until it is decrypted
 * @throws InvalidInputError
 */
export function refuseDiverged(newest: Backup, all: readonly Backup[], state?: ClusterState): void {
  const lineages = lineagesOf(all)
  const own = lineages.find((lineage) => lineage.includes(newest)) ?? []
  const parent = state && restoredFromIn(state)
  const wentOn = ([last]: readonly Backup[]): boolean =>
    !!parent && last?.uuid === parent.uuid && last.takenAt > parent.takenAt
  const rivals = lineages.filter((other) => overlap(own, other) || wentOn(other))
  if (rivals.length === 0) return
  const describe = (lineage: readonly Backup[]): string => {
    const [first, last] = [lineage.at(-1), lineage[0]] as [Backup, Backup]
    return `  --backup ${last.uuid}/${last.id}  backups since ${first.takenAt}, ${last.keys} keys`
  }
  const problem = `Several clusters named ${newest.cluster} have different data here, as after a rehearsed restore. Their newest backups:`
  throw new InvalidInputError(
    [problem, ...[own, ...rivals].map(describe)].join('\n'),
    [],
    'Choose one with --backup.',
  )
}

/**
 * The keys in the newest backup of this cluster, or of one that was restored in its place, so that rotations and
 * revocations stay in effect. A rehearsal that ran at the same time is ignored.
 * @param all the backups of etcd `main` under this cluster's name
 */
export async function newerKeys(
  chosen: Backup,
  all: readonly FoundBackup[],
  privateKey: string,
  report: Report,
): Promise<ClusterState> {
  const open = async (backup: Backup): Promise<ClusterState> => {
    const sealed = await all.find((one) => one.backup === backup)?.source.state(backup)
    return unsealState(sealed ?? '', backup, privateKey)
  }
  const lineages = lineagesOf(all.map(({ backup }) => backup))
  let line = lineages.find((lineage) => lineage.includes(chosen)) ?? []
  for (const next of lineages.toReversed()) {
    const [[last], first] = [line, next.at(-1)]
    if (!last || !first || first.takenAt <= last.takenAt) continue
    // An unrelated cluster may have another backup key.
    const parent = await open(first).then(restoredFromIn, () => undefined)
    if (parent?.uuid === last.uuid) line = [...next, ...line]
  }
  for (const backup of line.filter((one) => byAge(one, chosen) < 0)) {
    try {
      return Object.fromEntries(Object.entries(await open(backup)).filter(([key]) => key.startsWith('pki/')))
    } catch (error) {
      warn(report, `${messageOf(error)}. Keys that were rotated out before it may become valid again.`)
    }
  }
  return {}
}
