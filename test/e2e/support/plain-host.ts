import { chmod, mkdir, rm, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { MachineAssets } from '../../../src/assets/machine-assets.ts'
import { localHost } from '../../../src/base/exec/local.ts'
import { hostHasSystemd, spawnDetached } from '../../../src/base/exec/process.ts'
import type { Home } from '../../../src/base/system/home.ts'
import { bootScript, bootUnit } from '../../../src/clouds/local/machine/boot.ts'
import { machineFolders, prepareMachineFolder } from '../../../src/clouds/local/machine/folder.ts'
import { machineCommand, machineName } from '../../../src/clouds/local/machine/nspawn.ts'
import type { LocalCluster, LocalMachine } from '../../../src/clouds/local/types.ts'
import { containerdConfig } from '../../../src/clouds/machine-services.ts'
import type { HostKind } from './ssh-host-root.ts'

/** Where the programs are on a plain host; /usr/bin has links, as from Debian's packages. */
const programs = '/usr/lib/kubernetes/bin'
const installed = [
  'containerd',
  'containerd-shim-runc-v2',
  'ctr',
  'kubeadm',
  'kubectl',
  'kubelet',
  'runc',
] as const

/** Holdfast's own parts of a machine. An administrator's host has none of them. */
const holdfastFiles = [
  'etc/holdfast',
  'etc/profile.d/holdfast.sh',
  'etc/systemd/system/containerd.service',
  'etc/systemd/system/holdfast-agent.service',
  'etc/systemd/system/holdfast-boot.service',
  'etc/systemd/system/holdfast-reboot.service',
  'etc/systemd/system/kubelet.service',
  'etc/systemd/system/kubelet.service.d',
  'etc/systemd/system/multi-user.target.wants',
  'etc/systemd/system/reboot.target',
  'etc/systemd/system/sysinit.target.wants',
  'usr/bin/kubelet',
  'usr/local/bin',
  'usr/local/sbin',
]

/** Debian's packages enable their units. */
const unfriendlyLinks = [
  'dbus-org.fedoraproject.FirewallD1',
  ...['firewalld', 'haproxy', 'keepalived'].map((name) => `multi-user.target.wants/${name}`),
].map((name) => `etc/systemd/system/${name}.service`)

const bootFile = '/usr/local/lib/host-boot.sh'
/** Run at each boot if it is there. */
export const routesFile = '/etc/pod-routes.sh'

const containerdUnit = `[Unit]
Description=containerd container runtime
After=host-boot.service dbus.service

[Service]
ExecStart=/usr/bin/containerd
Type=notify
Delegate=yes
KillMode=process
Restart=always
RestartSec=5
LimitNPROC=infinity
LimitCORE=infinity
TasksMax=infinity
OOMScoreAdjust=-999

[Install]
WantedBy=multi-user.target
`

/** Both kubelet files are those of kubeadm's packages (kubernetes/release, cmd/krel/templates/latest). */
export const kubeletUnit = `[Unit]
Description=kubelet: The Kubernetes Node Agent
Wants=network-online.target
After=network-online.target

[Service]
ExecStart=/usr/bin/kubelet
Restart=always
StartLimitInterval=0
RestartSec=10

[Install]
WantedBy=multi-user.target
`

export const kubeletDropIn = `[Service]
Environment="KUBELET_KUBECONFIG_ARGS=--bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf"
Environment="KUBELET_CONFIG_ARGS=--config=/var/lib/kubelet/config.yaml"
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
EnvironmentFile=-/etc/default/kubelet
ExecStart=
ExecStart=/usr/bin/kubelet $KUBELET_KUBECONFIG_ARGS $KUBELET_CONFIG_ARGS $KUBELET_KUBEADM_ARGS $KUBELET_EXTRA_ARGS
`

type Network = NonNullable<LocalCluster['network']>

/** Makes the disk of a new host: Debian with containerd, and nothing of Holdfast's. A plain one also has the files of kubeadm's packages. */
export async function makePlainDisk(
  home: Home,
  machine: LocalMachine,
  network: Network,
  assets: MachineAssets,
  extra: Record<string, string>,
  kind: HostKind = 'plain',
): Promise<void> {
  await prepareMachineFolder(home, machine, network, { bare: true }, assets)
  const { upper, containerd } = machineFolders(home, machine.cluster, machine.id)
  for (const path of holdfastFiles) await rm(join(upper, path), { recursive: true, force: true })
  const isPlain = kind !== 'packaged'
  if (!isPlain) {
    // Debian's containerd has its own configuration, and cannot read the images of a newer one.
    for (const path of [join(upper, 'etc/containerd'), containerd]) await rm(path, { recursive: true })
    await mkdir(containerd)
  }
  // Removes /run/nologin, which keeps users other than root out.
  await rm(join(upper, 'etc/systemd/system/systemd-user-sessions.service'))
  const boot = bootScript({ ...network, address: machine.address })
    .replace(/^set_sysctl net\/ipv4\/tcp_retries2 .*$/m, '')
    .replace(/^exit 0$/m, `[ ! -e ${routesFile} ] || sh ${routesFile}\nexit 0`)
  const ofPackages = {
    '/etc/containerd/config.toml': containerdConfig('systemd')
      .replace(/.*stats_collect_period.*\n/, '')
      .replaceAll('/opt/holdfast/bin', '/usr/bin'),
    '/usr/lib/systemd/system/containerd.service': containerdUnit,
    '/usr/lib/systemd/system/kubelet.service': kubeletUnit,
    '/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf': kubeletDropIn,
  }
  const files: Record<string, string> = {
    [bootFile]: boot,
    '/etc/systemd/system/host-boot.service': bootUnit.replace('/etc/holdfast/boot.sh', bootFile),
    ...(isPlain && ofPackages),
    // The disk is this host's, and often nearly full of other things.
    '/etc/default/kubelet':
      'KUBELET_EXTRA_ARGS=--image-gc-high-threshold=100 --eviction-hard=memory.available<100Mi\n',
    ...extra,
  }
  for (const [path, content] of Object.entries(files)) {
    await mkdir(dirname(join(upper, path)), { recursive: true, mode: 0o755 })
    await writeFile(join(upper, path), content)
    await chmod(join(upper, path), /^\/root\/|_key$|sudoers/.test(path) ? 0o600 : 0o644)
  }
  const links: Record<string, string> = {
    '/etc/systemd/system/sysinit.target.wants/host-boot.service': '/etc/systemd/system/host-boot.service',
    ...Object.fromEntries(
      ['containerd', ...(isPlain ? ['kubelet'] : []), 'ssh'].map((unit) => [
        `/etc/systemd/system/multi-user.target.wants/${unit}.service`,
        `/usr/lib/systemd/system/${unit}.service`,
      ]),
    ),
    ...(isPlain && Object.fromEntries(installed.map((name) => [`/usr/bin/${name}`, `${programs}/${name}`]))),
  }
  for (const [path, target] of Object.entries(links)) {
    await mkdir(dirname(join(upper, path)), { recursive: true, mode: 0o755 })
    await symlink(target, join(upper, path))
  }
  // This device is overlayfs's whiteout.
  if (kind === 'unfriendly')
    for (const path of unfriendlyLinks) await localHost().run(['mknod', join(upper, path), 'c', '0', '0'])
}

/** Boots a host on its own disk. Static pods stay on it, unlike on Holdfast's machines. */
export async function bootPlainHost(home: Home, machine: LocalMachine, assets: MachineAssets): Promise<void> {
  const folders = machineFolders(home, machine.cluster, machine.id)
  const { command, env } = machineCommand(home, machine, folders, assets, hostHasSystemd())
  const [program = '', ...words] = command
    .map((word) =>
      word === `--bind-ro=${assets.binDir}:/opt/holdfast/bin`
        ? `--bind-ro=${assets.binDir}:${programs}`
        : word,
    )
    .filter(
      (word) =>
        !/^--(bind|bind-ro|tmpfs)=.*(\/opt\/holdfast\/|\/var\/lib\/holdfast\/|\/etc\/kubernetes\/manifests)/.test(
          word,
        ),
    )
  machine.process = await spawnDetached({
    name: machineName(home, machine.id),
    command: [program, ...words],
    logFile: folders.console,
    env,
  })
}

/** Removes containerd and Kubernetes, so that only systemd and sshd are left. */
export const makeBare = `
systemctl disable --now containerd kubelet
rm -rf /var/lib/containerd /etc/containerd /usr/lib/systemd/system/containerd.service
rm -rf /usr/lib/systemd/system/kubelet.service*
for name in containerd containerd-shim-runc-v2 ctr kubeadm kubectl kubelet runc; do rm /usr/bin/$name; done
systemctl daemon-reload`
