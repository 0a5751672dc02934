#!/bin/sh
# Holdfast as one file. An archive of its programs, with Node.js, follows this script. The first start unpacks it.
set -eu
release=@RELEASE@

fail() {
  printf 'holdfast: %s\n' "$1" >&2
  exit 1
}

# Root must not run what a user could have changed.
if [ "$(id -u)" = 0 ]; then parent=/usr/local/lib; else parent=${XDG_CACHE_HOME:-${HOME-}/.cache}; fi
parent=${HOLDFAST_RELEASES:-$parent/holdfast-releases}

# A power cut can leave files empty, and a shell would run an empty file without an error.
is_unpacked() { [ -s "$parent/$release/holdfast" ] && [ -s "$parent/$release"/node_modules/node-*/bin/node ]; }

unpack() (
  remedy='Name another folder in HOLDFAST_RELEASES.'
  umask 022
  mkdir -p "$parent" && draft=$(mktemp -d "$parent/.unpacking.XXXXXX") || fail "$parent cannot be written. $remedy"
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
  sync -f "$draft" 2>/dev/null || sync
  # Another start may have been quicker.
  mv "$draft/$release" "$parent/" 2>/dev/null || is_unpacked || fail "$parent/$release is incomplete. Remove it."
)

is_unpacked || unpack
HOLDFAST_EXECUTABLE=$0 exec "$parent/$release/holdfast" "$@"
