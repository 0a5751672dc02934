/** HAProxy server slots, one per master. All are predefined, so masters can be added and removed without a reload. */
export const slots = ['a', 'b', 'c', 'd', 'e', 'f', 'g'] as const
export type Slot = (typeof slots)[number]

/** One apiserver behind the endpoint. */
export interface BalancerTarget {
  /** The master's seat or machine. */
  name: string
  address: string
}

/** The target in each slot. */
export type SlotTable = Partial<Record<Slot, BalancerTarget>>

export interface BalancerConfig {
  /** Where clients connect. */
  endpoint: { address: string; port: number }
  apiserverPort: number
  slots: SlotTable
  /** By the server's state. Default: `balancerTimes.checkIntervalMs`. */
  checkIntervalsMs?: { up?: number; down?: number }
  /** An HTTP health endpoint on 127.0.0.1: 200 while the server at `address` passes its checks, otherwise 503. */
  health?: { port: number; address: string }
  /** Also accepts connections that the kernel redirects from other ports with `tproxy`. */
  isTransparent?: boolean
  /**
   * For apiservers on which the administrator may disable anonymous requests. Checks present this file, a certificate
   * with its key. Status 401 counts as a success, because it would otherwise remove all servers at once.
   */
  checkIdentity?: { file: string | undefined }
  /** Relative to the load balancer's root directory. */
  adminSocket: string
  uid: number
  gid: number
}

/** The user `nobody`, on Debian and elsewhere. HAProxy needs no privileges once it listens. */
export const unprivilegedId = 65534

export const backend = 'apiservers'

/**
 * The same servers with longer timeouts, used while no server in `backend` passes its checks. An overloaded apiserver
 * may fail its checks but still serve requests, and slow is better than down. Neither backend uses an apiserver that is
 * not ready: until it has loaded its RBAC rules, it would deny every request.
 */
export const fallbackBackend = 'apiservers-patient'
export const backends = [backend, fallbackBackend] as const

/** The address of an empty slot. Nothing listens there. */
const emptySlotAddress = '127.0.0.1'

export const balancerTimes = {
  /** Interval between checks of a server in a stable state. */
  checkIntervalMs: 400,
  /** Interval while its state changes, so that the second check follows immediately. */
  fastCheckIntervalMs: 50,
  checkTimeoutMs: 500,
  /** For a server that is down. */
  fallbackRetryIntervalMs: 2_000,
  fallbackCheckTimeoutMs: 10_000,
  /**
   * HAProxy counts a check's TLS handshake as connect time, and the apiserver has to process that handshake. This is
   * also the check interval, which caps the connect timeout. `unackedTimeoutMs` detects a failed machine sooner.
   */
  fallbackConnectTimeoutMs: 5_000,
  connectTimeoutMs: 300,
  /** A powered-off machine sends no ACKs. Its connections are closed after this time. */
  unackedTimeoutMs: 1_500,
  keepaliveSeconds: 1,
  /** Watches can be idle for a long time. Clients' HTTP/2 pings detect dead connections much earlier. */
  idleTimeout: '1h',
  /**
   * A new apiserver's share of connections ramps up over this time, while its machine starts. `leastconn` would
   * send it every new connection immediately, because the others hold the watches.
   */
  slowStartSeconds: 60,
  /** After a reload, the old process keeps its connections for this long. Their apiservers are no longer checked. */
  afterReload: '15m',
  /** Consecutive failed checks that mark a server down. Two, so that one slow response does not. */
  fall: 2,
  rise: 2,
  /** Consecutive failed client connections that mark a server down before its checks do. */
  connectionErrors: 2,
} as const

/**
 * /readyz without the events etcd, which must not take the API down (see docs/reference/kubeadm.md). etcd-override-0 is
 * the apiserver's name for the first entry of --etcd-servers-overrides.
 *
 * It does not wait for rbac/bootstrap-roles either, which takes seconds to confirm that the default roles are in etcd.
 * They are cluster state, so all apiservers share them, and `informer-sync` shows that this one has loaded them. Roles
 * can be missing for a few seconds after bootstrap or a minor upgrade, during which Kubernetes components retry.
 */
export const readinessPath =
  '/readyz?exclude=etcd-override-0&exclude=etcd-override-readiness-0&exclude=poststarthook/rbac/bootstrap-roles'

/**
 * haproxy.cfg for the control plane endpoint. TLS is passed through; only the checks use TLS. The default checks mark a
 * failed master down within 1.05 s (400 + 300 connecting + 50 + 300). It usually happens much sooner, because client
 * connections fail or the local cloud removes it. Until then, connections are retried on another master after 300 ms.
 * Established connections to a failed machine time out in the kernel; dead-sessions.ts closes the rest.
 */
export function renderHaproxy(config: BalancerConfig): string {
  const times = balancerTimes
  const { endpoint } = config
  const { up = times.checkIntervalMs, down = times.checkIntervalMs } = config.checkIntervalsMs ?? {}
  return `global
  log stdout format raw daemon notice
  chroot /empty
  uid ${config.uid}
  gid ${config.gid}
  maxconn 4000
  no strict-limits
  nbthread 1
  stats socket ${config.adminSocket} mode 600 level admin
  stats timeout 10s
  ssl-server-verify none
  spread-checks 0
  hard-stop-after ${times.afterReload}

defaults
  mode tcp
  log global
  option dontlog-normal
  option redispatch 1
  retries 3
  timeout client ${times.idleTimeout}
  timeout server ${times.idleTimeout}
  timeout queue 5s

frontend endpoint
  bind ${endpoint.address}:${endpoint.port}${config.isTransparent ? ' transparent' : ''}
  option clitcpka
  use_backend ${fallbackBackend} if { nbsrv(${backend}) eq 0 } { nbsrv(${fallbackBackend}) gt 0 }
  default_backend ${backend}

${healthSection(config)}${backendSection(config, {
  name: backend,
  connectMs: times.connectTimeoutMs,
  checkMs: times.checkTimeoutMs,
  check: `inter ${up}ms fastinter ${times.fastCheckIntervalMs}ms downinter ${down}ms fall ${times.fall} rise ${times.rise}`,
})}

${backendSection(config, {
  name: fallbackBackend,
  connectMs: times.fallbackConnectTimeoutMs,
  checkMs: times.fallbackCheckTimeoutMs,
  check: `inter ${times.fallbackConnectTimeoutMs}ms fastinter ${times.fastCheckIntervalMs}ms downinter ${times.fallbackRetryIntervalMs}ms fall ${times.fall} rise 1`,
})}
`
}

function healthSection({ health, slots: table }: BalancerConfig): string {
  const slot = slots.find((one) => table[one]?.address === health?.address)
  if (!health || !slot) return ''
  return `frontend health
  bind 127.0.0.1:${health.port}
  mode http
  monitor-uri /
  monitor fail if ${backends.map((name) => `!{ srv_is_up(${name}/${slot}) }`).join(' ')}

`
}

function backendSection(
  config: BalancerConfig,
  { name, connectMs, checkMs, check }: { name: string; connectMs: number; checkMs: number; check: string },
): string {
  const times = balancerTimes
  const { checkIdentity } = config
  return `backend ${name}
  balance roundrobin
  timeout connect ${connectMs}ms
  timeout check ${checkMs}ms
  option srvtcpka
  srvtcpka-idle ${times.keepaliveSeconds}s
  srvtcpka-intvl ${times.keepaliveSeconds}s
  srvtcpka-cnt 2
  option httpchk
  http-check send meth GET uri ${readinessPath} ver HTTP/1.1 hdr Host kubernetes hdr Connection close
  http-check expect status ${checkIdentity ? '200,401' : '200'}
  default-server weight 100 slowstart ${times.slowStartSeconds}s check check-ssl verify none ${checkIdentity?.file ? `crt ${checkIdentity.file} ` : ''}${check} observe layer4 error-limit ${times.connectionErrors} on-error mark-down tcp-ut ${times.unackedTimeoutMs}ms
${slots.map((slot) => serverLine(slot, config)).join('\n')}`
}

function serverLine(slot: Slot, config: BalancerConfig): string {
  const target = config.slots[slot]
  const port = config.apiserverPort
  return target
    ? `  server ${slot} ${target.address}:${port}`
    : `  server ${slot} ${emptySlotAddress}:${port} disabled`
}

/**
 * Assigns targets to slots. Existing targets keep theirs; new ones get the first free slot. Pure.
 * @throws RangeError if there are more targets than slots
 */
export function assignSlots(before: SlotTable, targets: readonly BalancerTarget[]): SlotTable {
  const table: SlotTable = {}
  for (const slot of slots) {
    const target = targets.find((wanted) => wanted.name === before[slot]?.name)
    if (target) table[slot] = target
  }
  for (const target of targets) {
    if (slots.some((slot) => table[slot]?.name === target.name)) continue
    // Prefer a slot that was already free before: connections of a removed target may still be draining.
    const free = slots.find((slot) => !table[slot] && !before[slot]) ?? slots.find((slot) => !table[slot])
    if (!free) throw new RangeError(`More than ${slots.length} masters behind one endpoint`)
    table[free] = target
  }
  return table
}
