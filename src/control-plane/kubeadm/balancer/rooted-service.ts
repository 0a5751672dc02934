import { basename } from 'node:path'
import type { Host } from '../../../base/exec/host.ts'
import { programsFolder, unitFile } from '../host/paths.ts'
import { relabeling, unpack } from '../host/unpack.ts'

/** A service that runs in its own chroot, because hosts may not have it installed. */
export interface RootedService {
  unit: string
  description: string
  folder: string
  command: string
  /** The signal that reloads its configuration without closing connections. */
  reloadsOn: 'HUP' | 'USR2'
}

const unitText = ({ description, folder, command }: RootedService): string => `[Unit]
Description=${description}
After=network-online.target
Wants=network-online.target
StartLimitIntervalSec=0

[Service]
RootDirectory=${folder}
MountAPIVFS=yes
ExecStart=${command}
Restart=always
RestartSec=1
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
`

const startScript = `
set -e
systemctl daemon-reload
systemctl enable --quiet "$1"
if [ "$2" = same ] && systemctl is-active --quiet "$1"; then
  systemctl kill --kill-who=main --signal="$3" "$1"
else
  systemctl restart "$1"
fi
sleep 1
systemctl is-active --quiet "$1" || { journalctl -u "$1" -n 5 --no-pager -o cat >&2; exit 1; }`

/** Starts or reloads the service. */
export async function startService(host: Host, service: RootedService): Promise<void> {
  const [file, text] = [unitFile(service.unit), unitText(service)]
  const before = await host.run(['sh', '-c', 'cat "$1" 2>/dev/null || :', 'sh', file])
  await host.writeFile(file, text, { mode: 0o644 })
  const change = before.stdout === text ? 'same' : 'new'
  await host.run(['sh', '-c', startScript, 'sh', service.unit, change, service.reloadsOn])
}

const rootOf = (folder: string): string => `${programsFolder}/${basename(folder)}`

/** SELinux may not let systemd create the mount points. The link comes last, so it implies a complete chroot. */
const linkScript = `${relabeling}
set -e
cd "$1"
mkdir -p -m 755 dev proc root sys tmp var
relabel -R "$1"
sync -f .
rm -rf "$2"
ln -s "$1" "$2"`

/**
 * Unpacks the chroot unless `probe` succeeds in it, so a copy whose binaries do not run is also replaced.
 * @param folder where every release looks for the chroot. It is a link, unless an earlier release unpacked it there.
 * @returns the chroot's real path
 */
export async function provideRoot(
  host: Host,
  folder: string,
  archive: () => Promise<string>,
  probe: readonly string[],
): Promise<string> {
  const ask = 'chroot "$@" >/dev/null 2>&1 || exit 0; readlink "$1" || echo "$1"'
  const { stdout } = await host.run(['sh', '-c', ask, 'sh', folder, ...probe])
  if (stdout.trim()) return stdout.trim()
  const root = rootOf(folder)
  await host.upload(await archive(), `${folder}.tar`)
  await unpack(host, `${folder}.tar`, root)
  await host.run(['sh', '-c', linkScript, 'sh', root, folder])
  return root
}

/** Removes services with their chroots. */
export async function removeServices(
  host: Host,
  ...services: Pick<RootedService, 'unit' | 'folder'>[]
): Promise<void> {
  const files = services.flatMap(({ folder }) => [folder, rootOf(folder)])
  await removeUnits(host, { remove: services.map(({ unit }) => unit), files })
  await host.run(['rmdir', programsFolder]).catch(() => {})
}

export const probes = {
  haproxy: ['/usr/sbin/haproxy', '-v'],
  gateway: ['/bin/bash', '-c', '[ -e /etc/passwd ]'],
} as const

/** A keepalived check that succeeds while this port on 127.0.0.1 returns HTTP 200. */
export const checkScript = (port: number): string => `#!/bin/bash
exec 3<>/dev/tcp/127.0.0.1/${port} || exit 1
printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3
read -r _ code _ <&3
[ "$code" = 200 ]
`

export const keepalivedCommand = '/usr/sbin/keepalived --dont-fork --log-console --use-file=/etc/gateway.conf'

const script = `
set -e
for unit in $1; do [ ! -f "${unitFile('$unit')}" ] || { systemctl disable --now --quiet "$unit"; rm "${unitFile('$unit')}"; }; done
for unit in $2; do systemctl stop "$unit" 2>/dev/null || :; done
shift 2
rm -rf -- "$@"
systemctl daemon-reload`

/** Stops some of Holdfast's units, and removes others with their files. Skips any that do not exist. */
export async function removeUnits(
  host: Host,
  { remove = [], stop = [], files = [] }: Partial<Record<'remove' | 'stop' | 'files', readonly string[]>>,
): Promise<void> {
  await host.run(['sh', '-c', script, 'sh', remove.join(' '), stop.join(' '), ...files])
}
