#!/bin/sh
# Holdfast as one file. An archive of its programs, with Node.js, follows this script. The first start unpacks it.
set -eu
release=@RELEASE@

fail() {
  printf 'holdfast: %s\n' "$1" >&2
  exit 1
}

# Root must not run what a user could have changed.
uid=$(id -u)
if [ "$uid" = 0 ]; then parent=/usr/local/lib; else parent=${XDG_CACHE_HOME:-${HOME-}/.cache}; fi
parent=${HOLDFAST_RELEASES:-$parent/holdfast-releases}
remedy='Name another folder in HOLDFAST_RELEASES.'

# Whoever can change a folder can replace what is in it. In one like /tmp, the sticky bit prevents that.
refuse_shared() {
  entry=$(ls -ldn "$1") || fail "$1 cannot be read. $remedy"
  read -r mode _ owner group _ <<END
$entry
END
  [ "$owner" = 0 ] || [ "$owner" = "$uid" ] || fail "Another user owns $1, and could replace Holdfast's programs. $remedy"
  case $mode in d????????[tT]*) [ "$1" = "$parent/$release" ] || return 0 ;; esac
  case $mode in
    d????-??-*) return 0 ;;
    # Many systems give each user a group of the same name, and let it write.
    d???????-*) if [ "$group" = "$(id -g)" ] && [ "$(id -gn)" = "$(id -un)" ]; then return 0; fi ;;
  esac
  fail "Other users can change $1, and could replace Holdfast's programs. $remedy"
}

# A cleaner of caches can remove any file, and a power cut can leave it empty. Without `find`, the count is always 0.
# Node.js adds compiled code to `.cache`, which must not make up for a missing file.
count_files() { find "$1"/* -name .cache -prune -o -type f -size +0 -print 2>/dev/null | wc -l; }
is_unpacked() {
  [ -s "$parent/$release/holdfast" ] && [ -s "$parent/$release/.files" ] && read -r files <"$parent/$release/.files" &&
    [ "$(($(count_files "$parent/$release")))" -ge "$files" ]
}

# A start that was killed leaves its draft behind. Computers may share the folder, so their drafts are judged by age.
remove_drafts() {
  for old in "$parent"/.unpacking.*; do
    [ -O "$old" ] || continue
    pid=${old#"$parent/.unpacking.$(uname -n)."}
    if { [ "$pid" != "$old" ] && ! kill -0 "${pid%.*}"; } || [ -n "$(find "$old" -prune -mmin +60)" ]; then rm -rf "$old"; fi
  done
}

unpack() (
  umask 022
  draft=$(mktemp -d "$parent/.unpacking.$(uname -n).$$.XXXXXX") || fail "$parent cannot be written. $remedy"
  trap 'rm -rf "$draft"' EXIT
  trap 'exit 130' HUP INT TERM
  # In this order, because another start's folder appears whole.
  if [ -e "$parent/$release" ] && ! is_unpacked; then mv "$parent/$release" "$draft/incomplete" 2>/dev/null || :; fi
  # With the archive's dates, a cleaner of caches would take the files for old.
  tail -n +@ARCHIVE_LINE@ "$0" | tar -xmzf - -C "$draft" ||
    fail "$0 is damaged, or $parent is full. Compare its checksum with the published one."
  "$draft/$release"/node_modules/node-*/bin/node --version >/dev/null ||
    fail "$release does not run on this computer ($(uname -sm)). Download the file for your system; Linux needs glibc 2.28.
  If $parent allows no programs: $remedy"
  count_files "$draft/$release" >"$draft/$release/.files"
  sync -f "$draft" 2>/dev/null || sync
  # Another start may have been quicker.
  mv "$draft/$release" "$parent/" 2>/dev/null || is_unpacked || fail "$parent/$release is incomplete. Remove it."
)

# A link could be changed after the check, so the path has none from here on.
resolved=$(umask 022 && mkdir -p -- "$parent" && CDPATH= cd -P -- "$parent" && pwd -P) || fail "$parent cannot be written. $remedy"
parent=$resolved
folder=$parent
while [ -n "$folder" ]; do
  refuse_shared "$folder"
  folder=${folder%/*}
done
if [ -e "$parent/$release" ]; then refuse_shared "$parent/$release"; fi
remove_drafts 2>/dev/null || :
is_unpacked || unpack
# Another user may have created it meanwhile.
refuse_shared "$parent/$release"
for program in "$parent/$release/holdfast" "$parent/$release"/node_modules/node-*/bin/node; do
  [ -x "$program" ] || fail "$program cannot be run. Its file system may be mounted noexec. $remedy"
done
HOLDFAST_EXECUTABLE=$0 exec "$parent/$release/holdfast" "$@"
