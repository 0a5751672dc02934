import { assignSlots, renderHaproxy, unprivilegedId } from '../../balancer/render.ts'
import type { Host } from '../../hosts/host.ts'
import { ownApiserver } from '../../plan/api-route.ts'
import { balancerConfig, balancerFolder, balancerUnit as unit } from './host-facts.ts'

/** Each worker has a balancer, so their checks add up. */
const checkIntervalMs = 2_000

/** Where HAProxy listens on masters. */
export const masterPort = 16443
/** Where HAProxy tells whether the apiserver next to it is ready. */
export const healthPort = 16444
const table = 'holdfast-api'
const redirectFile = '/etc/kubernetes/holdfast-redirect.sh'

const unitFile = `[Unit]
Description=Load balancer in front of the Kubernetes API
After=network.target
Before=kubelet.service
StartLimitIntervalSec=0

[Service]
RootDirectory=${balancerFolder}
RootDirectoryStartOnly=yes
MountAPIVFS=yes
ExecStart=/usr/sbin/haproxy -W -db -f /etc/haproxy.cfg
ExecStartPost=-/bin/sh ${redirectFile}
ExecStopPost=-/bin/sh -c 'nft delete table ip ${table} 2>/dev/null'
KillMode=mixed
Restart=always
RestartSec=1
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
`

/** Waits until HAProxy listens on port $1. */
const untilListening = `
for try in $(seq 50); do
  if ss -Hltn "sport = :$1" | grep -q .; then break; fi
  sleep 0.1
done
ss -Hltn "sport = :$1" | grep -q .`

/** A changed configuration is loaded without closing connections. */
const startScript = `
systemctl daemon-reload
systemctl enable --quiet ${unit}
if systemctl is-active --quiet ${unit}; then
  systemctl kill --kill-who=main --signal=USR2 ${unit}
else
  systemctl restart ${unit}
fi
{ ${untilListening}
} || { echo "HAProxy does not listen: $(journalctl -u ${unit} -n 5 --no-pager -o cat)" >&2; exit 1; }
[ ! -f ${redirectFile} ] || sh ${redirectFile}`

export interface BalancerPlace {
  /** The apiservers' port. */
  port: number
  targets: readonly string[]
  /** Only on masters, where the apiserver has the port: their own address, and those of all nodes. */
  master?: { address: string; nodes: readonly string[]; shared?: string | undefined }
}

/**
 * Runs HAProxy on a host. On a worker it listens on 127.0.0.1. On a master, the kernel sends connections to the master's own
 * address there, so that they reach another master while its own apiserver is not ready. Other nodes' balancers reach the
 * apiserver itself; otherwise a connection could go round in circles. Without \`nft\`, all reach the apiserver itself.
 */
export async function startBalancer(
  host: Host,
  haproxy: () => Promise<string>,
  { port, targets, master }: BalancerPlace,
): Promise<void> {
  // A copy that does not run is replaced, too.
  const { stdout } = await host.run([
    'sh',
    '-c',
    `chroot ${balancerFolder} /usr/sbin/haproxy -v 2>/dev/null || :`,
  ])
  if (stdout === '') {
    const archive = `${balancerFolder}.tar`
    await host.upload(await haproxy(), archive)
    const unpack = `mkdir -p ${balancerFolder} && tar -xf ${archive} -C ${balancerFolder} && rm ${archive}`
    await host.run(['sh', '-c', unpack])
  }
  const endpoint = master ? { address: '0.0.0.0', port: masterPort } : { address: '127.0.0.1', port }
  const config = renderHaproxy({
    endpoint,
    apiserverPort: port,
    ...(master ? {} : { checkIntervalMs }),
    // kubelet would wait for minutes on a connection to an apiserver whose etcd is down.
    closesSessions: true,
    ...(master?.shared ? { health: { port: healthPort, address: ownApiserver } } : {}),
    slots: assignSlots(
      {},
      targets.map((address) => ({ name: address, address })),
    ),
    adminSocket: '/run/admin.sock',
    uid: unprivilegedId,
    gid: unprivilegedId,
  })
  await host.writeFile(balancerConfig, config, { mode: 0o644 })
  await host.writeFile(`/etc/systemd/system/${unit}`, unitFile, { mode: 0o644 })
  if (master) await host.writeFile(redirectFile, redirectScript(port, master), { mode: 0o644 })
  await host.run(['sh', '-c', startScript, 'sh', String(endpoint.port)])
}

/**
 * HAProxy must listen first. The rules are replaced as a whole. A firewall that drops what it does not know would drop
 * redirected connections from outside, because they have another port then. They reach the apiserver itself instead.
 */
const redirectScript = (
  port: number,
  { address, nodes, shared }: NonNullable<BalancerPlace['master']>,
): string => `set -- ${masterPort}
${untilListening} || exit 1
command -v nft >/dev/null || exit 0
outside='ip saddr != { ${nodes.join(', ')} } ip daddr ${address} tcp dport ${port} redirect to :${masterPort}'
shared='${shared ? `ip daddr ${shared} tcp dport ${port} redirect to :${masterPort}` : ''}'
if systemctl is-active --quiet firewalld || nft list ruleset | grep -q 'hook input .*policy drop' ||
  iptables -S INPUT 2>/dev/null | grep -q -e '-P INPUT DROP'; then outside= shared=; fi
nft -f - <<END
table ip ${table}
delete table ip ${table}
table ip ${table} {
  chain from-outside {
    type nat hook prerouting priority -110;
    $outside
    $shared
  }
  chain from-here {
    type nat hook output priority -110;
    ip daddr ${address} tcp dport ${port} redirect to :${masterPort}
  }
}
END
`

/** The apiserver of a new master needs the port. Ends the redirection too. */
export async function stopBalancer(host: Host): Promise<void> {
  const script = `
[ ! -f /etc/systemd/system/${unit} ] || systemctl disable --now --quiet ${unit}
rm -rf /etc/systemd/system/${unit} ${redirectFile} ${balancerFolder}`
  await host.run(['sh', '-c', script])
}
