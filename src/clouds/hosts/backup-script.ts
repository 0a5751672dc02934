import { clusterUuid, runningTools } from './etcd-tools.ts'

/**
 * Takes a snapshot of the member on this host and proves that it can be restored. A shell script, because hosts have
 * no Node.js. `$1` is the folder for `ID.db` and `ID.json`, the record of a `Backup`. `$2` is `manual`, or `timer`: then
 * the leader leaves it to the followers, and old backups are removed.
 */
export const backupScript = `
set -eu
${runningTools}
# Only a member that can commit has everything that was acknowledged.
health=$(etcdctl endpoint health 2>&1) || fail "$health"
status=$(etcdctl endpoint status -w fields)
of() { echo "$status" | field "$1"; }
voters=$(etcdctl member list | grep -c 'false$')
if [ "$2" = timer ] && [ "$(of Leader)" = "$(of MemberID)" ] && [ "$voters" -gt 1 ]; then exit 0; fi

mkdir -p "$1"
if [ "$2" = timer ]; then
  # Kubernetes evicts pods when less than 15 % of the disk is free.
  df -B1 --output=size,avail "$1" | awk -v need="$(of DBSize)" 'NR == 2 && $2 - 2 * need < $1 / 5 { exit 1 }' ||
    fail "the disk is too full for a backup"
  find "$1" -maxdepth 1 -name 'new.*' -mmin +60 -exec rm -rf {} +
fi
new=$(mktemp -d "$1/new.XXXXXX")
trap 'rm -rf "$new"' EXIT
milliseconds() { date +%s%3N; }

# If etcd is compacted between the snapshot and the look at its hash, they differ.
for try in 1 2 3; do
  rm -rf "$new"/*
  seconds=$(date +%s)
  etcdctl snapshot save "$new/db" >"$new/log" 2>&1 || fail "$(cat "$new/log")"
  revision=$(etcdutl snapshot status "$new/db" -w fields | field Revision)
  keys=$(etcdctl get "" --from-key --count-only --rev="$revision" -w fields | field Count)
  own=$(etcdctl endpoint hashkv --rev="$revision" -w fields | field Hash)
  began=$(milliseconds)
  etcdutl snapshot restore "$new/db" --data-dir "$new/restored" >"$new/log" 2>&1 || fail "$(cat "$new/log")"
  took=$(($(milliseconds) - began))
  restored=$(etcdutl hashkv "$new/restored/member/snap/db" --rev="$revision" -w fields 2>/dev/null | field Hash)
  [ "$own" != "$restored" ] || break
done
[ "$own" = "$restored" ] || fail "the snapshot differs from the member that it was taken from"

id=main-$(date -u -d "@$seconds" +%Y%m%dt%H%M%Sz)
uuid=$(${clusterUuid})
version=$(sed -n 's/.*kube-apiserver:v\\([0-9.]*\\).*/\\1/p' /etc/kubernetes/manifests/kube-apiserver.yaml)
seat=$(sed -n 's/^ *- --name=//p' /etc/kubernetes/manifests/etcd.yaml)
manual=false
[ "$2" = timer ] || manual=true
cat >"$new/json" <<END
{"version":1,"id":"$id","uuid":"$uuid","etcd":"main","takenAt":"$(date -u -d "@$seconds" +%FT%TZ)","seat":"$seat",
"generation":$((revision / 1000000000 + 1)),"term":$(of RaftTerm),"index":$(of RaftAppliedIndex),
"revision":$revision,"keys":$keys,"restoreMs":$took,"sizeBytes":$(stat -c %s "$new/db"),
"sha256":"$(sha256sum <"$new/db" | cut -c -64)","etcdVersion":"$(of Version)",
"kubernetesVersion":"\${version:-unknown}","manual":$manual}
END
sync "$new/db" "$new/json"
mv "$new/db" "$1/$id.db"
mv "$new/json" "$1/$id.json"
[ "$2" = timer ] || exit 0

# Keeps the newest backup of each of the last 6 hours and 7 days that have one.
ls -r "$1" | sed -n 's/^\\(main-.*\\)\\.json$/\\1/p' | awk '{
  day = substr($0, 6, 8); hour = substr($0, 6, 11); keep = 0
  if (!(hour in hours) && h < 6) { hours[hour]; h++; keep = 1 }
  if (!(day in days) && d < 7) { days[day]; d++; keep = 1 }
  if (!keep) print
}' | while read -r old; do rm -f "$1/$old.json" "$1/$old.db"; done
`
