import { kubernetes } from '../../../src/base/constants.ts'
import type { TestHost } from './ssh-hosts.ts'

const [, minor = '', patch = ''] = /^(\d+\.\d+)\.(\d+)$/.exec(kubernetes.defaultVersion) ?? []
export const olderVersion = `${minor}.${Number(patch) - 1}`

/**
 * The same programs with another patch number of the same length, so that no second version has to be built. kubelet
 * runs from a changed copy, as if its new package had just been installed.
 */
const script = `
set -e
older() { LC_ALL=C sed "s/v$1/v$2/g"; }
cd /etc/kubernetes/manifests
for name in kube-apiserver kube-controller-manager kube-scheduler; do
  [ -f $name.yaml ] || continue
  image=registry.k8s.io/$name
  ctr --namespace k8s.io images tag $image:v$1 $image:v$2
  older "$@" <$name.yaml >/root/next.yaml
  mv /root/next.yaml $name.yaml
done
# It would wait half a minute for its watches.
pkill -KILL -x kube-apiserver || :
installed=$(readlink /usr/bin/kubelet)
older "$@" <"$installed" >/root/kubelet
chmod 755 /root/kubelet
mv /root/kubelet /usr/bin/kubelet
systemctl restart kubelet
sleep 1
ln -sf "$installed" /usr/bin/kubelet
[ -f kube-apiserver.yaml ] || exit 0
config="kubectl --kubeconfig=/etc/kubernetes/admin.conf --namespace=kube-system"
for try in $(seq 60); do
  if $config get configmap kubeadm-config -o yaml | older "$@" | $config replace -f -; then exit; fi
  sleep 1
done
exit 1`

/** Makes these nodes look as if they ran \`olderVersion\`. */
export async function makeOlder(hosts: readonly TestHost[]): Promise<void> {
  const versions = [kubernetes.defaultVersion, olderVersion]
  await Promise.all(
    hosts.map(({ host }) => host.run(['sh', '-c', script, 'sh', ...versions], { timeoutMs: 120_000 })),
  )
}
