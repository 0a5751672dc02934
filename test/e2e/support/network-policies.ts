/**
 * Started by network-policies.test.ts in network and mount namespaces of its own: a node with the pods `web` and `db`
 * on its bridge, and `far` on another node. Prints which connections work after each change of the policies.
 */
import { execFile, execFileSync, spawn } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import type { AgentContext } from '../../../src/agent/context.ts'
import { enforceNetworkPolicies } from '../../../src/agent/workloads/network-policies.ts'
import type { KubeApi, KubeObject, WatchOptions } from '../../../src/controlplane/api.ts'
import { addressFolder } from '../../../src/network/cni.ts'
import type { NetworkPolicy } from '../../../src/network/policies/objects.ts'

const pods = { web: '10.1.1.1', db: '10.1.1.2', far: '10.1.2.1' }
const gateway = '10.1.1.254'
const bridgeFilter = '/proc/sys/net/bridge/bridge-nf-call-iptables'
const run = (line: string): string => {
  const [file = '', ...args] = line.split(' ')
  return execFileSync(file, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] })
}

run('ip link set lo up')
run('ip link add cni0 type bridge')
run(`ip address add ${gateway}/24 dev cni0`)
run('ip link set cni0 up')
writeFileSync('/proc/sys/net/ipv4/ip_forward', '1\n')
for (const [name, address] of Object.entries(pods)) {
  run(`ip netns add ${name}`)
  run(`ip link add v-${name} type veth peer name eth0 netns ${name}`)
  run(`ip link set v-${name} ${name === 'far' ? '' : 'master cni0 '}up`)
  run(`ip -n ${name} address add ${address}/24 dev eth0`)
  run(`ip -n ${name} address add fe80::${address.at(-1)}/64 dev eth0 nodad`)
  run(`ip -n ${name} link set eth0 up`)
  run(`ip -n ${name} route add default via ${name === 'far' ? '10.1.2.254' : gateway}`)
}
run('ip address add 10.1.2.254/24 dev v-far')
// A Service of `web`, as kube-proxy and the CNI plugin set it up.
run('bridge link set dev v-web hairpin on')
const service = '10.96.0.1'
const proxy = `table ip proxy {
  chain services { type nat hook prerouting priority dstnat; ip daddr ${service} dnat to ${pods.web}; }
  chain hairpin { type nat hook postrouting priority srcnat; ip saddr ${pods.web} ip daddr ${pods.web} masquerade; }
}`
execFileSync('nft', ['-f', '-'], { input: proxy })

const server = `for (const port of [80, 81]) require('net').createServer((s) => s.end('yes')).listen(port, '::');
  console.log('up')`
const inside = (name: string, ...words: string[]) => ['netns', 'exec', name, process.execPath, '-e', ...words]
const servers = [
  ...Object.keys(pods).map((name) =>
    spawn('ip', inside(name, server), { stdio: ['ignore', 'pipe', 'inherit'] }),
  ),
  spawn(process.execPath, ['-e', server], { stdio: ['ignore', 'pipe', 'inherit'] }),
]
await Promise.all(servers.map((one) => new Promise((resolve) => one.stdout?.once('data', resolve))))

const client = `
  const [port, host] = process.argv[1].split(' ')
  let answered = false
  const s = require('net').connect({ port, host })
  s.setTimeout(500, () => s.destroy())
  s.on('data', () => { answered = true }).on('error', () => {}).on('close', () => console.log(answered))`

const targets = {
  'db → web:80': ['db', `80 ${pods.web}`],
  'db → web:81': ['db', `81 ${pods.web}`],
  'db → web over IPv6': ['db', '80 fe80::1%eth0'],
  'far → web:80': ['far', `80 ${pods.web}`],
  'web → db': ['web', `80 ${pods.db}`],
  'web → far': ['web', `80 ${pods.far}`],
  'db → Service of web': ['db', `80 ${service}`],
  'web → its own Service': ['web', `80 ${service}`],
  'web → its node': ['web', `80 ${gateway}`],
  'node → web': ['', `80 ${pods.web}`],
} as const

/** The connections that work. */
async function look(): Promise<string[]> {
  const found = await Promise.all(
    Object.entries(targets).map(async ([name, [from, target]]) => {
      const [file, args] = from
        ? ['ip', inside(from, client, target)]
        : [process.execPath, ['-e', client, target]]
      const { stdout } = await promisify(execFile)(file, args)
      return stdout.trim() === 'true' ? [name] : []
    }),
  )
  return found.flat()
}

const podOf = ([name, podIP]: [string, string]) => ({
  metadata: { name, uid: `uid-${name}`, namespace: 'shop', labels: { name } },
  spec: {
    nodeName: name === 'far' ? 'there' : 'here',
    containers: [{ ports: [{ name: 'http', containerPort: 80 }] }],
  },
  status: { phase: 'Running', podIP },
})
const objects: Record<string, KubeObject[]> = {
  '/api/v1/pods': Object.entries(pods).map(podOf),
  '/api/v1/namespaces': [{ metadata: { name: 'shop' } }],
}
const policies = '/apis/networking.k8s.io/v1/networkpolicies'
/** A watch ends at each change, and the agent lists again. */
const watches = new Map<string, () => void>()
const api = {
  list: async (path: string) => ({ items: objects[path.split('?')[0] ?? ''] ?? [], resourceVersion: '1' }),
  watch: (path: string, _: unknown, { signal }: WatchOptions) =>
    new Promise<void>((resolve) => {
      watches.set(path, resolve)
      signal?.addEventListener('abort', () => resolve())
    }),
} as unknown as KubeApi
const reasons: string[] = []
const context = {
  identity: { machineId: 'here' },
  cluster: { spec: { networking: { kind: 'vxlan' } } },
  say: (_: string, reason: string | undefined) => reason && reasons.push(reason),
} as unknown as AgentContext
const nodes = new Map([['here', { spec: { podCIDR: '10.1.1.0/24' } }]])

/** Changes something and looks once the rules have changed. */
async function after(change: () => void): Promise<string[]> {
  const before = run('nft list ruleset')
  const until = performance.now() + 5_000
  const isDone = () => run('nft list ruleset') !== before && readFileSync(bridgeFilter, 'utf8') === '1\n'
  change()
  while (!isDone() && performance.now() < until) await sleep(50)
  return look()
}
const change = (path: string, items: KubeObject[]) =>
  after(() => {
    objects[path] = items
    watches.get(path)?.()
  })
const web = { matchLabels: { name: 'web' } }
const policy = (spec: NetworkPolicy['spec']): NetworkPolicy => ({
  metadata: { name: 'web', namespace: 'shop' },
  spec: { podSelector: web, ...spec },
})

writeFileSync(bridgeFilter, '1\n')
const seen: Record<string, string[]> = { before: await look() }
writeFileSync(bridgeFilter, '0\n')
enforceNetworkPolicies(
  context,
  async () => api,
  () => nodes,
)
seen['default deny'] = await change(policies, [policy({ policyTypes: ['Ingress', 'Egress'] })])
const ports = [{ port: 'http' }]
seen['from db to http'] = await change(policies, [
  policy({ ingress: [{ from: [{ podSelector: { matchLabels: { name: 'db' } } }], ports }] }),
])
seen['to all but db'] = await change(policies, [
  policy({
    policyTypes: ['Egress'],
    egress: [{ to: [{ ipBlock: { cidr: '10.1.0.0/16', except: ['10.1.1.2/32'] } }] }],
  }),
])
const [first = {}, ...others] = objects['/api/v1/pods'] ?? []
seen['web is unknown'] = await change('/api/v1/pods', [{ ...first, status: {} } as KubeObject, ...others])
seen['its sandbox is known'] = await after(() => {
  const bundle = '/run/containerd/io.containerd.runtime.v2.task/k8s.io/sandbox-of-web'
  mkdirSync(bundle, { recursive: true })
  writeFileSync(join(addressFolder, pods.web), 'sandbox-of-web\r\neth0')
  const annotations = { 'io.kubernetes.cri.sandbox-uid': 'uid-web' }
  writeFileSync(join(bundle, 'config.json'), JSON.stringify({ annotations }))
})
seen.after = await change(policies, [])
for (const one of servers) one.kill('SIGKILL')
process.stdout.write(JSON.stringify({ ...seen, reasons, tables: run('nft list tables').trim().split('\n') }))
process.exit()
