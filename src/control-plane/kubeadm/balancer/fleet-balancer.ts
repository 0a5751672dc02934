import { fleetVipUnit } from '../../../base/constants.ts'
import { HoldfastError } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { until } from '../../../base/until.ts'
import type { Software } from '../../../clouds/software.ts'
import { type FleetFrontend, renderFleetBalancer } from '../../../kube/balancer/fleet-balancer.ts'
import { renderKeepalived } from '../../../kube/balancer/keepalived.ts'
import { sharesNetwork } from '../../../spec/cidr.ts'
import { stateFolder } from '../host/paths.ts'
import { parsePrinted, printing } from '../host/read-files.ts'
import {
  checkScript,
  keepalivedCommand,
  probes,
  provideRoot,
  type RootedService,
  removeServices,
  startService,
} from './rooted-service.ts'

/** The fleet load balancer on one host: HAProxy, plus keepalived for the VIP that several such hosts share. */

const healthPort = 16445
const check = '/etc/check-haproxy'

const haproxy: RootedService = {
  unit: 'holdfast-front-door.service',
  description: 'Load balancer in front of the members of a fleet',
  folder: `${stateFolder}/front-door`,
  command: '/usr/sbin/haproxy -W -db -f /etc/haproxy.cfg',
  reloadsOn: 'USR2',
}

const keepalived: RootedService = {
  unit: fleetVipUnit,
  description: 'Shared address of a fleet',
  folder: `${stateFolder}/front-door-address`,
  command: keepalivedCommand,
  reloadsOn: 'HUP',
}

export const fleetBalancerUnits = [keepalived.unit, haproxy.unit]

const files = {
  haproxy: `${haproxy.folder}/etc/haproxy.cfg`,
  keepalived: `${keepalived.folder}/etc/gateway.conf`,
}

/** A copy that is written once the service has loaded the file, in case the command is killed in between. */
const loaded = (file: string): string => `${file}.loaded`

export interface FleetBalancerHost {
  /** The host's own address in the VIP's subnet, if any. */
  own: { address: string; device: string } | undefined
  hasAddress: boolean
  /** `ADDRESS:PORT` of every listening socket. */
  listening: string[]
  /** The configurations of the running services. */
  haproxy: string | undefined
  keepalived: string | undefined
}

const probeScript = `${printing}
for path; do file "$path"; done
text addresses "$(ip -o -4 address)"
text listening "$(ss -Hltn | awk '{ print $4 }')"
for unit in ${fleetBalancerUnits.join(' ')}; do text $unit "$(systemctl is-active $unit)"; done`

export async function observeFleetBalancerHost(host: Host, shared: string): Promise<FleetBalancerHost> {
  const { stdout } = await host.run(
    ['sh', '-c', probeScript, 'sh', ...Object.values(files).flatMap((file) => [file, loaded(file)])],
    {
      timeoutMs: 15_000,
    },
  )
  const printed = parsePrinted(stdout)
  const addresses = [...(printed.get('addresses') ?? '').matchAll(/^\d+: (\S+) +inet ([\d.]+)\/(\d+)/gm)].map(
    ([, device = '', address = '', prefix]) => ({ device, address, range: `${address}/${prefix}` }),
  )
  const own = addresses.find(({ address, range }) => address !== shared && sharesNetwork(shared, range))
  const running = ({ unit }: RootedService, file: string): string | undefined =>
    printed.get(unit) === 'active' && printed.get(file) === printed.get(loaded(file))
      ? printed.get(file)
      : undefined
  return {
    own: own && { address: own.address, device: own.device },
    hasAddress: addresses.some(({ address }) => address === shared),
    listening: (printed.get('listening') ?? '').split('\n'),
    haproxy: running(haproxy, files.haproxy),
    keepalived: running(keepalived, files.keepalived),
  }
}

export interface FleetVip {
  address: string
  /** The addresses of all hosts that share the VIP. */
  hosts: readonly string[]
  doors: readonly FleetFrontend[]
}

/** Pure. */
function configsOf(
  { own }: FleetBalancerHost,
  { address, hosts, doors }: FleetVip,
): Record<keyof typeof files, string> {
  const { address: mine = '', device = '' } = own ?? {}
  return {
    haproxy: renderFleetBalancer(doors, { address, healthPort }),
    keepalived: renderKeepalived({
      address,
      device,
      own: mine,
      masters: hosts.filter((one) => one !== mine),
      check,
    }),
  }
}

/** HAProxy keeps its previous configuration if it cannot listen on a new port. Pure. */
const closedPort = ({ listening }: FleetBalancerHost, { address, doors }: FleetVip): number | undefined =>
  doors.find(({ frontPort }) => !listening.includes(`${address}:${frontPort}`))?.frontPort

/** Pure. */
export function isCurrentOn(observed: FleetBalancerHost, frontend: FleetVip): boolean {
  const wanted = configsOf(observed, frontend)
  return (
    observed.haproxy === wanted.haproxy &&
    observed.keepalived === wanted.keepalived &&
    !closedPort(observed, frontend)
  )
}

/** @throws HoldfastError `balancer-not-started` */
export async function startFleetBalancer(
  host: Host,
  software: Software<Host>,
  observed: FleetBalancerHost,
  frontend: FleetVip,
): Promise<void> {
  const wanted = configsOf(observed, frontend)
  const haproxyRoot = await provideRoot(host, haproxy.folder, () => software.haproxy(host), probes.haproxy)
  const keepalivedRoot = await provideRoot(
    host,
    keepalived.folder,
    () => software.gateway(host),
    probes.gateway,
  )
  await host.writeFile(files.haproxy, wanted.haproxy, { mode: 0o644 })
  await startService(host, { ...haproxy, folder: haproxyRoot })
  const listens = async (): Promise<boolean> =>
    !closedPort(await observeFleetBalancerHost(host, frontend.address), frontend)
  if (!(await until(listens, { timeoutMs: 10_000, everyMs: 500 })))
    throw new HoldfastError(
      'balancer-not-started',
      `HAProxy on ${host.name} cannot listen on ${frontend.address}`,
      {
        remedy: `Check \`journalctl -u ${haproxy.unit}\` on that host. One of its ports may already be in use.`,
      },
    )
  await host.writeFile(loaded(files.haproxy), wanted.haproxy)
  if (observed.keepalived === wanted.keepalived) return
  await host.writeFile(`${keepalived.folder}${check}`, checkScript(healthPort), { mode: 0o755 })
  await host.writeFile(files.keepalived, wanted.keepalived, { mode: 0o644 })
  await startService(host, { ...keepalived, folder: keepalivedRoot })
  await host.writeFile(loaded(files.keepalived), wanted.keepalived)
}

/** keepalived stops first, so that another host takes over the VIP immediately. */
export const stopFleetBalancer = (host: Host): Promise<void> => removeServices(host, keepalived, haproxy)
