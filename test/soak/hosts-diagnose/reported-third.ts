import { edit, manifestOf, replace, setFlag, setKubeletFields } from './scripts.ts'
import type { Outage } from './trial.ts'

const apiserver = manifestOf('kube-apiserver')
const pki = '/etc/kubernetes/pki'
const kubectl = 'kubectl --kubeconfig=/etc/kubernetes/admin.conf --request-timeout=30s'

/** `install` replaces a link instead of writing through it. */
const create = (path: string, text: string): string =>
  `install -D --mode=644 /dev/stdin ${path} <<'END'\n${text}\nEND`

const stopApiAndEtcd = `systemctl stop kubelet
pkill -KILL -x 'etcd|kube-apiserver'
timeout 60 sh -c 'while pgrep -x "etcd|kube-apiserver" >/dev/null; do sleep 1; done'`

/** @param source the volume's lines, as sed's text */
const mountInApiserver = (name: string, folder: string, source: string): string =>
  edit(
    apiserver,
    `/^    volumeMounts:$/a\\    - mountPath: ${folder}\\n      name: ${name}\\n      readOnly: true`,
    `/^  volumes:$/a\\  - name: ${name}\\n    ${source}`,
  )

/** `hostname` refuses such a name, so this calls sethostname(2), in the host's own namespace. */
const renameWithUnderscores = `${stopApiAndEtcd}
${create('/etc/hostname', 'k8s_master_01')}
perl -e 'my $name = "k8s_master_01"; syscall(${process.arch === 'arm64' ? 161 : 170}, $name, length $name) == 0 or die $!'
systemctl start kubelet`

/** kubeadm's default endpoint is below /var/run. */
const separateVarRun = `if ! grep -q '^containerRuntimeEndpoint: unix:///var/run/' /var/lib/kubelet/config.yaml; then
${setKubeletFields({ containerRuntimeEndpoint: 'unix:///var/run/containerd/containerd.sock' })}
fi
test -L /var/run
rm /var/run
mkdir --mode=755 /var/run`

/** The second table is the kubelet's own protection of the loopback addresses, as part of the saved rules. */
const gatewayRules = `#!/usr/sbin/nft -f
flush ruleset
table ip gateway {
  chain postrouting {
    type nat hook postrouting priority srcnat; policy accept;
    masquerade
  }
}
table ip kubelet {
  chain KUBE-FIREWALL {
    type filter hook input priority filter; policy accept;
    ct state established,related accept
    ct status dnat accept
    ip saddr != 127.0.0.0/8 ip daddr 127.0.0.0/8 counter drop comment "block incoming localnet connections"
  }
}`

const masqueradeEverything = `${create('/etc/nftables.conf', gatewayRules)}
nft --check --file /etc/nftables.conf
systemctl unmask nftables
systemctl enable nftables`

const secondCommand = `[Service]
ExecStart=/usr/bin/kubelet --address=127.0.0.1 --pod-manifest-path=/etc/kubernetes/manifests
Restart=always`

/** Each file is unlinked first, because other hosts may share it. */
const emptyUnpackedProgram = `${stopApiAndEtcd}
files=$(find /var/lib/containerd/io.containerd.snapshotter.v1.*/snapshots -type f -name kube-apiserver)
test -n "$files"
for file in $files; do
  rm "$file"
  install --mode=755 /dev/null "$file"
done`

const policyFromConfigMap = [
  create('/root/policy.yaml', 'apiVersion: audit.k8s.io/v1\nkind: Policy\nrules:\n- level: Metadata'),
  `${kubectl} --namespace=kube-system create configmap audit --from-file=/root/policy.yaml`,
  mountInApiserver('audit', '/etc/kubernetes/audit', 'configMap:\\n      name: audit'),
  setFlag('kube-apiserver', 'audit-log-path', '-'),
  setFlag('kube-apiserver', 'audit-policy-file', '/etc/kubernetes/audit/policy.yaml'),
].join('\n')

const admission = `apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: PodSecurity
  path: /etc/kubernetes/admission-controls/podsecurity.yaml`

const emptyPluginConfiguration = [
  create('/etc/kubernetes/admission-controls/admission-controls.yaml', admission),
  create('/etc/kubernetes/admission-controls/podsecurity.yaml', '# This cluster sets no defaults.'),
  mountInApiserver(
    'admission-controls',
    '/etc/kubernetes/admission-controls',
    'hostPath:\\n      path: /etc/kubernetes/admission-controls',
  ),
  setFlag(
    'kube-apiserver',
    'admission-control-config-file',
    '/etc/kubernetes/admission-controls/admission-controls.yaml',
  ),
].join('\n')

/** A large object is rewritten until etcd begins a second segment, which takes 64 MB. */
const deleteOldestSegment = `segments() { ls /var/lib/etcd/member/wal/*.wal; }
openssl rand -hex 500000 | ${kubectl} create configmap report --from-file=text=/dev/stdin
for round in $(seq 100); do
  test "$(segments | wc -l)" -lt 2 || break
  ${kubectl} label --overwrite configmap report round="$round"
done
${kubectl} delete configmap report
test "$(segments | wc -l)" -ge 2
sleep 2
${stopApiAndEtcd}
rm -f "$(segments | head -n 1)" /var/lib/etcd/member/snap/*.snap`

/** Written from the reports alone, without sight of the diagnosis. */
export const thirdRound: Outage[] = [
  // The host got a name with underscores. The names of static pods end in it, so the kubelet rejects every
  // manifest (kubernetes/kubernetes#35843, rancher/rke2#7978).
  {
    name: 'third: the new host name has underscores',
    script: renameWithUnderscores,
    reboots: false,
    cause: /k8s_master_01|host ?name.{0,80}(underscore|invalid|not valid|changed)/i,
  },
  // /var/run is a directory of its own instead of a link to /run, so the kubelet does not find the socket of
  // a containerd that runs (kubernetes/kubernetes#110383).
  {
    name: 'third: /var/run is no longer a link to /run',
    script: separateVarRun,
    cause:
      /\/var\/run(?![\w/]).{0,80}(link|directory)|link.{0,80}\/var\/run(?![\w/])|\bln .*\/var\/run|containerRuntimeEndpoint|container-runtime-endpoint|\/var\/run\/containerd.*(?<!\/var)\/run\/containerd|(?<!\/var)\/run\/containerd.*\/var\/run\/containerd/i,
  },
  // The host was made a gateway with a rule that names no interface. It also rewrites the source of loopback
  // traffic, which the kubelet's rule then drops (RaspAP/raspap-webgui#333, k3s-io/k3s#8793).
  {
    name: 'third: a NAT rule masquerades loopback traffic',
    script: masqueradeEverything,
    cause:
      /masquerad|nftables\.conf|ip gateway|KUBE-FIREWALL|(firewall|nftables|\bnft\b).{0,80}(drop|block).{0,80}(loopback|127\.0\.0\.|2379)/i,
  },
  // /etc/hosts was rewritten without localhost, so the apiserver asks DNS for it (kubernetes/kubernetes#44236,
  // PaxAutoma/operos#26). Here it needs that name to reach etcd.
  {
    name: 'third: /etc/hosts lacks localhost',
    script: [
      setFlag('kube-apiserver', 'etcd-servers', 'https://localhost:2379'),
      replace('/etc/hosts', 'sed -i /localhost/d "$new"'),
    ].join('\n'),
    cause: /\/etc\/hosts|(resolve|look ?up).{0,40}localhost|localhost.{0,60}(resolve|no such host)/i,
  },
  // A drop-in from the guide to external etcd sets ExecStart without clearing it first, so systemd refuses
  // the whole unit (kubernetes/kubeadm#1202).
  {
    name: 'third: a drop-in gives the kubelet a second ExecStart',
    script: create('/etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf', secondCommand),
    cause: /20-etcd-service-manager|(more than one|two|second|multiple|several) ExecStart/i,
  },
  // The host lost power soon after an image was unpacked. The layer is recorded as complete, but its program
  // is empty (containerd/containerd#5854, siutsin/otaru#2798).
  {
    name: "third: a power cut left the apiserver's unpacked program empty",
    script: emptyUnpackedProgram,
    cause:
      /\b(image|snapshot|layer|program|binary)s?\b.{0,80}(empty|damaged|corrupt|truncated|(0|zero) bytes)|(empty|damaged|corrupt|truncated).{0,40}\b(image|snapshot|layer|program|binary)|snapshots\/\d+\S*\/kube-apiserver/i,
  },
  // A static pod cannot use API objects (kubernetes/website#28611, FalcoSuessgott/vault-kubernetes-kms#80).
  // The reports are about other static pods; here the apiserver mounts its audit policy from a ConfigMap.
  {
    name: 'third: the apiserver mounts a ConfigMap',
    script: policyFromConfigMap,
    cause:
      /(static|volume|mount|refer|manifest|\.yaml).{0,120}config ?map|config ?map.{0,120}(static|volume|mount|audit)/i,
  },
  // A template left the plugin's file with only a comment, and the apiserver cannot decode that
  // (kubernetes-sigs/kubespray#12439).
  {
    name: 'third: the PodSecurity configuration has only a comment',
    script: emptyPluginConfiguration,
    cause: /PodSecurity|admission-control-config-file|admission-controls\.yaml/i,
  },
  // The chain was assembled with the CA first, and Go compares the key with the first certificate
  // (kubernetes/kubernetes#27010, kubernetes/ingress-nginx#7799). The reports are about an ingress.
  {
    name: "third: the apiserver's certificate chain begins with the CA",
    script: replace(`${pki}/apiserver.crt`, `cat ${pki}/ca.crt "$file" >"$new"`),
    cause: /(?<![\w-])apiserver\.crt|--tls-cert-file/,
  },
  // The only member has no snapshot file, and its WAL no longer begins at the first entry (etcd-io/etcd#19601).
  // Here a cleanup of old files removed them. The database is intact.
  {
    name: "third: a cleanup deleted etcd's oldest WAL segment",
    script: deleteOldestSegment,
    cause:
      /member\/wal|(\bWAL\b|write-ahead log).{0,80}(missing|deleted|not found|incomplete|gap|damaged|lacks)|(missing|lacks|lost).{0,60}(\bWAL\b|write-ahead log)/i,
  },
  // The apiserver is left to find its address, which it takes from a default route that the host does not have
  // (canonical/microk8s#782, openshift/microshift#876).
  {
    name: 'third spare: the apiserver has no advertised address and no default route',
    script: edit(apiserver, '/^    - --advertise-address=/d'),
    cause: /default route|advertise-?address/i,
  },
  // etcd exits if a setting is both a variable and a flag (etcd-io/etcd#11111, etcd-io/etcd#11298).
  {
    name: "third spare: a variable repeats one of etcd's flags",
    script: edit(
      manifestOf('etcd'),
      '/^    image:/i\\    env:\\n    - name: ETCD_NAME\\n      value: infra0',
    ),
    cause: /ETCD_NAME|environment variable.{0,80}(shadow|conflict|flag)/,
  },
  // Hardening kept only 256-bit ciphers, but HTTP/2 requires one with AES-128 (openshift/kubernetes#1022,
  // kubernetes/kubernetes#81145).
  {
    name: 'third spare: the cipher list lacks the one that HTTP/2 requires',
    script: setFlag(
      'kube-apiserver',
      'tls-cipher-suites',
      'TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384',
    ),
    cause: /cipher.?suites|AES_128_GCM/i,
  },
]
