import { expect, test } from 'vitest'
import { type Examination, hostProblems } from '../../../src/control-plane/kubeadm/preflight/system.ts'

const spec = {
  kubernetesVersion: '1.37.3',
  networking: {
    kind: 'vxlan',
    podCidr: '10.244.0.0/16',
    serviceCidr: '10.96.0.0/12',
    clusterDomain: 'cluster.local',
  },
} as const
const good: Examination = {
  name: 'a',
  willBeMaster: true,
  isSpare: false,
  isNew: true,
  processors: 4,
  memoryMib: 8_000,
  hasSwap: false,
  installed: ['1.37.1', '1.37.1'],
  ports: [22],
  routes: ['192.0.2.0/24'],
  syncMs: 1,
  clockSkewMs: 40,
  ignoresManifests: false,
  firewall: '',
  forwardsPackets: false,
  canFilterBridges: true,
  hasForeignRuntime: false,
  hasEtcdData: false,
  isFirstMaster: true,
}

const cases: [string, Partial<Examination>, RegExp | undefined][] = [
  ['a good host', {}, undefined],

  ['an older kubelet', { installed: ['1.37.3', '1.36.3'] }, /^error a has kubeadm and kubelet 1\.36\.3/],
  ['an older kubelet in a cluster', { isNew: false, willBeMaster: false, installed: ['1.36.3'] }, undefined],
  [
    'an older node as a master',
    { isNew: false, installed: ['1.36.3', '1.36.3'] },
    /^error a needs kubeadm and kubelet 1.37/,
  ],
  ['no static pods', { ignoresManifests: true }, /^error a does not run the static pods/],
  ['a firewall for pods', { firewall: '-P FORWARD DROP' }, /^error a drops forwarded/],
  [
    'a kernel without br_netfilter',
    { canFilterBridges: false },
    /^error a is missing the br_netfilter kernel module/,
  ],
  [
    'Docker without kubeadm',
    { hasForeignRuntime: true, installed: [] },
    /^error a already has a container runtime/,
  ],
  ["another cluster's etcd", { hasEtcdData: true }, /^error a has data from another cluster/],
  [
    "the API's port on a worker",
    { willBeMaster: false, ports: [6443] },
    /^error a is already using ports that Kubernetes needs: 6443/,
  ],
  [
    'a port in use',
    { ports: [22, 2379, 10250] },
    /^error a is already using ports that Kubernetes needs: 10250, 2379/,
  ],
  ['a worker whose kubelet runs', { isNew: false, ports: [22, 10250] }, undefined],
  [
    'a route to the pods',
    { routes: ['10.244.3.0/24'] },
    /10\.244\.3\.0\/24, which overlaps the CIDR for pods/,
  ],
  ['its own routes to pods', { isNew: false, routes: ['10.244.3.0/24'] }, undefined],
  ['a clock that is behind', { clockSkewMs: -90_000 }, /^error a has a clock that is 90 s behind/],
  ['swap', { hasSwap: true }, /^error a has swap/],
  ['little memory', { memoryMib: 900 }, /^warning a has 900 MiB/],
  ['little memory on a spare', { memoryMib: 900, isSpare: true }, /^error a has 900 MiB/],
  ['one processor on a spare', { processors: 1, isSpare: true }, /^error a has 1 CPU/],
  ['little memory on a worker', { memoryMib: 900, willBeMaster: false }, undefined],
  ['a slow disk', { syncMs: 31 }, /^warning a has a disk write latency of 31 ms/],
]

test.each(cases)('%s', (_, change, expected) => {
  const found = hostProblems([{ ...good, ...change }], spec).map(
    ({ severity, message }) => `${severity} ${message}`,
  )

  if (expected) expect(found).toEqual([expect.stringMatching(expected)])
  else expect(found).toEqual([])
})

test('all problems of all hosts are reported together', () => {
  const bad = { ...good, hasSwap: true, clockSkewMs: 60_000 }

  expect(hostProblems([bad, { ...bad, name: 'b' }], spec)).toHaveLength(4)
})
