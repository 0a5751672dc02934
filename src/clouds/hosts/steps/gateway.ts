import { renderKeepalived } from '../../../balancer/keepalived.ts'
import { renderNginx } from '../../../balancer/nginx.ts'
import type { Host } from '../../../exec/host.ts'
import type { Gateway } from '../../../plan/host-node.ts'
import { gatewayFolder as folder, gatewayConfig, gatewayUnit as unit } from '../paths.ts'
import { removeUnits } from './units.ts'

/** Where HAProxy tells whether the apiserver next to it is ready. */
export const healthPort = 16444
const check = '/etc/check-apiserver'
const checkScript = `#!/bin/bash
exec 3<>/dev/tcp/127.0.0.1/${healthPort} || exit 1
printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3
read -r _ code _ <&3
[ "$code" = 200 ]
`

const programs = {
  vip: '/usr/sbin/keepalived --dont-fork --log-console --use-file=/etc/gateway.conf',
  nginx: "/usr/sbin/nginx -e stderr -c /etc/gateway.conf -g 'daemon off;'",
}

const unitFile = (kind: Gateway['kind']): string => `[Unit]
Description=Way to the Kubernetes API for other hosts
After=network-online.target
Wants=network-online.target
StartLimitIntervalSec=0

[Service]
RootDirectory=${folder}
MountAPIVFS=yes
ExecStart=${programs[kind]}
Restart=always
RestartSec=1
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
`

/** Both programs load a changed configuration without closing connections. */
const startScript = `
set -e
systemctl daemon-reload
systemctl enable --quiet ${unit}
if [ "$1" = same ] && systemctl is-active --quiet ${unit}; then
  systemctl kill --kill-who=main --signal=HUP ${unit}
else
  systemctl restart ${unit}
fi
sleep 1
systemctl is-active --quiet ${unit} || { journalctl -u ${unit} -n 5 --no-pager -o cat >&2; exit 1; }`

/** Runs keepalived or nginx on a host. `own` is the host's address, `port` that of the API. */
export async function startGateway(
  host: Host,
  archive: () => Promise<string>,
  { kind, address, masters }: Gateway,
  { own, port }: { own: string; port: number },
): Promise<void> {
  // A copy whose binaries do not run is replaced, too.
  const ask = `chroot ${folder} /bin/bash -c '[ -e /etc/passwd ] && echo passwd' 2>/dev/null; ip -o -4 address | awk -v own="$1" 'index($4, own "/") == 1 { print "device", $2 }'`
  const { stdout } = await host.run(['sh', '-c', ask, 'sh', own])
  if (!stdout.includes('passwd')) {
    await host.upload(await archive(), `${folder}.tar`)
    const unpack = `mkdir -p ${folder} && tar -xf ${folder}.tar -C ${folder} && rm ${folder}.tar`
    await host.run(['sh', '-c', unpack])
  }
  const device = /^device (\S+)$/m.exec(stdout)?.[1] ?? ''
  const config =
    kind === 'vip'
      ? renderKeepalived({ address, device, own, masters, check })
      : renderNginx({ listen: { address, port }, masters })
  await host.writeFile(`${folder}${check}`, checkScript, { mode: 0o755 })
  await host.writeFile(gatewayConfig, config, { mode: 0o644 })
  const file = `/etc/systemd/system/${unit}`
  const before = await host.run(['sh', '-c', `cat ${file} 2>/dev/null || :`])
  await host.writeFile(file, unitFile(kind), { mode: 0o644 })
  await host.run(['sh', '-c', startScript, 'sh', before.stdout === unitFile(kind) ? 'same' : 'new'])
}

/** Other masters take over the address at once. */
export const stopGateway = (host: Host): Promise<void> =>
  removeUnits(host, { remove: [unit], files: [folder] })

/** What a configuration made by `startGateway` does. */
export function gatewayIn(config = ''): Gateway | undefined {
  const find = (pattern: RegExp) => [...config.matchAll(pattern)].map(([, address = '']) => address)
  const [vip] = find(/^ {4}([\d.]+)\/32 dev /gm)
  if (vip) return { kind: 'vip', address: vip, masters: find(/^ {4}([\d.]+)$/gm) }
  const [listen] = find(/^ {4}listen ([\d.]+):/gm)
  return listen ? { kind: 'nginx', address: listen, masters: find(/^ {4}server ([\d.]+):/gm) } : undefined
}
