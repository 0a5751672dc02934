/**
 * Started by forwarding.test.ts in network and mount namespaces of its own: a bridge with two machines and
 * an outside behind it, on a host whose iptables drop bridged packets that no rule accepts. Prints what gets
 * through. INPUT is the policy for packets to the host itself.
 *   forwarding.ts none|nat ACCEPT|DROP
 */
import { execFileSync, spawn } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { addForwarding, ownIptablesRules, removeForwarding } from '../../../src/clouds/local/network/rules.ts'

const egress = process.argv[2] === 'nat' ? 'nat' : 'none'
const input = process.argv[3] === 'DROP' ? 'DROP' : 'ACCEPT'
const bridge = 'hf-f0f0f0-0'
const endpoint = { address: '10.9.0.1', port: 6443 }
const run = (line: string): string => {
  const [file = '', ...args] = line.split(' ')
  return execFileSync(file, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] })
}

function place(name: string, address: string, gateway?: string): void {
  run(`ip netns add ${name}`)
  run(`ip link add v-${name} type veth peer name eth0 netns ${name}`)
  run(`ip link set v-${name} up`)
  run(`ip -n ${name} address add ${address}/24 dev eth0`)
  run(`ip -n ${name} link set eth0 up`)
  if (gateway) run(`ip -n ${name} route add default via ${gateway}`)
}

run('ip link set lo up')
run(`ip link add ${bridge} type bridge`)
run(`ip address add 10.9.0.1/24 dev ${bridge}`)
run(`ip address add fe80::1/64 dev ${bridge} nodad`)
run(`ip link set ${bridge} up`)
for (const [name, address] of [
  ['one', '10.9.0.2'],
  ['two', '10.9.0.3'],
] as const) {
  place(name, address, '10.9.0.1')
  run(`ip link set v-${name} master ${bridge}`)
}
place('outside', '198.51.100.2')
run('ip address add 198.51.100.1/24 dev v-outside')
// As on a host with Docker: bridged frames pass iptables, whose policy drops them.
writeFileSync('/proc/sys/net/bridge/bridge-nf-call-iptables', '1\n')
run('iptables -P FORWARD DROP')
run('iptables -A INPUT -i lo -j ACCEPT')
run('iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT')
run(`iptables -P INPUT ${input}`)
// As firewalld has it for its zone \`trusted\`.
const trusting = `table inet trusting {
  chain input { type filter hook input priority filter + 10; iifname "${bridge}" accept; }
}`
if (input === 'ACCEPT') execFileSync('nft', ['-f', '-'], { input: trusting })
// A host that lets others reach its loopback address, and a machine that tries.
writeFileSync(`/proc/sys/net/ipv4/conf/${bridge}/route_localnet`, '1\n')
const toLoopback = 'echo 1 >/proc/sys/net/ipv4/conf/eth0/route_localnet; ip route add 127.0.0.1 via 10.9.0.1'
execFileSync('ip', ['netns', 'exec', 'one', 'sh', '-c', toLoopback])
run('ip -n one address add fe80::2/64 dev eth0 nodad')

/** Answers each connection with the address that it came from. */
const server = (...ports: number[]): string =>
  `for (const port of [${ports}]) require('net').createServer((s) => s.end(s.remoteAddress)).listen(port, '::');
  console.log('up')`
/** Prints what each server answered; false where no connection comes about. */
const client = (targets: readonly string[]): string => `
  const ask = (target) => new Promise((resolve) => {
    const [port, host] = target.split(' ')
    const s = require('net').connect({ port, host })
    s.setTimeout(700, () => s.destroy())
    s.on('data', (d) => resolve(String(d).replace('::ffff:', '')))
    s.on('error', () => {}).on('close', () => resolve(false))
  })
  Promise.all(${JSON.stringify(targets)}.map(ask)).then((all) => console.log(JSON.stringify(all)))`
const inside = (name: string, script: string): string[] => [
  'netns',
  'exec',
  name,
  process.execPath,
  '-e',
  script,
]
const servers = [
  ...['two', 'outside'].map((name) =>
    spawn('ip', inside(name, server(80)), { stdio: ['ignore', 'pipe', 'inherit'] }),
  ),
  spawn(process.execPath, ['-e', server(22, 53, 6443)], { stdio: ['ignore', 'pipe', 'inherit'] }),
]
await Promise.all(servers.map((one) => new Promise((resolve) => one.stdout?.once('data', resolve))))

const onHost = ['10.9.0.1', '198.51.100.1', '127.0.0.1', 'fe80::1%eth0'].flatMap((address) =>
  [22, 53, 6443].map((port) => `${port} ${address}`),
)

function look() {
  const targets = ['80 10.9.0.3', '80 198.51.100.2', ...onHost]
  const seen = execFileSync('ip', inside('one', client(targets)), { encoding: 'utf8' })
  const [machine, outside, ...host] = JSON.parse(seen) as (string | false)[]
  return {
    machine,
    outside,
    host: onHost.filter((_, index) => host[index]),
    fromHost: JSON.parse(
      execFileSync(process.execPath, ['-e', client(['80 10.9.0.3'])], { encoding: 'utf8' }),
    )[0],
    rules: run('iptables -S').trim().split('\n'),
  }
}

const before = look()
await addForwarding(bridge, egress, [endpoint])
const first = look()
// As if the one who inserted them had been killed after the first.
const own = ownIptablesRules(run('iptables -S'), bridge)
for (const rule of own.slice(0, -1)) execFileSync('iptables', ['-D', ...rule])
await addForwarding(bridge, egress, [endpoint])
const again = look()
await removeForwarding(bridge)
const after = look()
for (const one of servers) one.kill('SIGKILL')
process.stdout.write(JSON.stringify({ before, first, again, after, tables: run('nft list tables') }))
