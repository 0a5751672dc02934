import { copiedTools, recoveryFolder, removeTools, stoppedFolder } from './etcd-tools.ts'
import { retry } from './work.ts'

/** Everything a rebuild needs on a host for a while. */
export const workFolder = '/var/lib/holdfast/etcd-rebuild'
export const removeWork = `rm -rf ${workFolder}; ${removeTools}`

/**
 * Ends the control plane of a master. kubelet forgets a static pod as soon as its manifest has moved, so that nothing
 * starts again, not even after a reboot. An apiserver would wait for its watches to end.
 */
export const stopScript = `
set -e
${copiedTools}
cd /etc/kubernetes
mkdir -p ${recoveryFolder}
[ ! -f etcd-without-data.yaml ] || mv etcd-without-data.yaml ${recoveryFolder}/etcd.yaml
for folder in ${stoppedFolder} manifests; do
  for name in kube-apiserver kube-controller-manager kube-scheduler etcd; do
    [ ! -f $folder/$name.yaml ] || mv $folder/$name.yaml ${recoveryFolder}/
  done
done
quiet=0
for try in $(seq 60); do
  sleep 1
  found=$(pgrep -x 'etcd|kube-apiserver|kube-controller|kube-scheduler') || found=
  if [ -z "$found" ]; then quiet=$((quiet + 1)); else quiet=0; fi
  [ "$quiet" -lt 2 ] || exit 0
  [ -z "$found" ] || [ "$try" -lt 3 ] || kill -KILL $found 2>/dev/null || true
done
fail "the control plane does not stop"`

export const stopFormerMaster = `[ -f /etc/kubernetes/manifests/etcd.yaml ] || exit 0
${stopScript}`

/** Copies the data in folder `$1`, because the copy's log will be changed. */
export const copyScript = `
set -e
umask 077
rm -rf ${workFolder}; mkdir -p ${workFolder}/copy
cp -r "$1/member" ${workFolder}/copy/`

/** Runs that copy as a cluster of its own and takes a snapshot. */
export const aloneScript = `
set -e
${copiedTools}${retry}
cd ${workFolder}
url=https://127.0.0.1:2385
tls="--client-cert-auth --trusted-ca-file=$pki/etcd/ca.crt --cert-file=$pki/etcd/server.crt --key-file=$pki/etcd/server.key"
setpriv --pdeathsig=KILL etcd --data-dir=copy --force-new-cluster --unsafe-no-fsync --log-level=error $tls \\
  --listen-client-urls=$url --advertise-client-urls=$url --listen-peer-urls=http://127.0.0.1:2384 >log 2>&1 9>&- &
alone=$!
trap 'kill -KILL $alone' EXIT
export ETCDCTL_ENDPOINTS=$url
retry 300 etcdctl --command-timeout=5s endpoint health || fail "etcd does not start from a copy of the data: $(tail -n 5 log)"
etcdctl snapshot save snapshot.db >log 2>&1 || fail "$(cat log)"`

/**
 * Makes the new data in `$1/next`, from the snapshot in the work folder. Nothing uses it yet. The other words are
 * options of `etcdutl snapshot restore`.
 */
export const restoreScript = `
set -e
${copiedTools}
data=$1; shift
rm -rf "$data/next"
mkdir -p "$data"
said=$(etcdutl snapshot restore ${workFolder}/snapshot.db --data-dir "$data/next" "$@" 2>&1) || fail "$said"
chown -R --reference="$data" "$data/next"
sync -f "$data"`

/** Exchanges the data. The old one stays on the same disk. Prints where. */
export const placeScript = `
set -e
cd "$1"
! pgrep -x etcd >/dev/null || { echo "etcd still runs" >&2; exit 1; }
[ -d next/member ] || { echo "there is no new data in $1/next" >&2; exit 1; }
if [ -d member ]; then
  old=set-aside-$(date -u +%Y%m%dt%H%M%S)
  mkdir -m 700 "$old"
  mv member "$old/"
  echo "$1/$old"
fi
mv next/member member
rmdir next
sync -f .`

/** Gives kubelet the manifests `$@` back. A newer one may have been written since. */
export const startScript = `
cd ${recoveryFolder} 2>/dev/null || exit 0
for name in "$@"; do
  if [ -f "../manifests/$name.yaml" ]; then rm -f "$name.yaml"; elif [ -f "$name.yaml" ]; then mv "$name.yaml" ../manifests/; fi
done
rmdir ${recoveryFolder} 2>/dev/null || true`
