import { balancerTimes as times, unprivilegedId } from './render.ts'

/** One address of an application, and the same Service on each member of its fleet. */
export interface Door {
  /** On loopback. */
  frontPort: number
  port: number
  backends: { member: string; address: string }[]
}

/**
 * haproxy.cfg for a fleet. A member without a copy refuses connections, and a refused connection is tried on another member,
 * so it needs no news from the hub. While a busy host lets every check fail, it tries all members with more patience.
 */
export function renderFrontDoor(doors: readonly Door[]): string {
  return `global
  log stdout format raw daemon notice
  chroot /empty
  uid ${unprivilegedId}
  gid ${unprivilegedId}
  maxconn 4000
  no strict-limits
  nbthread 1
  hard-stop-after ${times.afterReload}

defaults
  mode tcp
  log global
  balance roundrobin
  option dontlog-normal
  option redispatch 1
  option srvtcpka
  srvtcpka-idle ${times.keepaliveSeconds}s
  srvtcpka-intvl ${times.keepaliveSeconds}s
  srvtcpka-cnt 2
  timeout client ${times.idleTimeout}
  timeout server ${times.idleTimeout}
${doors.map(section).join('')}`
}

function section({ frontPort, port, backends }: Door): string {
  const name = `door-${frontPort}`
  const common = `tcp-ut ${times.unackedTimeoutMs}ms`
  const checked = `check inter ${times.checkIntervalMs}ms fastinter ${times.fastCheckIntervalMs}ms fall ${times.fall} rise ${times.rise} observe layer4 error-limit ${times.connectionErrors} on-error mark-down`
  const servers = (options: string): string =>
    backends.map(({ member, address }) => `  server ${member} ${address}:${port} ${options}\n`).join('')
  return `
frontend ${name}
  bind 127.0.0.1:${frontPort}
  use_backend ${name}-patient if { nbsrv(${name}-checked) eq 0 }
  default_backend ${name}-checked

backend ${name}-checked
  retries ${Math.max(3, backends.length)}
  timeout connect ${times.connectTimeoutMs}ms
${servers(`${checked} ${common}`)}
backend ${name}-patient
  retries ${backends.length}
  timeout connect ${times.unackedTimeoutMs}ms
${servers(common)}`
}
