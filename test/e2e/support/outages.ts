import { setTimeout as sleep } from 'node:timers/promises'
import { initConfiguration } from '../../../bench/kubeadm-config.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import type { Home } from '../../../src/base/system/home.ts'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { editManifest, sh, untilRunning, withEtcdctl } from './administrator.ts'
import { issuedBy, redate } from './redate.ts'
import { restartHost, type TestHost } from './ssh-hosts.ts'
import { eventually } from './wait.ts'

/** Ordinary events that break a kubeadm cluster, or seem to. Nothing here uses Holdfast. */

/** etcd's data is on a mount of its own, as in `healingBed`. */
export interface Site {
  home: Home
  masters: TestHost[]
  spare?: TestHost
  workers?: TestHost[]
}

export interface Outage {
  /** Returns once the cause is in place, and whatever it restarts on purpose runs again. */
  cause(site: Site): Promise<unknown>
  /** Removes the cause, and repairs nothing else. */
  remove(site: Site): Promise<unknown>
  /** The programs on this host that the cause breaks. All others are healthy. */
  breaks?(host: TestHost, site: Site): string[]
}

const controllers = ['kube-scheduler', 'kube-controller-manager']
const controlPlane = ['etcd', 'kube-apiserver', ...controllers]

export const onEach = (hosts: TestHost[], script: string) =>
  Promise.all(hosts.map((host) => sh(host, script)))
const hostsOf = ({ masters, spare }: Site): TestHost[] => (spare ? [...masters, spare] : masters)
const majorityOf = ({ masters }: Site): TestHost[] => masters.slice(0, Math.floor(masters.length / 2) + 1)

/** A member without quorum fails kubelet's probes in the end, and takes its apiserver along. */
const withoutQuorum: Outage['breaks'] = (host, { masters }) => (masters.includes(host) ? controlPlane : [])

const setFlag = (master: TestHost, component: string, flag: string, isOn: boolean) =>
  editManifest(master, component, ({ containers: [main] }) => {
    main.command = [...main.command.filter((word) => word !== flag), ...(isOn ? [flag] : [])]
  })

export const setKubeletFlag = (hosts: TestHost[], flag: string) =>
  onEach(
    hosts,
    `cp /etc/default/kubelet /root/kubelet.before; sed -i 's/$/ ${flag}/' /etc/default/kubelet; systemctl restart kubelet`,
  )
const resetKubeletFlags = (hosts: TestHost[]) =>
  onEach(hosts, 'mv /root/kubelet.before /etc/default/kubelet; systemctl restart kubelet')

/** A container gets a read-only bind mount as a writable one, so a small file system with a copy stands in. */
const coverWithCopy = (folder: string, then: string): string => `
mkdir -p /root/copy; mount -t tmpfs -o size=600m,mode=700 tmpfs /root/copy; cp --archive --sparse=always ${folder}/. /root/copy
${then}; mount --bind /root/copy ${folder}; umount /root/copy`
const whileEtcdIsFrozen = (script: string): string =>
  `pkill -STOP -x etcd || :\n${script}\npkill -KILL -x etcd || :`

const fill = 'mount -o remount,size=$(df --output=used /root/copy | tail -n 1 | tr -d " ")k /root/copy'
/** The data moves to a larger disk. */
const uncover = (folder: string): string => `
mount --bind ${folder} /root/copy; umount --lazy ${folder}
find ${folder} -mindepth 1 -delete; cp --archive /root/copy/. ${folder}; umount --lazy /root/copy`

function badManifest(component: string, edit: string): Outage {
  const file = `/etc/kubernetes/manifests/${component}.yaml`
  return {
    cause: ({ masters }) =>
      onEach(
        masters,
        `cp ${file} /root/good.yaml; sed '${edit}' ${file} >/root/bad.yaml; mv /root/bad.yaml ${file}`,
      ),
    remove: ({ masters }) => onEach(masters, `mv /root/good.yaml ${file}`),
    breaks: () => (component === 'kube-apiserver' ? [component, ...controllers] : [component]),
  }
}

export const outages = {
  /** As after a power outage, when storage arrives after the kubelet. */
  'late disks': {
    async cause(site) {
      await onEach(majorityOf(site), 'touch /root/no-disk; sync')
      await Promise.all(majorityOf(site).map(({ machine }) => killMachine(site.home, machine)))
      await Promise.all(majorityOf(site).map((host) => restartHost(site.home, host)))
      await onEach(majorityOf(site), 'systemctl start kubelet')
    },
    remove: (site) => onEach(majorityOf(site), 'rm /root/no-disk; mount --bind /srv/etcd /var/lib/etcd'),
    breaks: withoutQuorum,
  },

  /** The inventory still lists a former first master, so the playbook writes its manifests again. */
  'kubeadm on the spare': {
    async cause({ spare }) {
      const version = kubernetes.defaultVersion
      const facts = {
        ...{
          kubernetesVersion: version,
          etcdVersion: componentVersions(version).etcd,
          withoutEndpoint: true,
        },
        ...{ cgroupDriver: 'systemd', token: 'abcdef.0123456789abcdef', certificateKey: '0'.repeat(64) },
      }
      await spare.host.writeFile('/root/kubeadm.yaml', initConfiguration(facts, spare.name, spare.address))
      await sh(
        spare,
        'for phase in "etcd local" "control-plane apiserver"; do kubeadm init phase $phase --config=/root/kubeadm.yaml; done',
      )
      const own = '--server=https://127.0.0.1:6443 --insecure-skip-tls-verify --token=none'
      await eventually('the empty cluster serves', 120_000, () =>
        sh(spare, `kubectl ${own} get --raw=/readyz 2>&1 | grep -E '^ok$|logged in'`),
      )
    },
    async remove({ spare }) {
      await sh(spare, 'rm /etc/kubernetes/manifests/*.yaml')
      await eventually('it has stopped', 120_000, () =>
        sh(spare, 'test -z "$(pgrep -x "etcd|kube-apiserver")"; rm -rf /var/lib/etcd/member'),
      )
    },
    breaks: (host, { spare }) => (host === spare ? controlPlane : []),
  },

  /** The certificates have 60 days left. An agent that saw them before the key is gone would simply renew them. */
  'an offline CA key': {
    cause: ({ masters }) =>
      Promise.all(
        masters.map(async (master) => {
          await sh(master, 'pkill -STOP -f agent.cjs$ || :')
          await redate(master, ['pki/ca'], -305)
          await sh(master, 'mv /etc/kubernetes/pki/ca.key /root; pkill -CONT -f agent.cjs$ || :')
        }),
      ),
    remove: ({ masters }) => onEach(masters, 'mv /root/ca.key /etc/kubernetes/pki'),
  },

  /** A running apiserver keeps the key in memory. */
  'a deleted apiserver key': {
    cause: ({ masters }) => onEach(masters, 'rm /etc/kubernetes/pki/apiserver.key'),
    remove: async () => {},
  },

  /** What a renewal under a clock that was a month ahead leaves. The clock is right again, so nothing is left to remove. */
  'certificates that are not valid yet': {
    cause: ({ masters }) =>
      Promise.all(
        masters.map(async (master) => {
          await redate(master, Object.keys(issuedBy), 30)
          await sh(master, 'pkill -KILL -x "etcd|kube-apiserver" || :')
        }),
      ),
    remove: async () => {},
    breaks: withoutQuorum,
  },

  'full disks': {
    cause: (site) =>
      onEach(
        majorityOf(site),
        `${whileEtcdIsFrozen(coverWithCopy('/var/lib/etcd', fill))}
        ${coverWithCopy('/var/lib/holdfast', fill)}`,
      ),
    remove: (site) =>
      onEach(
        majorityOf(site),
        `umount --lazy /var/lib/holdfast; ${whileEtcdIsFrozen(uncover('/var/lib/etcd'))}`,
      ),
    breaks: withoutQuorum,
  },

  'read-only disks': {
    cause: (site) =>
      onEach(
        majorityOf(site),
        whileEtcdIsFrozen(coverWithCopy('/var/lib/etcd', 'mount -o remount,ro /root/copy')),
      ),
    remove: (site) => onEach(majorityOf(site), 'umount --lazy /var/lib/etcd'),
    breaks: withoutQuorum,
  },

  'a stopped kubelet': {
    cause: ({ masters }) => sh(masters[0], 'systemctl stop kubelet'),
    remove: ({ masters }) => sh(masters[0], 'systemctl start kubelet'),
    breaks: (host, { masters }) => (host === masters[0] ? ['kubelet'] : []),
  },

  'a restarted containerd': {
    cause: (site) => onEach(hostsOf(site), 'systemctl restart containerd'),
    remove: async () => {},
  },

  /** The kubelet on one host restarts meanwhile, and cannot start without its runtime. */
  'a stopped containerd': {
    async cause(site) {
      await onEach(hostsOf(site), 'systemctl stop containerd')
      await sh(site.masters[0], 'systemctl restart --no-block kubelet')
    },
    remove: (site) => onEach(hostsOf(site), 'systemctl start containerd'),
    breaks: (host, { masters }) => (host === masters[0] ? ['kubelet'] : []),
  },

  /** Configuration management puts back a flag that an administrator removed. */
  'a rewritten --bind-address': {
    async cause({ masters }) {
      for (const master of masters) {
        await setFlag(master, 'kube-apiserver', `--bind-address=${master.address}`, true)
        await untilRunning(master, { 'kube-apiserver': `--bind-address=${master.address}` })
        await eventually('it listens', 60_000, () => sh(master, `ss -Hltn | grep ' ${master.address}:6443 '`))
      }
    },
    async remove({ masters }) {
      for (const master of masters) {
        await setFlag(master, 'kube-apiserver', `--bind-address=${master.address}`, false)
        await eventually('it listens', 180_000, () => sh(master, `ss -Hltn | grep -F ' *:6443 '`))
      }
    },
  },

  'a rewritten kubelet flag': {
    cause: (site) => setKubeletFlag(hostsOf(site), '--healthz-port=0'),
    remove: (site) => resetKubeletFlags(hostsOf(site)),
  },

  'a bad kubelet flag': {
    cause: ({ masters }) => setKubeletFlag(masters, '--no-such-flag'),
    remove: ({ masters }) => resetKubeletFlags(masters),
    breaks: (host, { masters }) => (masters.includes(host) ? ['kubelet'] : []),
  },

  'a bad apiserver flag': badManifest('kube-apiserver', 's/--secure-port=/--no-such-flag=/'),
  'a scheduler image that does not exist': badManifest('kube-scheduler', '/image:/s/$/-missing/'),

  /** Live data fills the quota, so compaction and defragmentation cannot help. Give etcd a small one. */
  'a full etcd': {
    cause: ({ masters }) =>
      withEtcdctl(
        masters[0],
        `for round in 1 2 3 4; do
          etcdctl defrag --cluster --command-timeout=60s; etcdctl alarm disarm
          for n in $(seq 200); do head -c 1000000 /dev/zero | tr '\\0' x | etcdctl put /filler/$round/$n || break; done
        done
        etcdctl alarm list | grep NOSPACE`,
      ),
    remove: ({ masters }) => withEtcdctl(masters[0], 'etcdctl del --prefix /filler/'),
    breaks: () => controllers,
  },

  /** The spare is first, and two masters take longer than `boot`. */
  'hosts that boot at different speeds': {
    async cause(site) {
      await Promise.all(hostsOf(site).map(({ machine }) => killMachine(site.home, machine)))
      for (const host of hostsOf(site).toReversed().slice(0, -2)) {
        await restartHost(site.home, host)
        await sh(host, 'systemctl start kubelet')
      }
    },
    async remove({ home, masters }) {
      for (const host of masters.slice(0, 2)) {
        await restartHost(home, host)
        await sleep(20_000)
      }
    },
    breaks: withoutQuorum,
  },
} satisfies Record<string, Outage>
