import { error, type Problem } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import type { Mount } from '../../../kube/kubeadm/static-pod.ts'
import type { CarriedFile } from './master-files.ts'

/**
 * kubelet starts a pod only if each of its host paths has the declared type. It creates a missing file only for
 * `FileOrCreate`, and never its parent. Without a type, the runtime creates a directory, even where a file is expected.
 */

/** What is at a path, following symlinks. */
export interface PathStatus extends Pick<CarriedFile, 'mode' | 'uid' | 'gid'> {
  kind: string
}

/** Keyed by path. Missing paths are omitted. */
export type PathStatuses = ReadonlyMap<string, PathStatus>

const kindOfType: Record<string, string> = {
  Directory: 'folder',
  DirectoryOrCreate: 'folder',
  File: 'file',
  FileOrCreate: 'file',
  Socket: 'socket',
  CharDevice: 'character device',
  BlockDevice: 'block device',
}

/** By the highest bits of a mode, as in inode(7). */
const kindOfMode: Record<number, string> = {
  1: 'pipe',
  2: 'character device',
  4: 'folder',
  6: 'block device',
  8: 'file',
  12: 'socket',
}

export async function readStatuses(host: Host, paths: readonly string[]): Promise<PathStatuses> {
  const script = 'for path; do [ ! -e "$path" ] || stat -Lc "%f %u %g %n" "$path" || exit; done'
  const { stdout } = await host.run(['sh', '-c', script, 'sh', ...paths])
  return new Map(
    [...stdout.matchAll(/^(\w+) (\d+) (\d+) (.*)$/gm)].map(([, hex = '', uid, gid, path = '']) => {
      const bits = Number.parseInt(hex, 16)
      const kind = kindOfMode[bits >> 12] ?? 'file'
      return [path, { kind, mode: bits & 0o777, uid: Number(uid), gid: Number(gid) }]
    }),
  )
}

export interface Volume {
  path: string
  /** Kubernetes' `hostPath.type`. */
  type: string
}

/** A volume's type does not apply to a `subPath` in it. Directories sort before their contents. Pure. */
export const volumesOf = (mounts: readonly Mount[]): Volume[] =>
  mounts
    .flatMap(({ hostPath, volumePath, type }) => [
      { path: volumePath, type },
      ...(hostPath === volumePath ? [] : [{ path: hostPath, type: '' }]),
    ])
    .toSorted((one, other) => one.path.length - other.path.length)

interface StatusesOn {
  name: string
  statuses: PathStatuses
}

/**
 * The empty files and directories that a new master needs for volumes that are not copied, and what keeps its pods from
 * starting. Pure.
 * @param outputs paths that components write
 */
export function planVolumes(
  volumes: readonly Volume[],
  outputs: readonly string[],
  master: StatusesOn,
  next: StatusesOn,
): { blanks: CarriedFile[]; problems: Problem[] } {
  const blanks = new Map<string, CarriedFile>()
  const problems = new Map<string, Problem>()
  for (const { path, type } of volumes) {
    const [model, there] = [master.statuses.get(path), next.statuses.get(path)]
    const kind = kindOfType[type] ?? model?.kind
    if (kind === undefined || there?.kind === kind) continue
    const { mode = kind === 'folder' ? 0o755 : 0o600, uid = 0, gid = 0 } = model ?? {}
    const blank = { path, mode, uid, gid, isBlank: true }
    if (!there && kind === 'folder') {
      if (type === 'Directory' || uid !== 0) blanks.set(path, blank)
    } else if (!there && kind === 'file' && (outputs.includes(path) || type === 'FileOrCreate'))
      blanks.set(path, { ...blank, base64: '' })
    else
      problems.set(
        path,
        error(
          `nodes.${next.name}`,
          `the control plane on ${master.name} mounts the ${kind} ${path}, which ${there ? `is a ${there.kind}` : 'does not exist'} on ${next.name}`,
          there
            ? `Move it aside on ${next.name}.`
            : `Create it on ${next.name}, or remove the volume from the manifest on ${master.name}.`,
        ),
      )
  }
  return { blanks: [...blanks.values()], problems: [...problems.values()] }
}
