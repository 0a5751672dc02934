import { mkdtemp, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { HoldfastError, lastLine } from '../../../base/errors.ts'
import { type Report, silent, warn, withoutRepeats } from '../../../base/events.ts'
import { failureIn } from '../../../base/exec/facts.ts'
import type { Host } from '../../../base/exec/host.ts'
import { sha256OfFile } from '../../../base/exec/local.ts'
import { download } from '../../../base/exec/remote-files.ts'
import { parseJson } from '../../../base/format.ts'
import { isObject } from '../../../base/shape.ts'
import { makeFolder } from '../../../base/system/files.ts'
import type { Home } from '../../../base/system/home.ts'
import { timeLimitMs } from '../../../base/time-limit.ts'
import {
  type Backup,
  byAge,
  failOnUnreadable,
  filesOf,
  ignoreUnreadable,
  type OnUnreadable,
  parseListed,
} from '../../../state/backups/backup.ts'
import { backupFolder } from '../../../state/backups/folder.ts'
import { type BackupStore, refuseDamagedFile } from '../../../state/backups/store.ts'
import type { BackupRequest } from '../agent/backups/backup.ts'
import { backupsFolder, stateFolder } from '../host/paths.ts'
import { parsePrinted, printing, readFiles } from '../host/read-files.ts'
import type { StepContext } from '../steps/step-context.ts'

/** A backup on a master's disk. */
interface RemoteBackup {
  backup: Backup
  host: Host
  folder: string
  /** It was taken under the cluster's current name, so its copy of the state can be decrypted. */
  hasState: boolean
}

const listScript = `${printing}
for path in $(find -H "$1" -name lost+found -prune -o -name 'main-*.json' -print); do file "$path"; done`

async function backupsOn(
  host: Host,
  cluster: string,
  root: string,
  onUnreadable: OnUnreadable,
): Promise<RemoteBackup[]> {
  const { stdout, stderr } = await host.run(['sh', '-c', listScript, 'sh', root])
  // The newest backup may be in the unreadable part, but the others may be all that is left.
  const failure = failureIn(stderr)
  if (failure) {
    const error = new HoldfastError('host-command-failed', `Cannot list ${root} on ${host.name}: ${failure}`)
    onUnreadable({ id: host.name, cluster, error })
  }
  return [...parsePrinted(stdout)].flatMap(([path, text]) => {
    const record = parseJson(text)
    const backup = parseListed(
      cluster,
      /([^/]*)\.json$/.exec(path)?.[1] ?? '',
      record,
      `${path} on ${host.name}`,
      onUnreadable,
    )
    return backup
      ? { backup, host, folder: dirname(path), hasState: isObject(record) && record.cluster === cluster }
      : []
  })
}

const stateOf = async ({ backup, host, folder, hasState }: RemoteBackup): Promise<string | undefined> => {
  const path = `${folder}/${filesOf(backup).state}`
  return hasState ? (await readFiles(host, [path])).get(path) : undefined
}

/** Downloads and verifies the snapshot under the Holdfast home directory, so that it can be moved into its backups. */
async function withDownload<T>(
  home: Pick<Home, 'dir'>,
  { backup, host, folder }: RemoteBackup,
  use: (file: string, sha256: string) => Promise<T>,
): Promise<T> {
  makeFolder(home.dir)
  const scratch = await mkdtemp(join(home.dir, 'backup-'))
  const [file, remote] = [join(scratch, 'snapshot'), `${folder}/${filesOf(backup).snapshot}`]
  try {
    await download(host, remote, file, { compresses: !backup.encrypted })
    const sha256 = await sha256OfFile(file)
    refuseDamagedFile(backup, sha256, `${remote} on ${host.name}`)
    return await use(file, sha256)
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
}

/** The backups in the Holdfast home directory, plus scheduled ones on reachable masters. Agents prune their own. */
export function backupsOfHosts(
  home: Pick<Home, 'dir'>,
  masters: readonly Host[],
  report: Report = silent,
): BackupStore {
  const reportOnce = withoutRepeats(report, Date.now)
  const own = backupFolder(home)
  const remote = new Map<string, RemoteBackup>()
  const keyOf = ({ uuid, id }: Backup): string => `${uuid}/${id}`
  /** Another instance may have listed it. */
  async function whereIs(backup: Backup): Promise<RemoteBackup | undefined> {
    if (backup.onMaster && !remote.has(keyOf(backup))) await store.list(backup.cluster, ignoreUnreadable)
    return remote.get(keyOf(backup))
  }
  const store: BackupStore = {
    ...own,
    async list(cluster, onUnreadable = failOnUnreadable) {
      const here = await own.list(cluster, onUnreadable)
      const asked = masters.map((host) =>
        backupsOn(host, cluster, backupsFolder, onUnreadable).catch((error: unknown) => {
          if (!(error instanceof HoldfastError && error.code.startsWith('host-'))) throw error
          const message = `Cannot list ${backupsFolder} on ${host.name}: ${lastLine(error.message)}`
          if (error.code === 'host-command-failed')
            onUnreadable({ id: host.name, cluster, error: new HoldfastError(error.code, message) })
          // Only a warning, because a lost or reinstalled master must not block a restore.
          else if (onUnreadable !== ignoreUnreadable) warn(reportOnce, message)
          return []
        }),
      )
      const there = (await Promise.all(asked))
        .flat()
        .filter(({ backup }) => !here.some((one) => keyOf(one) === keyOf(backup)))
      // Two masters may take a backup in the same second.
      const distinct = [...new Map(there.map((one) => [keyOf(one.backup), one]))]
      for (const [key, one] of distinct) remote.set(key, one)
      return [...here, ...distinct.map(([, { backup, host }]) => ({ ...backup, onMaster: host.name }))].sort(
        byAge,
      )
    },
    async remove(backup) {
      const found = await whereIs(backup)
      if (!found) return own.remove(backup)
      const { record, state, snapshot } = filesOf(backup)
      await found.host.run([
        'rm',
        '-f',
        ...[record, state, snapshot].map((name) => `${found.folder}/${name}`),
      ])
    },
    async verify(backup) {
      const found = await whereIs(backup)
      if (!found) return own.verify(backup)
      const path = `${found.folder}/${filesOf(backup).snapshot}`
      const { stdout } = await found.host.run(['sh', '-c', '[ ! -f "$1" ] || sha256sum <"$1"', 'sh', path], {
        timeoutMs: timeLimitMs(backup.sizeBytes),
      })
      refuseDamagedFile(backup, stdout.split(' ')[0] || undefined, `${path} on ${found.host.name}`)
    },
    async withSnapshot(backup, use) {
      const found = await whereIs(backup)
      return found ? withDownload(home, found, use) : own.withSnapshot(backup, use)
    },
    async state(backup) {
      const found = await whereIs(backup)
      return found ? stateOf(found) : own.state(backup)
    },
  }
  return store
}

/** Files that a killed command leaves here are removed by the first backup a day later. */
const outbox = `${stateFolder}/backup-outbox`

/** Takes a backup on a master and moves it to the Holdfast home directory. */
export async function fetchNewBackup(
  { agents }: StepContext,
  home: Pick<Home, 'dir'>,
  host: Host,
  request: BackupRequest,
): Promise<Backup> {
  await host.run(['find', outbox, '-type', 'f', '-mmin', '+1440', '-delete']).catch(() => {})
  const backup = await agents.run(host, 'backup', { ...request, folder: outbox })
  const found = { backup, host, folder: `${outbox}/${backup.cluster}/${backup.uuid}`, hasState: true }
  try {
    const state = await stateOf(found)
    await withDownload(home, found, (file, sha256) => backupFolder(home).add(backup, file, state, sha256))
    return backup
  } finally {
    await host
      .run(['rm', '-f', ...Object.values(filesOf(backup)).map((name) => `${found.folder}/${name}`)])
      .catch(() => {})
    await host.run(['find', outbox, '-type', 'd', '-empty', '-delete']).catch(() => {})
  }
}
