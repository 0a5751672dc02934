import type { BootNetworkSetup } from '../../../agent/context.ts'
import { formatIpv4, parseIpv4 } from '../../../spec/cidr.ts'

export const bootScriptFile = '/etc/holdfast/boot.sh'

/** Runs first on a machine, before any of its services. */
export const bootUnit = `[Unit]
Description=Prepare this machine: mounts, kernel settings, network
DefaultDependencies=no
Before=sysinit.target systemd-sysctl.service systemd-tmpfiles-setup.service systemd-journald.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh ${bootScriptFile}

[Install]
WantedBy=sysinit.target
`

/**
 * `reboot` on a machine is delegated to the cloud. A normal systemd reboot would make systemd-nspawn exit, and the
 * machine would be replaced.
 */
export const rebootTarget = `[Unit]
Description=Reboot
DefaultDependencies=no
Wants=holdfast-reboot.service
`

/** systemd's `reboot` first looks for a login manager, which machines do not have, and prints an error. */
export const rebootScript = '#!/bin/sh\nexec systemctl --no-block start reboot.target\n'

export const rebootUnit = `[Unit]
Description=Ask the cloud to reboot this machine
DefaultDependencies=no
StartLimitIntervalSec=0

[Service]
Type=oneshot
ExecStart=/bin/sh -c 'printf "POST /reboot HTTP/1.0\\r\\nContent-Length: 0\\r\\n\\r\\n" | socat -t 5 - UNIX-CONNECT:/opt/holdfast/cloud/cloud.sock'
Restart=on-failure
RestartSec=1
`

export interface BootNetwork {
  address: string
  /** The machines' network, for example 10.213.0.0/24. */
  cidr: string
  gateway: string
  egress: 'none' | 'nat'
  /** A fleet's hub reaches these addresses even without egress. */
  peers?: readonly string[]
}

/**
 * kubelet does not start unless it can set these, but they belong to the whole host, which would then reboot on every
 * kernel oops. Machines get plain files in their place. See `setupKernelTunables` in kubelet's container manager.
 */
export const kubeletTunables = [
  'kernel/keys/root_maxbytes',
  'kernel/keys/root_maxkeys',
  'kernel/panic',
  'kernel/panic_on_oops',
  'vm/overcommit_memory',
  'vm/panic_on_oom',
] as const

/**
 * nspawn mounts cgroups read-only, but containerd and kubelet write to them. A plain remount leaves cgroup
 * v1's `memory` read-only, hence `bind`. Container mounts must reach kubelet, hence shared. /proc/sys stays read-only
 * except for the machine's own network, so that neither systemd nor a package changes the host's kernel. Settings
 * that this kernel does not support are skipped. Cilium needs /sys/fs/bpf, which is missing from nspawn's /sys.
 */
export function bootScript(network: BootNetwork): string {
  const prefixLength = network.cidr.split('/')[1] ?? '24'
  const settings = Object.entries(sysctls)
    .map(([name, value]) => `set_sysctl ${name} ${value}`)
    .join('\n')
  return `# Written by Holdfast before each boot.
mount --make-rshared /
if [ "$(stat -f -c %T /sys)" = tmpfs ] && mount -o remount,rw /sys; then
  mkdir -p /sys/fs/bpf
  mount -o remount,bind,ro /sys
fi || true
mountpoint -q /sys/fs/bpf || mount -t bpf bpf /sys/fs/bpf || true
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
  mount -o remount,bind,rw /sys/fs/cgroup
else
  while read -r _ hierarchy kind _; do
    case "$hierarchy $kind" in "/sys/fs/cgroup/"*" cgroup"*) mount -o remount,bind,rw "$hierarchy" ;; esac
  done </proc/mounts
fi
mkdir -p /run/tunables
for name in ${kubeletTunables.join(' ')}; do
  copy="/run/tunables/\${name##*/}"
  cat "/proc/sys/$name" >"$copy" && mount --bind "$copy" "/proc/sys/$name"
done
mkdir -p /etc/kubernetes/manifests

set_sysctl() {
  if [ -w "/proc/sys/$1" ]; then echo "$2" >"/proc/sys/$1" || true; fi
}
${settings}

ip link set lo up
ip address replace ${network.address}/${prefixLength} dev eth0
ip link set eth0 up
${network.egress === 'nat' ? `ip route replace default via ${network.gateway}` : '# No default route: this machine talks to its own cluster only.'}
${(network.peers ?? []).map((peer) => `${peerRoute(peer, network.gateway).join(' ')}\n`).join('')}exit 0
`
}

/** Reads the network setup back from `bootScript`, for the agent to reconcile. Pure. */
export function networkIn(script: string): BootNetworkSetup {
  const all = (pattern: RegExp): string[][] => [...script.matchAll(pattern)].map((match) => match.slice(1))
  const cidrOf = (to: string): string => (to === 'default' ? '0.0.0.0/0' : to.includes('/') ? to : `${to}/32`)
  // The kernel adds this route with the address, but it can be removed separately.
  const connected = all(/^ip address replace (\S+)\/(\d+)/gm).map(([address = '', prefix]) => {
    const own = parseIpv4(address) ?? 0
    const cidr = `${formatIpv4(own - (own % 2 ** (32 - Number(prefix))))}/${prefix}`
    return [`route replace ${cidr} dev eth0 proto kernel src ${address}`, cidr]
  })
  return {
    sysctls: all(/^set_sysctl (\S+) (\S+)$/gm).map(([name, value = '']) => [`/proc/sys/${name}`, value]),
    links: all(/^ip ((?:link|address) .+)$/gm).flat(),
    routes: [...connected, ...all(/^ip (route replace (\S+) .+)$/gm)].map(([line = '', to = '']) => [
      cidrOf(to),
      line,
    ]),
  }
}

/**
 * These settings only affect the machine's own network namespace. `arp_notify` immediately announces that an address
 * has moved to another machine. With `tcp_retries2` at 2, connections to an unreachable machine time out after three
 * seconds instead of 15 minutes. This matters because an etcd leader cannot send anything while it closes connections
 * to a removed member, which takes up to five seconds if that member is unreachable.
 */
const sysctls = {
  'net/ipv4/ip_forward': 1,
  'net/ipv4/tcp_retries2': 2,
  'net/ipv4/conf/all/rp_filter': 0,
  'net/ipv4/conf/default/rp_filter': 0,
  'net/ipv4/conf/eth0/rp_filter': 0,
  'net/ipv4/conf/eth0/arp_notify': 1,
  'net/bridge/bridge-nf-call-iptables': 1,
  'net/bridge/bridge-nf-call-ip6tables': 1,
  'net/ipv6/conf/eth0/accept_ra': 0,
} as const

export const peerRoute = (peer: string, gateway: string): [string, ...string[]] => [
  'ip',
  'route',
  'replace',
  peer,
  'via',
  gateway,
]
