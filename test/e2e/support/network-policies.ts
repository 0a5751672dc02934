/**
 * Started by network-policies.test.ts in network and mount namespaces of its own: a node with the pods `web` and `db`
 * on its bridge, and `far` on another node. Prints which connections work after each change of the policies.
 */
import { execFile, execFileSync, spawn } from 'node:child_process'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import type { AgentContext } from '../../../src/agent/context.ts'
import { closePodNetwork } from '../../../src/agent/node/close-pod-network.ts'
import { enforceNetworkPolicies } from '../../../src/agent/workloads/network-policies.ts'
import { type KubeApi, KubeApiError, type KubeObject, type WatchOptions } from '../../../src/kube/api/api.ts'
import { addressFolder, bridgeFilter, cniResultFile } from '../../../src/kube/network/cni.ts'
import type { NetworkPolicy } from '../../../src/kube/network/policies/objects.ts'

const pods = { web: '10.1.1.1', db: '10.1.1.2', far: '10.1.2.1' }
const gateway = '10.1.1.254'
const macOf = (name: string): string => `02:00:00:00:00:0${Object.keys(pods).indexOf(name)}`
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
  run(`ip -n ${name} link set eth0 address ${macOf(name)} up`)
  run(`ip -n ${name} route add default via ${name === 'far' ? '10.1.2.254' : gateway}`)
}
run('ip address add 10.1.2.254/24 dev v-far')
// `db` also takes an address that is not its own.
const borrowed = '10.1.1.7'
run(`ip -n db address add ${borrowed}/32 dev eth0`)
// A Service of `web`, as kube-proxy and the CNI plugin set it up.
run('bridge link set dev v-web hairpin on')
const service = '10.96.0.1'
const proxy = `table ip proxy {
  chain services { type nat hook prerouting priority dstnat; ip daddr ${service} dnat to ${pods.web}; }
  chain hairpin { type nat hook postrouting priority srcnat; ip saddr ${pods.web} ip daddr ${pods.web} masquerade; }
}`
execFileSync('nft', ['-f', '-'], { input: proxy })

const server = `for (const port of [80, 81]) require('net').createServer((s) => s.end('yes')).listen(port, '::');
  const udp = require('dgram').createSocket('udp4').on('message', (_, from) => udp.send('yes', from.port, from.address));
  udp.bind(4789, () => console.log('up'))`
const inside = (name: string, ...words: string[]) => ['netns', 'exec', name, process.execPath, '-e', ...words]
const servers = [
  ...Object.keys(pods).map((name) =>
    spawn('ip', inside(name, server), { stdio: ['ignore', 'pipe', 'inherit'] }),
  ),
  spawn(process.execPath, ['-e', server], { stdio: ['ignore', 'pipe', 'inherit'] }),
]
await Promise.all(servers.map((one) => new Promise((resolve) => one.stdout?.once('data', resolve))))

const client = `
  const [port, host, more] = process.argv[1].split(' ')
  const end = (answered) => { console.log(answered); process.exit() }
  setTimeout(end, 700, false)
  if (port === '4789') require('dgram').createSocket('udp4').on('message', () => end(true)).send(Buffer.from(more, 'hex'), port, host)
  else require('net').connect({ port, host, localAddress: more }).on('data', () => end(true)).on('error', () => end(false))`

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
  'db with another address → its node': ['db', `80 ${gateway} ${borrowed}`],
  'db → tunnel of its node': ['db', `4789 ${gateway} 0800000000100100`],
  'db → tunnel of another node': ['db', `4789 ${pods.far} 0800000000100100`],
  'db → a VXLAN of its own': ['db', `4789 ${pods.far} 0800000000000100`],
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
/** At each change a watch expires, so that the objects are listed again. */
const watches = new Map<string, () => void>()
const api = {
  async each(path: string, onObject: (object: KubeObject) => void) {
    for (const object of objects[path] ?? []) onObject(object)
    return '1'
  },
  watch: (path: string, _: unknown, { signal }: WatchOptions) =>
    new Promise<void>((resolve, reject) => {
      watches.set(path, () => reject(new KubeApiError(410, 'Expired', 'too old')))
      signal?.addEventListener('abort', () => resolve())
    }),
} as unknown as KubeApi
const reasons: string[] = []
const context = {
  identity: { machineId: 'here' },
  cluster: { spec: { networking: { kind: 'vxlan' } } },
  reportWaiting: (_: string, reason: string | undefined) => reason && reasons.push(reason),
} as unknown as AgentContext

/** What the CNI plugins and containerd leave on the disk for a pod. */
function createSandbox(name: 'web' | 'db'): void {
  const file = cniResultFile(`sandbox-${name}`, 'eth0')
  for (const folder of [addressFolder, dirname(file)]) mkdirSync(folder, { recursive: true })
  writeFileSync(join(addressFolder, pods[name]), `sandbox-${name}\r\neth0`)
  const cniArgs = Object.entries({
    K8S_POD_NAMESPACE: 'shop',
    K8S_POD_NAME: name,
    K8S_POD_UID: `uid-${name}`,
  })
  const interfaces = [{ name: 'cni0' }, { name: `v-${name}` }, { name: 'eth0', mac: macOf(name) }]
  writeFileSync(file, JSON.stringify({ cniArgs, result: { interfaces } }))
}

const policyRules = (): string => run('nft list ruleset inet')

/** Changes something and looks once the rules have changed. */
async function after(change: () => void): Promise<string[]> {
  const before = policyRules()
  const until = performance.now() + 5_000
  const isDone = () => policyRules() !== before && readFileSync(bridgeFilter, 'utf8') === '1\n'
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
createSandbox('web')
createSandbox('db')
seen['after a boot'] = await after(() => void closePodNetwork(context))
objects[policies] = [policy({ policyTypes: ['Ingress', 'Egress'] })]
seen['default deny'] = await after(() => enforceNetworkPolicies(context, async () => api))
const handles = (): string => run('nft --handle list ruleset')
const loaded = handles()
await closePodNetwork(context)
watches.get('/api/v1/pods')?.()
await sleep(1_000)
const isUntouched = handles() === loaded
const ports = [{ port: 'http' }, { port: 90 }]
seen['from db to http'] = await change(policies, [
  policy({ ingress: [{ from: [{ podSelector: { matchLabels: { name: 'db' } } }], ports }] }),
])
seen['to all but db'] = await change(policies, [
  policy({
    policyTypes: ['Egress'],
    egress: [{ to: [{ ipBlock: { cidr: '10.1.0.0/16', except: ['10.1.1.2/32'] } }] }],
  }),
])
// The API still shows its address, as it does after a reboot.
seen['web has no sandbox'] = await after(() => rmSync(join(addressFolder, pods.web)))
seen['its sandbox is known'] = await after(() => createSandbox('web'))
seen.after = await change(policies, [])
for (const one of servers) one.kill('SIGKILL')
process.stdout.write(
  JSON.stringify({ ...seen, isUntouched, reasons, tables: run('nft list tables').trim().split('\n') }),
)
process.exit()
