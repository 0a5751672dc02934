import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readLogEnd } from '../../etcd/wal.ts'
import { download } from '../../hosts/download.ts'
import type { Host } from '../../hosts/host.ts'
import { majority } from '../../quorum/majority.ts'
import { revisionsPerGeneration } from '../../quorum/records.ts'
import type { FolderCopy } from '../own-etcd.ts'
import { clusterUuid, copiedTools, findManifest, recoveryFolder, removeTools } from './etcd-tools.ts'

/** A master's etcd as its files describe it, whether or not it runs. */
export interface Seat {
  host: Host
  /** The cluster's ID. */
  uuid: string
  /** The member's ID. */
  name: string
  peerUrl: string
  dataFolder: string
  /** A recovery stopped static pods and did not start all of them again. */
  isStopped: boolean
}

/** Every rebuild raises revisions, so they also tell the generation. */
const generationOf = (revision: number): number => Math.floor(revision / revisionsPerGeneration) + 1

const seatScript = `${findManifest}
[ -n "$manifest" ] || exit 0
${clusterUuid}
for name in name initial-advertise-peer-urls data-dir; do flag $name; done
cd ${recoveryFolder} 2>/dev/null || exit 0
for file in *.yaml; do [ ! -f "$file" ] || [ -f "../manifests/$file" ] || { echo stopped; break; }; done`

/** Undefined if there never was a member on this host. */
export async function seatOn(host: Host): Promise<Seat | undefined> {
  const { stdout } = await host.run(['sh', '-c', seatScript])
  const [uuid = '', name = '', peerUrl = '', dataFolder = '', stopped] = stdout.split('\n')
  return dataFolder ? { host, uuid, name, peerUrl, dataFolder, isStopped: stopped === 'stopped' } : undefined
}

/** Lines of revision and folder. Data is set aside by a recovery, or when a master leaves. */
const copiesScript = `${copiedTools}
revision_in() { timeout 5 etcdutl snapshot status "$1" -w fields 2>/dev/null | field Revision; }
for folder in "$1" $(ls -dt "$1"/set-aside-* /var/lib/holdfast/etcd-2* 2>/dev/null | head -n 3); do
  [ -d "$folder/member/wal" ] || continue
  db=$folder/member/snap/db
  if [ "$folder" = "$1" ] && pgrep -x etcd >/dev/null; then
    # A running member locks its file.
    revision=$(etcdctl --command-timeout=5s endpoint status -w fields 2>/dev/null | field Revision)
    [ -n "$revision" ] || { cp "$db" $tools/db; revision=$(revision_in $tools/db); }
  else revision=$(revision_in "$db")
  fi
  echo "\${revision:-0} $folder"
done
${removeTools}`

/** All data on this host that could bring etcd back. */
export async function copiesOn({ host, dataFolder }: Seat): Promise<FolderCopy[]> {
  const { stdout } = await host.run(['sh', '-c', copiesScript, 'sh', dataFolder])
  const copies: FolderCopy[] = []
  for (const [, revision, folder = ''] of stdout.matchAll(/^(\d+) (.+)$/gm)) {
    const log = await withLog(host, folder, (local) => readLogEnd(local))
    if (!log) continue
    const kind = folder === dataFolder ? 'member' : 'set-aside'
    copies.push({
      kind,
      where: host.name,
      generation: generationOf(Number(revision)),
      attempt: 1,
      ...log,
      folder,
    })
  }
  return copies
}

/** etcd allocates its log in advance. */
const isUnused = (part: Buffer): boolean => part.equals(Buffer.alloc(part.length))

/** Copies the end of a member's log to this computer for a while. The newest file alone may have no entries yet. */
export async function withLog<T>(
  host: Host,
  folder: string,
  action: (local: string, newest: string) => Promise<T>,
): Promise<T> {
  const wal = 'member/wal'
  const list = ['sh', '-c', 'cd "$1" && ls *.wal | tail -n 2', 'sh', `${folder}/${wal}`] as const
  const files = (await host.run(list)).stdout.split('\n').filter(Boolean)
  const local = await mkdtemp(join(tmpdir(), 'holdfast-log-'))
  try {
    await mkdir(join(local, wal), { recursive: true })
    for (const file of files)
      await download(host, `${folder}/${wal}/${file}`, join(local, wal, file), {
        partMib: 4,
        isEnd: isUnused,
      })
    return await action(local, `${wal}/${files.at(-1)}`)
  } finally {
    await rm(local, { recursive: true, force: true })
  }
}

/**
 * Silent voters that could form a quorum on their own, and so keep running with the old data. Pure.
 */
export const rivalsAmong = (voters: readonly string[], silent: readonly string[]): readonly string[] =>
  silent.length >= majority(voters.length) ? silent : []
