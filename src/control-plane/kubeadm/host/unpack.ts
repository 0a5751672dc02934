import type { Host } from '../../../base/exec/host.ts'

/**
 * Defines `relabel`, which gives files the SELinux labels that the policy has for their paths. New files only inherit
 * their directory's. Under /opt, Red Hat's and Debian's policies let systemd run what is in `bin` or `sbin`.
 */
export const relabeling = 'relabel() { [ ! -e /sys/fs/selinux/enforce ] || restorecon "$@" || :; }'

/** A header's fields are separated by NUL bytes, and begin with the name, mode, owner, group and size. */
const script = `${relabeling}
set -ef
umask 022
archive=$1 root=$2 hidden=$3
take() { dd bs=64K count="$1" iflag=fullblock,count_bytes status=none; }
gzip -t <"$archive"
gzip -dc "$archive" | while :; do
  header=$(take 512 | tr '\\0' ' ')
  [ \${#header} = 512 ] || { echo "$archive is truncated" >&2; exit 1; }
  set -- $header
  [ $# != 0 ] || break
  path=\${root%/}/\${1#./} size=$((0$5))
  folder=\${path%/*}
  [ -d "$folder" ] || { mkdir -p "$folder"; relabel "\${folder%/*}" "$folder"; }
  [ "$path" != "$folder/" ] || continue
  draft=$folder/.\${path##*/}
  take $(((size + 511) / 512 * 512)) >"$draft"
  truncate -s "<$size" "$draft"
  chmod "$2" "$draft"
  if [ "$path" = "$hidden" ]; then path=$draft; else mv -f "$draft" "$path"; fi
  relabel "$path"
done
rm "$archive"`

const timeoutMs = 15 * 60_000

/**
 * Extracts an archive that is on the host, then removes it. Minimal RHEL installations have no tar, so this uses
 * coreutils. It reads only what `writeTarball` writes for directories and files, without spaces in their names.
 * @param hidden the path of a file that gets a dot before its name, for the caller to rename
 */
export async function unpack(host: Host, archive: string, root: string, hidden = ''): Promise<void> {
  await host.run(['sh', '-c', script, 'sh', archive, root, hidden], { timeoutMs })
}
