import {
  agentUnit,
  containerdConfig,
  containerdUnit,
  kubeletDropIn,
  kubeletUnit,
} from '../../machine-services.ts'
import { anyRecordFormat } from '../records/formats.ts'
import type { LocalMachine } from '../types.ts'
import { type BootNetwork, bootScript, bootUnit, rebootScript, rebootTarget, rebootUnit } from './boot.ts'
import { type Outside, proxyFiles } from './proxy.ts'

/** One file, directory or link inside a machine's root. */
export type MachineFile =
  | { path: string; content: string; mode?: number }
  | { path: string; linkTo: string }
  | { path: string; folder: true; mode?: number }

export interface MachineFilesInput {
  machine: Pick<LocalMachine, 'id' | 'address'>
  /** Written to /etc/holdfast/identity.json. Contains no secrets. */
  identity: object
  network: Omit<BootNetwork, 'address'>
  cgroupVersion: 1 | 2
  /** The host's name servers, for machines with egress. */
  nameservers: readonly string[]
  /** The host's proxy and CAs, for machines with egress. */
  outside: Outside
  /** 32 hexadecimal digits. Without it, every boot of a machine would be its "first boot". */
  systemdMachineId: string
}

/** Tools that `nsenter` and kubeadm look for in the usual places. */
const linkedTools = ['kubelet', 'kubeadm', 'kubectl', 'containerd', 'ctr', 'etcdctl', 'etcdutl'] as const

/** Units that cost boot time and are useless in a machine. The kernel's settings and modules belong to the host. */
const maskedUnits = [
  'ctrl-alt-del.target',
  'kexec.target',
  'dev-hugepages.mount',
  'dev-mqueue.mount',
  'kmod-static-nodes.service',
  'ldconfig.service',
  'modprobe@.service',
  'proc-sys-fs-binfmt_misc.automount',
  'remote-fs.target',
  'sys-fs-fuse-connections.mount',
  'sys-kernel-config.mount',
  'sys-kernel-debug.mount',
  'sys-kernel-tracing.mount',
  'systemd-ask-password-console.path',
  'systemd-ask-password-wall.path',
  'systemd-binfmt.service',
  'systemd-firstboot.service',
  'systemd-hwdb-update.service',
  'systemd-initctl.socket',
  'systemd-journal-catalog-update.service',
  'systemd-machine-id-commit.service',
  'systemd-modules-load.service',
  'systemd-pcrphase.service',
  'systemd-pstore.service',
  'systemd-random-seed.service',
  'systemd-remount-fs.service',
  'systemd-sysctl.service',
  'systemd-sysusers.service',
  'systemd-tmpfiles-setup-dev.service',
  'systemd-update-done.service',
  'systemd-update-utmp-runlevel.service',
  'systemd-update-utmp.service',
  'systemd-user-sessions.service',
  'time-set.target',
] as const

/** Files that are added to the common root before each boot. Pure. */
export function machineFiles(input: MachineFilesInput): MachineFile[] {
  const { machine, network } = input
  const enabled: [unit: string, target: string][] = [
    ['holdfast-boot.service', 'sysinit.target'],
    ['containerd.service', 'multi-user.target'],
    ['holdfast-agent.service', 'multi-user.target'],
  ]
  return [
    { path: '/etc/hostname', content: `${machine.id}\n` },
    { path: '/etc/machine-id', content: `${input.systemdMachineId}\n`, mode: 0o444 },
    { path: '/etc/hosts', content: hosts(machine) },
    { path: '/etc/resolv.conf', content: resolvConf(input) },
    { path: '/etc/holdfast', folder: true },
    { path: '/etc/holdfast/identity.json', content: `${anyRecordFormat.write(input.identity, 2)}\n` },
    {
      path: '/etc/holdfast/boot.sh',
      content: bootScript({ ...network, address: machine.address }),
      mode: 0o755,
    },
    { path: '/etc/profile.d/holdfast.sh', content: profile },
    {
      path: '/etc/containerd/config.toml',
      // runc is found on the unit's PATH: legacy machines have it in their root, not among their binaries.
      content: containerdConfig(input.cgroupVersion === 2 ? 'systemd' : 'cgroupfs', {
        appArmor: false,
        runc: 'runc',
      }),
    },
    { path: '/etc/crictl.yaml', content: 'runtime-endpoint: unix:///run/containerd/containerd.sock\n' },
    { path: '/etc/systemd/journald.conf.d/holdfast.conf', content: journald },
    { path: '/etc/systemd/system/holdfast-boot.service', content: bootUnit },
    { path: '/etc/systemd/system/containerd.service', content: containerdUnit },
    { path: '/etc/systemd/system/kubelet.service', content: kubeletUnit, mode: 0o600 },
    { path: '/etc/systemd/system/kubelet.service.d/10-kubeadm.conf', content: kubeletDropIn, mode: 0o600 },
    { path: '/etc/systemd/system/holdfast-agent.service', content: agentUnit },
    { path: '/usr/local/sbin/reboot', content: rebootScript, mode: 0o755 },
    { path: '/etc/systemd/system/reboot.target', content: rebootTarget },
    { path: '/etc/systemd/system/holdfast-reboot.service', content: rebootUnit },
    { path: '/etc/systemd/system/default.target', linkTo: '/usr/lib/systemd/system/multi-user.target' },
    ...proxyFiles(network.egress === 'nat' ? input.outside : undefined, network.cidr),
    ...enabled.map(([unit, target]) => ({
      path: `/etc/systemd/system/${target}.wants/${unit}`,
      linkTo: `/etc/systemd/system/${unit}`,
    })),
    ...maskedUnits.map((unit) => ({ path: `/etc/systemd/system/${unit}`, linkTo: '/dev/null' })),
    ...linkedTools.map((tool) => ({ path: `/usr/local/bin/${tool}`, linkTo: `/opt/holdfast/bin/${tool}` })),
    { path: '/usr/bin/kubelet', linkTo: '/opt/holdfast/bin/kubelet' },
    { path: '/var/log/journal', folder: true },
  ]
}

function hosts(machine: MachineFilesInput['machine']): string {
  return ['127.0.0.1 localhost', '::1 localhost ip6-localhost', `${machine.address} ${machine.id}`, ''].join(
    '\n',
  )
}

/**
 * kubelet needs a name server to start sandboxes. Without egress, this is the machine itself. Nothing listens there,
 * so queries for external names fail immediately.
 */
function resolvConf({ machine, network, nameservers }: MachineFilesInput): string {
  const servers = network.egress === 'nat' && nameservers.length > 0 ? nameservers : [machine.address]
  return servers
    .slice(0, 3)
    .map((server) => `nameserver ${server}\n`)
    .join('')
}

const profile = 'export PATH="/opt/holdfast/bin:$PATH" KUBECONFIG=/etc/kubernetes/admin.conf\n'

/** Thousands of the host's kernel messages would end up in each machine's journal. */
const journald = [
  '[Journal]',
  'Storage=persistent',
  'SystemMaxUse=64M',
  'RuntimeMaxUse=16M',
  'ForwardToSyslog=no',
  'ReadKMsg=no',
  'Audit=no',
  'RateLimitIntervalSec=0',
  '',
].join('\n')
