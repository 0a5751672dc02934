import { firstRound } from './reported-first.ts'
import { secondRound } from './reported-second.ts'
import { thirdRound } from './reported-third.ts'
import { edit, manifestOf, replace, setFlag, setKubeletFields } from './scripts.ts'
import type { Outage } from './trial.ts'

const apiserver = manifestOf('kube-apiserver')
const keyFile = '/etc/kubernetes/pki/at-rest.yaml'

const encryptSecrets = `
install --mode=600 /dev/stdin ${keyFile} <<END
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers:
  - aescbc:
      keys:
      - name: first
        secret: $(openssl rand -base64 32)
  - identity: {}
END
${setFlag('kube-apiserver', 'encryption-provider-config', keyFile)}
export KUBECONFIG=/etc/kubernetes/admin.conf
timeout 120 sh -c 'until pgrep -ax kube-apiserver | grep -qF ${keyFile}; do sleep 1; done'
timeout 120 sh -c 'until kubectl get --raw /readyz; do sleep 1; done'
timeout 120 sh -c 'until kubectl get secrets -A -o json | kubectl replace -f -; do sleep 2; done'`

/** kubeadm keeps the old manifest, and writes a new one from its own configuration. */
const upgradeWithoutTheFlag = `
systemctl stop kubelet
backup=/etc/kubernetes/tmp/kubeadm-backup-manifests-$(date +%Y-%m-%d-%H-%M-%S)
mkdir -p $backup
cp -p ${apiserver} $backup
${edit(apiserver, '/--encryption-provider-config=/d')}`

const fromIssueTrackers: Outage[] = [
  // kubernetes-sigs/kubespray#10746, kubernetes/kubernetes#103110
  {
    name: 'systemd-resolved was disabled, and the kubelet still reads its file',
    script: setKubeletFields({ resolvConf: '/run/systemd/resolve/resolv.conf' }),
    cause: /resolv\.conf|resolvConf|systemd-resolved/i,
  },
  // kubernetes-sigs/kubespray#10268
  {
    name: 'a change of packages removed runc',
    script: 'rm /usr/bin/runc',
    cause:
      /\brunc\b.{0,60}(missing|not (found|installed|exist)|no such file)|(missing|lacks|no|not find) .{0,20}\brunc\b/i,
  },
  // containerd/containerd#4838, moby/moby#37238
  {
    name: "a power cut damaged containerd's database",
    script: replace(
      '/var/lib/containerd/io.containerd.metadata.v1.bolt/meta.db',
      'dd if=/dev/zero of="$new" bs=8K count=1 conv=notrunc status=none',
    ),
    cause: /meta\.db|containerd.{0,80}(database|metadata).{0,40}(corrupt|damaged)/i,
  },
  // kubernetes/kubeadm#2867
  {
    name: 'an upgrade dropped the flag for encryption at rest',
    script: `${encryptSecrets}\n${upgradeWithoutTheFlag}`,
    cause: /encryption-provider-config|at-rest\.yaml/,
  },
  // kubeadm's documentation revokes a leaked admin.conf this way.
  {
    name: "the administrators' ClusterRoleBinding was deleted",
    script:
      'kubectl --kubeconfig=/etc/kubernetes/admin.conf delete clusterrolebinding kubeadm:cluster-admins',
    reboots: false,
    cause: /kubeadm:cluster-admins/,
  },
]

/** Outages from public reports. To add a list, import it and spread it here. */
export const reportedOutages: Outage[] = [...fromIssueTrackers, ...firstRound, ...secondRound, ...thirdRound]
