import type { Host } from '../../../base/exec/host.ts'
import type { Gateway } from '../../../core/plan/host-node.ts'
import { renderKeepalived } from '../../../kube/balancer/keepalived.ts'
import { renderNginx } from '../../../kube/balancer/nginx.ts'
import { gatewayFolder as folder, gatewayConfig, gatewayUnit as unit } from '../host/paths.ts'
import {
  checkScript,
  keepalivedCommand,
  probes,
  provideRoot,
  removeServices,
  startService,
} from './rooted-service.ts'

/** The port on which HAProxy reports whether the local apiserver is ready. */
export const healthPort = 16444
const check = '/etc/check-apiserver'

const programs = {
  vip: keepalivedCommand,
  nginx: "/usr/sbin/nginx -e stderr -c /etc/gateway.conf -g 'daemon off;'",
}

/** Runs keepalived or nginx on a host. `own` is the host's address, and `port` is the API port. */
export async function startGateway(
  host: Host,
  archive: () => Promise<string>,
  { kind, address, masters }: Gateway,
  { own, port }: { own: string; port: number },
): Promise<void> {
  const root = await provideRoot(host, folder, archive, probes.gateway)
  const ask = `ip -o -4 address | awk -v own="$1" 'index($4, own "/") == 1 { print "device", $2 }'`
  const { stdout } = await host.run(['sh', '-c', ask, 'sh', own])
  const device = /^device (\S+)$/m.exec(stdout)?.[1] ?? ''
  const config =
    kind === 'vip'
      ? renderKeepalived({ address, device, own, masters, check })
      : renderNginx({ listen: { address, port }, masters })
  await host.writeFile(`${folder}${check}`, checkScript(healthPort), { mode: 0o755 })
  await host.writeFile(gatewayConfig, config, { mode: 0o644 })
  const description = 'Way to the Kubernetes API for other hosts'
  await startService(host, { unit, description, folder: root, command: programs[kind], reloadsOn: 'HUP' })
}

/** Another master takes over the VIP immediately. */
export const stopGateway = (host: Host): Promise<void> => removeServices(host, { unit, folder })

/** Parses a configuration written by `startGateway`. */
export function gatewayIn(config = ''): Gateway | undefined {
  const find = (pattern: RegExp) => [...config.matchAll(pattern)].map(([, address = '']) => address)
  const [vip] = find(/^ {4}([\d.]+)\/32 dev /gm)
  if (vip) return { kind: 'vip', address: vip, masters: find(/^ {4}([\d.]+)$/gm) }
  const [listen] = find(/^ {4}listen ([\d.]+):/gm)
  return listen ? { kind: 'nginx', address: listen, masters: find(/^ {4}server ([\d.]+):/gm) } : undefined
}

const defaultMasterPort = 16443

/** Where HAProxy listens on a master: its current port, or a free one. Many guides use the default for their own. Pure. */
export function masterPortFor(config: string | undefined, taken: readonly number[]): number {
  const present = /^ {2}bind 0\.0\.0\.0:(\d+)/m.exec(config ?? '')?.[1]
  let port = defaultMasterPort
  while (port === healthPort || taken.includes(port)) port++
  return Number(present ?? port)
}

/** Marks the HAProxy configuration and the redirect script of a master with `balancer.redirect: false`. */
export const noRedirectMark = '# redirect: false\n'
