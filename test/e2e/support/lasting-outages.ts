import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { sh } from './administrator.ts'
import { type Outage, onEach, type Site, setKubeletFlag } from './outages.ts'
import { issuedBy, redate, redated } from './redate.ts'
import { restartHost, type TestHost } from './ssh-hosts.ts'

/**
 * More of the catalogue: outages that last until someone finds their cause. Those without `remove` end with the fix that
 * `host diagnose` prints. Nothing here uses Holdfast.
 */

const manifests = '/etc/kubernetes/manifests'
const kubeletConfig = '/var/lib/kubelet/config.yaml'
const containerdConfig = '/etc/containerd/config.toml'

/** Much faster than a reboot, and keeps the mounts that stand in for the kernel. */
const startOver = (programs = 'etcd|kube-apiserver'): string =>
  `systemctl stop kubelet; pkill -KILL -x '${programs}' || :; systemctl start kubelet || :`

const run = (script: string) => ({ cause: ({ masters }: Site) => onEach(masters, script) })

const rewrite = (component: string, edit: string): string =>
  `sed '${edit}' ${manifests}/${component}.yaml >/root/.next; mv /root/.next ${manifests}/${component}.yaml`

/** The hosts share one kernel, so a file stands in for its list of swap devices, and a script for swapoff. */
export const swapOn = `
printf 'Filename Type Size Used Priority\\n/swap.img file 1024 0 -2\\n' >/root/swaps; mount --bind /root/swaps /proc/swaps
printf '#!/bin/sh\\numount /proc/swaps\\n' >/usr/local/sbin/swapoff; chmod +x /usr/local/sbin/swapoff
systemctl unmask --quiet swap.target; echo '/swap.img none swap sw 0 0' >>/etc/fstab`

const nodesOf = ({ masters, workers = [] }: Site): TestHost[] => [...masters, ...workers]

async function expireKubelets(hosts: TestHost[], master: TestHost): Promise<void> {
  const caKey = await master.host.readFile('/etc/kubernetes/pki/ca.key')
  for (const one of hosts) {
    const file = (await sh(one, 'realpath /var/lib/kubelet/pki/kubelet-client-current.pem')).trim()
    const text = await one.host.readFile(file)
    const key = text.slice(text.search(/-----BEGIN [A-Z ]*KEY/))
    await one.host.writeFile(file, `${await redated(text, caKey, -400)}${key}`)
  }
}

async function expireAll(site: Site): Promise<void> {
  await expireKubelets(nodesOf(site), site.masters[0])
  for (const master of site.masters) await redate(master, Object.keys(issuedBy), -400)
}

async function expireAuthorities(site: Site): Promise<void> {
  const [master] = site.masters
  const expired = {}
  for (const name of Object.keys(issuedBy)) {
    const [text, key] = await Promise.all(
      ['crt', 'key'].map((end) => master.host.readFile(`/etc/kubernetes/${name}.${end}`)),
    )
    expired[name] = await redated(text, key, -400)
  }
  const embed = `s#certificate-authority-data: [A-Za-z0-9+/=]*#certificate-authority-data: ${btoa(expired['pki/ca'])}#`
  await sh(
    master,
    `export KUBECONFIG=/etc/kubernetes/admin.conf
    kubectl --namespace=kube-public get configmap cluster-info --output=json | sed "$1" | kubectl replace --filename=-`,
    embed,
  )
  await expireAll(site)
  for (const node of nodesOf(site)) {
    for (const name of site.masters.includes(node) ? Object.keys(expired) : ['pki/ca'])
      await node.host.writeFile(`/etc/kubernetes/${name}.crt`, expired[name], { mode: 0o644 })
    await sh(node, 'sed -i "$1" /etc/kubernetes/*.conf', embed)
  }
}

/** The script can use `$db`. */
export const withEtcdStopped = (script: string): string =>
  `systemctl stop kubelet; pkill -KILL -x 'etcd|kube-apiserver' || :; sleep 1; db=/var/lib/etcd/member/snap/db
  ${script}; systemctl start kubelet`

export const lastingOutages = {
  'swap is back on': run(`${swapOn}; ${startOver()}`),

  'a kubelet that is not enabled': {
    async cause({ home, masters }) {
      await onEach(masters, 'systemctl disable --quiet kubelet; sync')
      await Promise.all(masters.map(({ machine }) => killMachine(home, machine)))
      await Promise.all(masters.map((host) => restartHost(home, host)))
    },
  },

  'a masked containerd': run('systemctl mask --now --quiet containerd'),

  "Docker's containerd configuration": run(
    `sed -i '/^disabled_plugins/d; 1a disabled_plugins = ["io.containerd.grpc.v1.cri"]' ${containerdConfig}
    systemctl restart containerd; systemctl restart kubelet`,
  ),

  'a typo in the containerd configuration': run(
    `sed -i '2i oom_score = = 1' ${containerdConfig}; systemctl restart containerd || :`,
  ),

  'kubelet flags that an upgrade has removed': {
    cause: ({ masters }) => setKubeletFlag(masters, '--network-plugin cni --container-runtime=remote'),
  },

  'a deleted kubelet configuration': run(`rm ${kubeletConfig}; systemctl restart kubelet`),

  "a kubelet without kubeadm's drop-in": run(
    `rm -f /usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf /etc/systemd/system/kubelet.service.d/10-kubeadm.conf
    systemctl daemon-reload; ${startOver('kube-apiserver')}`,
  ),

  'a new host name': run('hostname renamed; systemctl restart kubelet'),

  'expired certificates': {
    cause: ({ masters }) =>
      Promise.all(
        masters.map(async (master) => {
          await redate(master, Object.keys(issuedBy), -400)
          await sh(master, startOver())
        }),
      ),
  },

  'a renewal without a restart of the controllers': {
    async cause({ masters: [master] }) {
      await redate(master, Object.keys(issuedBy), -400)
      await sh(
        master,
        `${startOver('kube-controller|kube-scheduler')}
        timeout 60 sh -c 'until ss -Hltn | grep -q :10257 && ss -Hltn | grep -q :10259; do sleep 1; done'
        kubeadm certs renew all; ${startOver()}`,
      )
    },
  },

  "an expired kubelet's certificate": {
    async cause({ masters }) {
      await expireKubelets(masters, masters[0])
      await onEach(masters, 'systemctl restart kubelet')
    },
  },

  /** The cluster was switched off for more than a year. */
  'expired certificates on all nodes': {
    async cause(site) {
      await expireAll(site)
      await onEach(nodesOf(site), startOver())
    },
  },

  /** The same after ten years. */
  'expired CAs': {
    async cause(site) {
      await expireAuthorities(site)
      await onEach(nodesOf(site), startOver())
    },
  },

  'a deleted key': run(`rm /etc/kubernetes/pki/apiserver.key; ${startOver('kube-apiserver')}`),

  /** The copy has an old, broken edit, and kubelet takes the file that it reads last. */
  'a copy next to a manifest': run(
    `sed 's/--allow-privileged=/--old-flag=/' ${manifests}/kube-apiserver.yaml >/root/.next
    mv /root/.next ${manifests}/kube-apiserver.yaml.bak; ${startOver('kube-apiserver')}`,
  ),

  'a manifest that was moved away': run(`mv ${manifests}/kube-scheduler.yaml /root`),

  'a manifest that is not YAML': run(
    `cp ${manifests}/kube-apiserver.yaml /root/kube-apiserver.yaml.bak
    ${rewrite('kube-apiserver', 's/^  containers:/ containers: [/')}; ${startOver('kube-apiserver')}`,
  ),

  'a wrong etcd port': run(
    `${rewrite('kube-apiserver', 's/127.0.0.1:2379/127.0.0.1:2380/')}; ${startOver('kube-apiserver')}`,
  ),

  'a wrong path in a flag': run(rewrite('kube-scheduler', '/--kubeconfig=/s/scheduler.conf/schedule.conf/')),

  /** kubeadm was killed before it could go back. */
  'a failed upgrade': run(
    `rm -f /root/kube-*.yaml*; folder=/etc/kubernetes/tmp/kubeadm-backup-manifests-2027-01-01-00-00-00
    mkdir -p $folder; cp ${manifests}/kube-controller-manager.yaml $folder
    ctr --namespace=k8s.io images tag --force $(ctr --namespace=k8s.io images list --quiet | grep /kube-scheduler:) registry.k8s.io/kube-controller-manager:v1.99.0
    ${rewrite('kube-controller-manager', '/image:/s/:v.*/:v1.99.0/')}`,
  ),

  'another service on the port': run(
    `systemctl stop kubelet; pkill -KILL -x kube-apiserver; sleep 1
    printf '[Service]\\nExecStart=/usr/bin/socat TCP6-LISTEN:6443,reuseaddr,fork /dev/null\\n' >/etc/systemd/system/squatter.service
    systemctl start squatter kubelet`,
  ),

  /** A first master then bootstraps an empty cluster. */
  'an etcd disk that was not mounted': run(
    `systemctl stop kubelet; pkill -KILL -x 'etcd|kube-apiserver'; sleep 1; umount /var/lib/etcd; systemctl start kubelet
    timeout 60 sh -c 'until [ -e /var/lib/etcd/member/wal ]; do sleep 1; done'`,
  ),

  'a new address': {
    async cause({ masters: [master] }) {
      const [old, next] = [master.address, master.address.replace(/\d+$/, (last) => `${Number(last) + 60}`)]
      await sh(
        master,
        `set -- $(ip -o -4 address | grep -F ' ${old}/'); ip address del $4 dev $2; ip address add ${next}/\${4#*/} dev $2; ${startOver()}`,
      )
      master.ssh.address = next
      master.address = next
    },
  },

  'a damaged etcd database': run(
    withEtcdStopped(
      'dd if=/dev/zero of=$db bs=4096 seek=2 count=$(($(stat -c %s $db) / 4096 - 2)) conv=notrunc status=none',
    ),
  ),

  'a mistaken reset': run('kubeadm reset --force >/dev/null 2>&1 || :'),
} satisfies Record<string, Pick<Outage, 'cause'> & Partial<Outage>>
