/**
 * Started by pod-network.test.ts in network and mount namespaces of its own: a local machine with one pod, which the real
 * CNI plugins connect. It fails unless the network returns to its first state after each fault.
 */

import { deepStrictEqual } from 'node:assert'
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { openAgentGate } from '../../../src/agent/actions/gate.ts'
import { addressCondition } from '../../../src/agent/addons/load-balancer/addresses.ts'
import { announceAddresses } from '../../../src/agent/addons/load-balancer/announce.ts'
import { keepNetwork } from '../../../src/agent/node/keep-network.ts'
import { keepRules } from '../../../src/agent/node/keep-rules.ts'
import { keepPodNetwork } from '../../../src/agent/node/pod-network.ts'
import type { WorkloadsContext } from '../../../src/agent/workloads/context.ts'
import { enforceNetworkPolicies } from '../../../src/agent/workloads/network-policies.ts'
import { until } from '../../../src/base/until.ts'
import { bootScript, networkIn } from '../../../src/clouds/local/machine/boot.ts'
import type { KubeApi } from '../../../src/kube/api/api.ts'
import { cniConfigFile, cniResultFile } from '../../../src/kube/network/cni.ts'
import { bootScriptsFolder } from '../../../src/kube/settings/machine-files.ts'

deepStrictEqual(Object.keys(networkInterfaces()), [], 'this script needs namespaces of its own')

const everyMs = 150
const limits = { timeoutMs: 20_000, everyMs }
const sh = (script: string, input = ''): string =>
  execFileSync('sh', ['-ec', script], { encoding: 'utf8', input })

const nodes = [1, 2].map((n) => ({
  metadata: { name: `node-${n}`, uid: `0000000${n}` },
  spec: { podCIDR: `10.244.${n}.0/24` },
  status: {
    addresses: [{ type: 'InternalIP', address: `10.9.0.${n}` }],
    conditions: [{ type: 'Ready', status: 'True', lastTransitionTime: '2020-01-01T00:00:00Z' }],
  },
}))
const metadata = { name: 'web', namespace: 'shop', uid: 'uid' }
const objects: Record<string, object[]> = {
  nodes,
  pods: [{ metadata, spec: { nodeName: 'node-1' }, status: { phase: 'Running' } }],
  networkpolicies: [
    { metadata, spec: { podSelector: {}, ingress: [{ ports: [{ port: 80 }, { port: 90 }] }] } },
  ],
  services: [
    {
      metadata,
      spec: { type: 'LoadBalancer' },
      status: {
        loadBalancer: { ingress: [{ ip: '10.9.0.200' }] },
        conditions: [{ type: addressCondition, message: '10.9.0.200' }],
      },
    },
  ],
}
const outage = Promise.withResolvers<never>()
let isApiUp = true
const client = {
  async each(path: string, onObject: (object: object) => void) {
    for (const object of objects[/(\w+)(\?|$)/.exec(path)[1]] ?? []) onObject(object)
    return '1'
  },
  watch: () => outage.promise,
} as unknown as KubeApi
const api = async () => (isApiUp ? client : outage.promise)
const waiting: Record<string, string | undefined> = {}
const context = {
  identity: { machineId: 'node-1', address: '10.9.0.1' },
  cluster: { spec: { networking: { kind: 'vxlan', podCidr: '10.244.0.0/16', serviceCidr: '10.96.0.0/12' } } },
  machines: async () => [{ id: 'node-1', state: 'running' }],
  reportWaiting: (part: string, reason: string | undefined) => Object.assign(waiting, { [part]: reason }),
} as unknown as WorkloadsContext

/** What containerd does for a new sandbox. */
function startPod(): void {
  const { plugins, ...header } = JSON.parse(readFileSync(cniConfigFile, 'utf8'))
  const capabilityArgs = {
    portMappings: [{ HostPort: 8080, ContainerPort: 80, Protocol: 'tcp', HostIP: '' }],
  }
  const env =
    'CNI_COMMAND=ADD CNI_CONTAINERID=abc123 CNI_NETNS=/run/netns/web CNI_IFNAME=eth0 CNI_PATH=/opt/cni/bin'
  sh('ip netns add web')
  let result: unknown
  for (const plugin of plugins) {
    const config = { ...header, ...plugin, runtimeConfig: capabilityArgs, prevResult: result }
    result = JSON.parse(sh(`${env} /opt/cni/bin/${plugin.type}`, JSON.stringify(config)))
  }
  const cniArgs = Object.entries({ K8S_POD_NAMESPACE: 'shop', K8S_POD_NAME: 'web', K8S_POD_UID: 'uid' })
  const file = cniResultFile('abc123', 'eth0')
  mkdirSync(dirname(file), { recursive: true })
  writeFileSync(file, JSON.stringify({ cniArgs, capabilityArgs, result }))
}

const observe = (): string[] =>
  sh(`set +e; exec 2>&1
    ip -4 -brief address; ip route; ip neigh show nud permanent; bridge fdb show dev hf-vxlan; nft list ruleset
    cat ${cniConfigFile}
    cd /sys/class/net; grep . */mtu */flags */address cni0/brif/*/hairpin_mode
    cd /proc/sys/net; grep . ipv4/conf/*/forwarding ipv4/conf/eth0/arp_notify ipv4/tcp_retries2 bridge/*; :`)
    .split('\n')
    // The order of the addresses on an interface does not matter.
    .map((line) => (line.startsWith('eth0') ? line.split(/ +/).sort().join(' ') : line))
    .sort()

const network = { address: '10.9.0.1', cidr: '10.9.0.0/24', gateway: '10.9.0.254', peers: ['10.8.0.1'] }
const script = bootScript({ ...network, egress: 'nat' })
// A table of someone else's, like that of a drill, must stay as it is.
const addOthers = "nft 'add table inet other; add chain inet other in; add rule inet other in drop'"
sh(`ip link add eth0 type veth peer name switch; ip link set switch up
  ${script.match(/^ip .*/gm).join('\n')}
  ${addOthers}
  rm -rf /etc/cni /etc/sysctl.d; mkdir -p /etc/sysctl.d ${bootScriptsFolder}
  echo 'net.ipv4.conf.all.route_localnet = 1' >/etc/sysctl.d/90-holdfast.conf
  printf 'net.ipv4.conf.all.rp_filter=2\nnet.ipv4.ip_forward=0\n#arp_notify\n' >/etc/sysctl.d/99-own.conf
  sysctl -q -p /etc/sysctl.d/99-own.conf
  echo 'echo 0 >/proc/sys/net/bridge/bridge-nf-call-ip6tables' | tee ${bootScriptsFolder}/own | sh
  printf 'net.ipv4.tcp_retries2 = 7\nnet.ipv4.ip_local_reserved_ports = 3,1,2\n' >/etc/sysctl.d/99-zz-holdfast.conf`)
keepNetwork(context, { routesServices: true, boot: networkIn(script), everyMs })
keepRules(
  openAgentGate({ isDryRun: async () => false }),
  async () => [{ addresses: [network.address], ports: [10250] }],
  2 * everyMs,
)
keepPodNetwork(context, () => new Map(nodes.map((node) => [node.metadata.name, node])), 2 * everyMs).nudge()
enforceNetworkPolicies(context, api, 2 * everyMs)
void announceAddresses(context, api)
await until(() => existsSync(cniConfigFile), limits)
startPod()
const expected = ['10.9.0.200', '@owners', '@set-1', '10250', '224.0.0.0/4', '10.96.0.0/12', 'tcp_retries2:7']
const missingIn = (state: string[]) => expected.filter((part) => !state.join().includes(part))
await until(() => missingIn(observe()).length === 0, limits)
await sleep(4 * everyMs)
const first = observe()
deepStrictEqual(missingIn(first), [])
// The user's overrides stay, unless they break the network.
deepStrictEqual(
  sh('cd /proc/sys/net; cat ipv4/conf/all/rp_filter bridge/*-ip6tables ipv4/ip_forward'),
  '2\n0\n1\n',
)
isApiUp = false
outage.reject(new Error('the API is down'))

console.log('# idle')
const handles = sh('nft --handle list ruleset')
await sleep(6 * everyMs)
deepStrictEqual(sh('nft --handle list ruleset'), handles)

/** Each combines changes whose repairs cannot hide each other. */
const faults = [
  `cd /proc/sys/net; echo 0 | tee ipv4/ip_forward bridge/*-iptables ipv4/tcp_retries2 ipv4/conf/eth0/arp_notify
  nft flush ruleset; ${addOthers}; rm -r /etc/cni; ip link del cni0; ip link del hf-vxlan`,
  `for device in eth0 cni0 hf-vxlan; do echo 0 >/proc/sys/net/ipv4/conf/$device/forwarding; done
  for table in 'ip holdfast' 'ip holdfast-ports' 'ip cni_hostport' 'inet holdfast-policies' 'bridge holdfast-sources'; do
    nft flush table $table
  done
  ip route flush table main; echo {} >${cniConfigFile}`,
  `nft 'flush set inet holdfast-policies set-1; flush set bridge holdfast-sources owners'
  nft 'delete chain ip holdfast-ports output; flush chain ip cni_hostport prerouting'
  nft insert rule ip holdfast postrouting accept
  ip link set cni0 mtu 1300; ip link set hf-vxlan mtu 1300; ip address del 10.9.0.200/32 dev eth0`,
  `nft delete rule inet holdfast-policies forward handle $(nft -a list chain inet holdfast-policies forward | sed -n 's/.*jump.* //p')
  nft flush chain ip cni_hostport hostports; ip link set $(ls /sys/class/net/cni0/brif) nomaster down`,
  'for device in lo eth0 cni0 hf-vxlan; do ip link set $device down; done',
  'for device in eth0 cni0 hf-vxlan; do ip -4 address flush dev $device; done',
]
for (const [index, fault] of faults.entries()) {
  console.log(`# fault ${index}`)
  sh(fault)
  if (!(await until(() => isDeepStrictEqual(observe(), first), limits))) console.error(fault, waiting)
  await sleep(everyMs)
  deepStrictEqual(observe(), first)
}
deepStrictEqual(sh('cd /proc/sys/net/ipv4/conf; cat all/route_localnet eth0/route_localnet'), '0\n0\n')

// A pod that is being deleted loses its rules first, then its interface, and its address last.
sh('nft flush table ip cni_hostport; ip -n web link del eth0')
await sleep(10 * everyMs)
deepStrictEqual(sh('nft list table ip cni_hostport').includes('abc123'), false)
process.exit()
