import { stoppedManifests } from './host-facts.ts'

/** Points etcdctl to the member on this host. Its certificates are those of kubeadm. */
const toOwnMember = `
umask 077
fail() { echo "$1" >&2; exit 1; }
pki=/etc/kubernetes/pki
export ETCDCTL_ENDPOINTS=https://127.0.0.1:2379 ETCDCTL_CACERT=$pki/etcd/ca.crt
export ETCDCTL_CERT=$pki/etcd/healthcheck-client.crt ETCDCTL_KEY=$pki/etcd/healthcheck-client.key
field() { sed -n "s/^\\"$1\\" : //p" | tr -d '"' | head -n 1; }
`

/**
 * For shell scripts: etcdctl and etcdutl from the container of the running member. They need no libraries, so they also
 * run outside of it, where they see the host's files.
 */
export const runningTools = `${toOwnMember}
pid=$(pgrep -o -x etcd) || fail "etcd is not running on this host"
PATH=/proc/$pid/root/usr/local/bin:$PATH
`

/** For shell scripts: prints an ID that stays the same for as long as the cluster exists, like its authority. */
export const clusterUuid = `sha256sum </etc/kubernetes/pki/ca.crt |
  sed -E 's/^(.{8})(.{4})(.{4})(.{4})(.{12}).*/\\1-\\2-\\3-\\4-\\5/'`

/** Where an interrupted or running recovery keeps the manifests of stopped static pods. */
export const recoveryFolder = '/etc/kubernetes/holdfast-recovery'
/** Those that an operator stopped. */
export const stoppedFolder = `/etc/kubernetes/${stoppedManifests}`

/** Finds the manifest of etcd: in use, stopped, or set aside because its data was missing. */
export const findManifest = `
for manifest in /etc/kubernetes/manifests/etcd.yaml ${recoveryFolder}/etcd.yaml ${stoppedFolder}/etcd.yaml \\
  /etc/kubernetes/etcd-without-data.yaml ""; do
  [ ! -f "$manifest" ] || break
done
flag() { sed -n "s/^ *- --$1=//p" "$manifest"; }
`

const toolsFolder = '/var/lib/holdfast/etcd-tools'
export const removeTools = `rm -rf ${toolsFolder}*`

/**
 * The same and etcd itself, also while no member runs. containerd cannot always mount an image, so they are copied from
 * a container.
 */
export const copiedTools = `${toOwnMember}${findManifest}
# The script of a killed command goes on to its end.
mkdir -p /var/lib/holdfast
exec 9>/var/lib/holdfast/etcd.lock
flock -w 600 9 || fail "another command is still changing etcd on this host"
tools=${toolsFolder}
ctr() { command ctr --namespace k8s.io "$@" 2>$tools.log; }
name=holdfast-etcd-tools
remove_container() { ctr task rm --force $name || true; ctr container rm $name || true; }
from_container() {
  remove_container
  ctr run --detach "$(sed -n 's/^ *image: *//p' "$manifest" | head -n 1)" $name \\
    /usr/local/bin/etcdctl --endpoints=http://127.0.0.1:1 --command-timeout=60s get x || return 1
  from=$(ctr task ls | awk -v name=$name '$1 == name { print $2 }')
  cp "/proc/$from/root/usr/local/bin/"etcd* $tools.new || return 1
  remove_container
}
if ! [ -x $tools/etcd ]; then
  rm -rf $tools.new; mkdir -p $tools.new
  if pid=$(pgrep -o -x etcd); then cp /proc/$pid/root/usr/local/bin/etcd* $tools.new
  else from_container || fail "etcd's programs cannot be copied from its image: $(cat $tools.log)"
  fi
  mv $tools.new $tools
fi
PATH=$tools:$PATH
`
