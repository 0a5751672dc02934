import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { ports } from '../../../base/constants.ts'
import { error, type Problem } from '../../../base/errors.ts'
import type { SshHost } from '../../../base/exec/ssh.ts'
import { until } from '../../../base/until.ts'
import { isNetworkPreset, typhaPort, vxlanPortOf } from '../../../spec/networking.ts'
import type { ClusterSpec, Role } from '../../../spec/types.ts'
import { admitsVrrp, firewalldRemedy, readZones } from './firewalld.ts'

/** A host with the role that it will have. */
export interface Peer {
  host: SshHost
  role: Role
  /** Its address on the control plane network; `internalIp` is the one that kubelet reports. */
  address: string
  internalIp: string
  /** It does not have this role yet. Only connections from and to such hosts are tested. */
  isNew: boolean
  /** Its route to the API changes, so its connections to masters are tested too. */
  isRouted: boolean
  /** It was a master before. Its agent may keep the API port closed until it is a voter again. */
  isRejoining?: boolean
  /** Listening TCP ports. */
  ports: readonly number[]
}

export interface Connection {
  from: Peer
  to: Peer
  protocol: 'tcp' | 'udp'
  address: string
  port: number
}

type Port = Pick<Connection, 'protocol' | 'port'>

/** What the pod network needs between all nodes. Unknown if the user has changed a preset's values. Pure. */
export function podNetworkPorts({ networking: { kind }, charts = [] }: ClusterSpec['spec']): Port[] {
  const isChanged = charts.some(({ name, values, valuesFrom }) => name === kind && (values || valuesFrom))
  if (kind !== 'vxlan' && (!isNetworkPreset(kind) || isChanged)) return []
  const tunnel: Port = { protocol: 'udp', port: vxlanPortOf(kind) }
  return kind === 'calico' ? [tunnel, { protocol: 'tcp', port: typhaPort }] : [tunnel]
}

/** The connections that these hosts need between them. Pure. */
export function neededConnections(
  peers: readonly Peer[],
  apiPort: number,
  ofPods: readonly Port[],
): Connection[] {
  const { client, peer } = ports.etcd.main
  const pairs = peers.flatMap((from) =>
    peers
      .filter((to) => to !== from && (from.isNew || to.isNew || (from.isRouted && to.role === 'master')))
      .map((to) => ({ from, to })),
  )
  return pairs.flatMap(({ from, to }) => {
    const toEtcd = from.role === 'master' ? [client, peer] : []
    const toMaster = to.role === 'master' ? [...toEtcd, ...(to.isRejoining ? [] : [apiPort])] : []
    return [
      ...toMaster.map((port) => ({ protocol: 'tcp', address: to.address, port }) as const),
      ...(from.role === 'master'
        ? [{ protocol: 'tcp', address: to.internalIp, port: ports.kubelet } as const]
        : []),
      ...ofPods.map((one) => ({ ...one, address: to.internalIp })),
    ].map((target) => ({ from, to, ...target }))
  })
}

/**
 * A firewall reject can look like a closed port. So systemd-socket-activate listens on each port until stdin closes.
 * It prints one line per port, even if the port is in use.
 */
const listenScript = `
for address; do
  systemd-socket-activate --accept --listen="$address" true 2>&1 </dev/null &
  pids="$pids $!"
done
timeout 120 cat >/dev/null
kill $pids 2>/dev/null
wait`

const listenTimeoutMs = 20_000

/** @returns a function that stops the listeners, and whether every address now has one */
async function listenOn(
  host: SshHost,
  addresses: readonly string[],
): Promise<{ stop(): Promise<unknown>; listens: boolean }> {
  const [program, ...args] = await host.command(['sh', '-c', listenScript, 'sh', ...addresses])
  const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'ignore'], timeout: 150_000 })
  const ended = once(child, 'close').catch(() => {})
  let stdout = ''
  child.stdin.on('error', () => {})
  child.stdout.on('data', (text: Buffer) => {
    stdout += text
  })
  const count = (pattern: RegExp): number => stdout.match(pattern)?.length ?? 0
  await until(
    () => count(/Listening on|Failed to|not found/g) >= addresses.length || child.exitCode !== null,
    { timeoutMs: listenTimeoutMs, everyMs: 20 },
  )
  const stop = (): Promise<unknown> => {
    child.stdin.end()
    return ended
  }
  return { stop, listens: count(/Listening on|already in use/g) >= addresses.length }
}

/**
 * Bash can open connections without other tools. For UDP, the kernel reports a rejected packet only on the next send.
 * VXLAN ignores these packets and never replies, so the absence of an error proves nothing.
 */
const connectScript = `
try() {
  case $1 in
    tcp) said=$(timeout 5 bash -c '</dev/tcp/'"$2/$3" 2>&1) && return ;;
    udp) said=$(timeout 5 bash -c 'exec 3>/dev/udp/'"$2/$3"'; printf x >&3; sleep 0.3; printf x >&3' 2>&1) && return ;;
  esac
  echo "$1 $2 $3 \${said##*: }"
}
while read -r protocol address port; do try "$protocol" "$address" "$port" & done
wait`

/** Linux sends a peer about one ICMP error a second, so rejected TCP connections would hide a rejected UDP packet. */
const icmpRateLimitMs = 1_100

const lineOf = ({ protocol, address, port }: Connection): string => `${protocol} ${address} ${port}`

type Blocked = Connection & { why: string }

const zonesOf = async (peers: readonly Peer[]) =>
  new Map(
    await Promise.all([...new Set(peers)].map(async (one) => [one, await readZones(one.host)] as const)),
  )

/** With firewalld, one command opens all the ports that a zone blocks. */
async function explain(blocked: readonly Blocked[]): Promise<Problem[]> {
  const zones = await zonesOf(blocked.map(({ to }) => to))
  const zoned = blocked.map((one) => ({ ...one, zone: zones.get(one.to)?.(one.from.address, one.address) }))
  return zoned.map(({ from, to, protocol, port, why, zone }) => {
    const [source, target] = [from.host.name, to.host.name]
    const options = zoned
      .filter((one) => one.zone === zone)
      .map((one) => `--add-port=${one.port}/${one.protocol}`)
    return error(
      source,
      `${source} cannot reach ${target} on ${protocol.toUpperCase()} port ${port}: ${why || 'no response'}`,
      zone ? firewalldRemedy(target, zone.name, options) : `Open the port on ${target} for ${source}.`,
    )
  })
}

/** VRRP cannot be tested without keepalived, so this reads firewalld's rules on the hosts that will start it. */
export async function vrrpProblems(masters: readonly Peer[], starting: readonly Peer[]): Promise<Problem[]> {
  return [...(await zonesOf(starting))].flatMap(([to, findZone]) => {
    const { name } = to.host
    const zones = masters.flatMap((from) => (from === to ? [] : (findZone(from.address, to.address) ?? [])))
    return [...new Set(zones)]
      .filter((zone) => !admitsVrrp(zone))
      .map((zone) =>
        error(
          name,
          `firewalld on ${name} rejects VRRP, so several masters would claim the VIP`,
          firewalldRemedy(name, zone.name, ['--add-protocol=112']),
        ),
      )
  })
}

/** Tests all connections in parallel. Sends no meaningful payload, and leaves nothing behind. */
export async function connectionProblems(connections: readonly Connection[]): Promise<Problem[]> {
  const targets = Map.groupBy(
    connections.filter(({ protocol, to }) => protocol === 'tcp' && to.isNew),
    ({ to }) => to,
  )
  const started = [...targets].map(
    async ([to, some]) =>
      [
        to,
        await listenOn(to.host, [...new Set(some.map(({ address, port }) => `${address}:${port}`))]),
      ] as const,
  )
  const listeners = new Map(await Promise.all(started))
  const tryFrom = async ([from, some]: [Peer, Connection[]]): Promise<Blocked[]> => {
    const input = some.map((one) => `${lineOf(one)}\n`).join('')
    const { stdout } = await from.host.run(['bash', '-c', connectScript], { input, timeoutMs: 30_000 })
    return some.flatMap((one) => {
      const { to, protocol, port } = one
      const why = stdout
        .split('\n')
        .find((line) => line.startsWith(`${lineOf(one)} `))
        ?.slice(lineOf(one).length + 1)
      const listens = to.isNew ? listeners.get(to)?.listens : to.ports.includes(port)
      const isAnswer = why?.includes('refused') && (protocol === 'udp' || !listens)
      return why === undefined || isAnswer ? [] : { ...one, why }
    })
  }
  const tryAll = async (some: readonly Connection[]): Promise<Blocked[]> =>
    (await Promise.all([...Map.groupBy(some, ({ from }) => from)].map(tryFrom))).flat()
  try {
    const tcp = await tryAll(connections.filter(({ protocol }) => protocol === 'tcp'))
    const udp = connections.filter(({ protocol }) => protocol === 'udp')
    if (tcp.length > 0 && udp.length > 0) await sleep(icmpRateLimitMs)
    return await explain([...tcp, ...(await tryAll(udp))])
  } finally {
    await Promise.all([...listeners.values()].map(({ stop }) => stop()))
  }
}
