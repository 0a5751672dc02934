import { ports } from '../../common/constants.ts'
import type { Problem } from '../../common/errors.ts'
import type { Host } from '../../hosts/host.ts'
import type { HostSpec } from '../../spec/types.ts'

interface Way {
  to: Pick<HostSpec, 'name' | 'address'>
  protocol: 'tcp' | 'udp'
  port: number
}

const vxlanPort = 4789

/** What this host has to reach on the others. */
export function waysFrom(
  from: HostSpec,
  hosts: readonly HostSpec[],
  apiPort: number,
  needsVxlan: boolean,
): Way[] {
  const { client, peer } = ports.etcd.main
  return hosts
    .filter(({ name }) => name !== from.name)
    .flatMap((to) => {
      const areMasters = from.role === 'master' && to.role === 'master'
      const tcp = [
        ...(areMasters ? [client, peer] : []),
        ...(to.role === 'master' ? [apiPort] : []),
        ...(from.role === 'master' ? [ports.kubelet] : []),
      ]
      return [
        ...tcp.map((port): Way => ({ to, protocol: 'tcp', port })),
        ...(needsVxlan ? [{ to, protocol: 'udp' as const, port: vxlanPort }] : []),
      ]
    })
}

/**
 * Bash can open connections by itself. A refused one has arrived too: no firewall dropped or rejected it, and nothing
 * has to listen there. For UDP, the kernel only tells after a second packet that the first one was refused; VXLAN
 * ignores these packets and answers nothing, so silence proves nothing.
 */
const script = `
try() {
  case $1 in
    tcp) said=$(timeout 5 bash -c '</dev/tcp/'"$2/$3" 2>&1) && return ;;
    udp) said=$(timeout 5 bash -c 'exec 3>/dev/udp/'"$2/$3"'; printf x >&3; sleep 0.3; printf x >&3' 2>&1) && return ;;
  esac
  case $said in
    *refused*) ;;
    '') echo "$1 $2 $3 no answer" ;;
    *) echo "$1 $2 $3 \${said##*: }" ;;
  esac
}
while read -r protocol address port; do try "$protocol" "$address" "$port" & done
wait`

/** Connects to the other hosts, all at once. Sends nothing that a program would understand. */
export async function connectionProblems(
  from: HostSpec,
  host: Host,
  ways: readonly Way[],
): Promise<Problem[]> {
  const input = ways.map(({ to, protocol, port }) => `${protocol} ${to.address} ${port}\n`).join('')
  const { stdout } = await host.run(['bash', '-c', script], { input, timeoutMs: 30_000 })
  const failures = stdout.split('\n').map((line) => /^(\S+) (\S+) (\S+) (.*)$/.exec(line) ?? [])
  return ways.flatMap(({ to, protocol, port }) => {
    const failure = failures.find(
      ([, how, address, where]) => how === protocol && address === to.address && Number(where) === port,
    )
    if (!failure) return []
    return [
      {
        severity: 'error',
        path: from.name,
        message: `${from.name} does not reach ${to.name} on ${protocol.toUpperCase()} port ${port}: ${failure[4]}`,
        remedy: `Open the port on ${to.name} for ${from.name}.`,
      },
    ]
  })
}
