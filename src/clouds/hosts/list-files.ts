import type { Host } from '../../hosts/host.ts'
import { isWithin, normalPath } from './paths.ts'

/** A path to look at. `isWhole` includes everything below it. */
export interface Wanted {
  path: string
  isWhole: boolean
}

export interface ListedFile {
  /** After symbolic links. */
  kind: 'file' | 'folder' | 'socket'
  /** SHA-256 of a file. */
  digest: string
  /** Where a symbolic link leads. */
  target?: string
  /** Paths that a file names in the folders that kubeadm always mounts. */
  references: readonly string[]
}

/** By path. What does not exist is left out. */
export type Listing = ReadonlyMap<string, ListedFile>

/** Contents stay on the host, because they may be keys. Each entry has five fields that end with a zero byte. */
const describe = `
for path in "$@"; do
  kind= digest= target= references=
  if [ -f "$path" ]; then
    kind=file
    digest=$(sha256sum <"$path")
    references=$(grep -IoE '^[^#]*' "$path" | grep -oE '/etc/(kubernetes/pki|ssl/certs)/[[:alnum:]_./-]+')
  fi
  [ ! -d "$path" ] || kind=folder
  [ ! -S "$path" ] || kind=socket
  [ ! -L "$path" ] || target=$(readlink -f "$path")
  [ -z "$kind" ] || printf '%s\\0' "$path" "$kind" "$digest" "$target" "$references"
done`

const script = `
while read -r depth path; do
  [ ! -e "$path" ] || find -H "$path" -maxdepth "$depth" -exec sh -c "$1" sh {} + || exit
done`

const deepest = 20

export async function listFiles(host: Host, wanted: readonly Wanted[]): Promise<Listing> {
  const input = wanted.map(({ path, isWhole }) => `${isWhole ? deepest : 0} ${path}\n`).join('')
  const { stdout } = await host.run(['sh', '-c', script, 'sh', describe], { input })
  const fields = stdout.split('\0')
  const listing = new Map<string, ListedFile>()
  for (let at = 0; at + 5 < fields.length; at += 5) {
    const [path = '', kind, digest = '', target, references = ''] = fields.slice(at, at + 5)
    listing.set(path, {
      kind: kind as ListedFile['kind'],
      digest,
      ...(target ? { target } : {}),
      references: references.split('\n').filter(Boolean),
    })
  }
  return listing
}

/** A flag names the admission settings, which name a kubeconfig, which names a link to a certificate. */
const longestChain = 4

/** The same, and also the files that these link to or name. */
export async function listFilesWithReferences(host: Host, wanted: readonly Wanted[]): Promise<Listing> {
  const all = new Map<string, ListedFile>()
  let next = wanted
  for (let round = 0; round < longestChain && next.length > 0; round++) {
    const found = await listFiles(host, next)
    for (const [path, file] of found) all.set(path, file)
    const wholes = next.filter(({ isWhole }) => isWhole)
    next = [...found]
      .flatMap(([link, { target, references }]) => [
        ...references.map((path) => ({ path: normalPath(path), isWhole: false })),
        ...(target ? [{ path: target, isWhole: wholes.some(({ path }) => isWithin(link, path)) }] : []),
      ])
      .filter(({ path }) => !all.has(path))
  }
  return all
}
