import { expect, test } from 'vitest'
import { bridgeFilter } from '../../../src/control-plane/kubeadm/checks/observed.ts'
import { dropsPods } from '../../../src/control-plane/kubeadm/preflight/forwarding.ts'
import { preflightProblems } from '../../../src/control-plane/kubeadm/preflight/kubeadm.ts'
import { bootstrapProblems } from '../../../src/control-plane/kubeadm/preflight/new-hosts.ts'
import {
  driverOf,
  parseRuntime,
  runtimeProblems,
} from '../../../src/control-plane/kubeadm/preflight/runtime.ts'
import { printed } from './printed.ts'
import { said, seenWith } from './seen.ts'

const dump = (isSystemd: boolean) => `    sandbox_image = "registry.k8s.io/pause:3.6"
      bin_dir = "/usr/lib/cni"
      default_runtime_name = "runc"
        [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.other.options]
            SystemdCgroup = ${!isSystemd}
        [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
            SystemdCgroup = ${isSystemd}`

const debian = {
  cgroups: 'cgroup2fs',
  'enabled:kubelet': 'enabled',
  'enabled:containerd': 'enabled',
  'active:containerd': 'active',
  version: 'containerd github.com/containerd/containerd 1.6.20~ds1 1.6.20~ds1-1+deb12u3',
  dump: dump(true),
  plugins: 'bridge\nhost-local\nloopback\nportmap',
}
const second = {
  version: 'containerd github.com/containerd/containerd/v2 v2.1.4 75cb2b7',
  dump: "      sandbox = 'registry.k8s.io/pause:3.10'\n      bin_dir = ''\n      bin_dirs = ['/opt/cni/bin', '/b']",
}
const cluster = { driver: 'systemd', hasPodNetwork: true } as const

test.each<[string, Record<string, string | undefined>, RegExp]>([
  ['a runtime that fits', {}, /^$/],
  [
    'another cgroup driver',
    { dump: dump(false) },
    /^error a: .* cgroupfs cgroup driver, .*`SystemdCgroup = true`[^\n]*$/,
  ],
  ['a containerd that tells kubelet its driver', second, /^warning a: .* recommends systemd[^\n]*$/],
  [
    'missing plugins',
    { ...second, cgroups: 'tmpfs', plugins: 'bridge' },
    /^error .* \/opt\/cni\/bin and \/b, but cannot find host-local/,
  ],
  ['a disabled kubelet', { 'enabled:kubelet': 'disabled' }, /^error a: kubelet on a is not enabled at boot/],
  [
    'a runtime without a type',
    { dump: `${dump(true)}\n [plugins.cri.containerd.runtimes.runc]\n runtime_type = ""` },
    /^error .* has no type/,
  ],
  ['no kubelet unit', { 'enabled:kubelet': undefined }, /^error a: kubelet/],
  [
    'imported images without the sandbox',
    { images: 'registry.k8s.io/kube-proxy:v1.37.3' },
    /^warning .* not registry.k8s.io\/pause:3.6/,
  ],
  [
    'CRI-O',
    { 'active:crio': 'active', 'enabled:crio': 'enabled', 'active:containerd': 'inactive', plugins: '' },
    /^$/,
  ],
])('%s', (_, change, expected) => {
  const runtime = parseRuntime(printed({ ...debian, ...change }))

  expect(said(runtimeProblems('a', runtime, { ...cluster, kubernetesVersion: '1.31.0' }))).toMatch(expected)
})

test('a kubelet before 1.31 does not ask containerd 2 for its cgroup driver', () => {
  const runtime = parseRuntime(printed({ ...debian, ...second }))

  expect(said(runtimeProblems('a', runtime, { ...cluster, kubernetesVersion: '1.30.14' }))).toMatch(
    /^error a: .* cgroupfs cgroup driver, .*`SystemdCgroup = true`[^\n]*$/,
  )
})

test("a new cluster gets the cgroup driver of its first master's runtime", () => {
  const drivers = [debian, { ...debian, dump: dump(false) }, { cgroups: 'cgroup2fs' }, { cgroups: 'tmpfs' }]

  expect(drivers.map((one) => driverOf(parseRuntime(printed(one))))).toEqual([
    'systemd',
    'cgroupfs',
    'systemd',
    'systemd',
  ])
})

test.each<[string, string, boolean, RegExp]>([
  [
    'checks that Holdfast makes itself',
    '\t[ERROR NumCPU]: 1 is less than 2\n\t[ERROR Port-6443]: in use\n',
    true,
    /^$/,
  ],
  [
    'no runtime for an older kubeadm',
    "[preflight] WARNING: Couldn't create the interface used for talking to the container runtime: no socket\n",
    false,
    /^error .*CRI failed on a: no socket/,
  ],
  ['a warning', '\t[WARNING Hostname]: hostname "a" could not be reached\n', false, /^$/],
  [
    'a missing program',
    '\t[ERROR FileExisting-losetup]: losetup not found\n[preflight] If you know\n',
    true,
    /^error .*losetup not found\. Fix/,
  ],
  [
    'a kernel without its configuration',
    '\t[WARNING SystemVerification]: failed to parse kernel config: x\n',
    false,
    /^$/,
  ],
  [
    'an old kernel',
    '\t[WARNING SystemVerification]: kernel release 3.10 is unsupported\n',
    false,
    /^warning /,
  ],
  [
    'missing cgroups',
    '\t[WARNING SystemVerification]: missing required cgroups: memory\n',
    false,
    /^error .*memory/,
  ],
  [
    'a CoreDNS plugin',
    '\t[WARNING CoreDNSUnsupportedPlugins]: cannot migrate:\n Plugin "x"\n',
    false,
    /^warning .*Plugin "x"/,
  ],
  [
    'two runtimes',
    'W0101 noise\nfound multiple CRI endpoints\nTo see the stack trace\n',
    true,
    /^error a: kubeadm would fail on a: found multiple CRI endpoints\. /,
  ],
])("kubeadm's preflight: %s", (_, output, hasFailed, expected) => {
  expect(said(preflightProblems('a', output, hasFailed))).toMatch(expected)
})

const firewalld = (more = '') => `table inet firewalld {
	chain filter_FORWARD {
		type filter hook forward priority filter + 10; policy accept;
		ct state { established, related } accept
		jump filter_FORWARD_POLICIES
		reject with icmpx admin-prohibited
	}
	chain filter_FORWARD_POLICIES {
		${more}
	}
}`

test.each([
  ['no firewall', '-P FORWARD ACCEPT', false],
  ['Docker', '-P FORWARD DROP\n-A FORWARD -i docker0 -j ACCEPT', true],
  [
    'a last rule that rejects',
    '-P FORWARD ACCEPT\n-A FORWARD -j REJECT --reject-with icmp-host-prohibited',
    true,
  ],
  ['ufw with a route for pods', '-P FORWARD DROP\n-A ufw-user-forward -s 10.0.0.0/8 -j ACCEPT', false],
  ['a rule for a part of them', '-P FORWARD DROP\n-A FORWARD -s 10.244.1.0/24 -j ACCEPT', true],
  ['a rule for input only', '-P FORWARD DROP\n-A INPUT -s 10.244.0.0/16 -j ACCEPT', true],
  [
    'nftables',
    'table inet t {\n\tchain f {\n\t\ttype filter hook forward priority 0; policy drop;\n\t}\n}',
    true,
  ],
  [
    'nftables for input',
    'table inet t {\n\tchain i {\n\t\ttype filter hook input priority 0; policy drop;\n\t}\n}',
    false,
  ],
  ['firewalld', firewalld(), true],
  ['firewalld that trusts pods', firewalld('ip saddr 10.244.0.0/16 jump filter_FWD_trusted'), false],
  ['firewalld whose default zone is trusted', firewalld('goto filter_FWD_trusted'), false],
  ['firewalld that trusts another interface', firewalld('iifname "wg0" goto filter_FWD_trusted'), true],
  ['ufw with a route for all', '-P FORWARD DROP\n-A ufw-user-forward -j ACCEPT', false],
])('forwarding with %s', (_, rules, drops) => {
  expect(dropsPods(rules, '10.244.0.0/16')).toBe(drops)
})

test('`validate` fails where the built-in network is missing bridge filtering', () => {
  const filtering = { filtersBridges: true }
  const observed = seenWith({ facts: { a: filtering, b: filtering, d: filtering } })
  const results = (kind: string) => bridgeFilter(observed, { spec: { networking: { kind } } } as never)

  expect(results('vxlan')).toMatchObject({ ok: false, reason: expect.stringContaining(' on c.') })
  expect(results('cni')).toBeUndefined()
})

test("a version that cannot read a new cluster's configuration is refused", () => {
  expect(['1.33.4', '1.34.0'].map((version) => bootstrapProblems(version).length)).toEqual([1, 0])
})
