import { expect, test } from 'vitest'
import type { Inventory } from '../../../src/core/inventory.ts'
import { applyProblems } from '../../../src/core/plan/apply-problems.ts'
import { fixedFieldProblems, fixedNetworkProblems } from '../../../src/core/plan/fixed-fields.ts'
import { clusterWithDefaults } from '../../../src/spec/defaults.ts'
import { masterGroups } from '../../../src/spec/master-groups.ts'
import type { ClusterSpec, Declaration } from '../../../src/spec/types.ts'
import { nothing } from './simulated-cloud.ts'

const cluster = (spec: object = {}): ClusterSpec =>
  clusterWithDefaults({ apiVersion: 'holdfast.dev/v1', kind: 'Cluster', metadata: { name: 'x' }, spec })

test.each<[string, ClusterSpec, string[]]>([
  ['nothing', cluster(), []],
  ['labels', cluster({ cloudLabels: { Team: 'Dev' } }), []],
  [
    'podCidr',
    cluster({ networking: { podCidr: '10.50.0.0/16' } }),
    [
      'cluster.spec.networking.podCidr is 10.244.0.0/16 and cannot change to 10.50.0.0/16: every node has a subnet of it',
    ],
  ],
  [
    'serviceCidr',
    cluster({ networking: { serviceCidr: '10.50.0.0/16' } }),
    [
      'cluster.spec.networking.serviceCidr is 10.96.0.0/12 and cannot change to 10.50.0.0/16: services and certificates contain its addresses',
    ],
  ],
  [
    'networking',
    cluster({ networking: { kind: 'routed' } }),
    [
      'cluster.spec.networking.kind is vxlan and cannot change to routed: running pods would lose connectivity',
    ],
  ],
  [
    'the network on AWS',
    cluster({ aws: { vpc: 'vpc-12345678' } }),
    [
      'cluster.spec.aws.vpc is not set and cannot change to vpc-12345678: machines and load balancers cannot move between VPCs',
    ],
  ],
  [
    'egress',
    cluster({ egress: 'none' }),
    ['cluster.spec.egress is nat and cannot change to none: running machines use their current routes'],
  ],
  [
    'port of the API, but not its names',
    cluster({ api: { port: 7443, dnsName: 'a.example.com', extraNames: ['b.example.com', 'c'] } }),
    ['cluster.spec.api.port is 6443 and cannot change to 7443: kubeconfigs and workers use it'],
  ],
  [
    'name',
    { ...cluster(), metadata: { name: 'y' } },
    ['cluster.metadata.name is x and cannot change to y: names and certificates contain it'],
  ],
])('a change of %s', (_, after, messages) => {
  expect(fixedFieldProblems(cluster(), after).map((problem) => problem.message)).toEqual(messages)
})

const declaration = (spec: object = {}): Declaration => ({
  cluster: cluster(spec),
  groups: masterGroups('x', ['a'], 1),
})
const toldSeatB = {
  cluster: 'x',
  group: 'master-a',
  role: 'master' as const,
  seat: 'b',
  kubernetesVersion: '1.36.3',
  agentSha256: 'none',
  settings: { nodeLabels: {}, taints: [] },
}
const volume = { id: 'v', seat: 'a', etcd: 'main' as const, zone: 'a', sizeGib: 5 }

test.each<[string, Declaration, Partial<Inventory>, string[]]>([
  [
    'volumes that shrink',
    declaration({ etcd: { main: { volumeSizeGib: 4 } } }),
    { volumes: [volume] },
    ['error cluster.spec.etcd.main.volumeSizeGib: etcd main volumes are 5 GiB and cannot shrink to 4'],
  ],
  [
    'volumes that grow',
    declaration({ etcd: { main: { volumeSizeGib: 9 } } }),
    { volumes: [volume] },
    ['warning cluster.spec.etcd.main.volumeSizeGib: existing etcd main volumes stay at 5 GiB'],
  ],
  [
    'a volume in another zone',
    declaration(),
    { volumes: [{ ...volume, zone: 'b' }] },
    ['error groups[0].spec.zones: the only master cannot move from zone b to zone a: its data is in b'],
  ],
  [
    'a master in another seat',
    declaration(),
    { groups: [{ name: 'master-a', role: 'master', zones: ['a'], size: 1, userData: toldSeatB }] },
    [
      'error groups[0].spec.seat: master group master-a cannot move from seat b to seat a: its etcd members belong to seat b',
    ],
  ],
  [
    'another network',
    declaration({ networking: { machineCidr: '172.30.0.0/24' } }),
    { network: { cidr: '172.31.0.0/24', gateway: '172.31.0.1', device: 'br0' } },
    [
      'error cluster.spec.networking.machineCidr: the network cannot change from 172.31.0.0/24 to 172.30.0.0/24',
    ],
  ],
  [
    'another port',
    declaration({ api: { port: 443 } }),
    { endpoint: { address: '172.31.0.2', port: 6443 } },
    ['error cluster.spec.api.port: the endpoint port cannot change from 6443 to 443'],
  ],
  [
    'a group that changes its role',
    declaration(),
    { groups: [{ name: 'master-a', role: 'node', zones: ['a'], size: 1 }] },
    ['error groups[0].spec.role: group master-a has nodes and cannot change to masters'],
  ],
])('refuses or tells %s', (_, wanted, observed, messages) => {
  const problems = applyProblems(wanted, { ...nothing(), ...observed })

  expect(problems.map(({ severity, path, message }) => `${severity} ${path}: ${message}`)).toEqual(messages)
})

test('the pod network of existing hosts cannot change, and a file that omits it keeps it', () => {
  const onHosts = (kind?: string, present?: ClusterSpec['spec']) =>
    clusterWithDefaults(
      {
        apiVersion: 'holdfast.dev/v1',
        kind: 'Cluster',
        metadata: { name: 'x' },
        spec: { cloud: 'hosts', hosts: {}, networking: { kind } },
      },
      { present },
    )
  const stored = onHosts('cni')

  expect(onHosts(undefined, stored.spec).spec.networking.kind).toBe('cni')
  expect(fixedNetworkProblems(stored, onHosts('vxlan', stored.spec))).toMatchObject([
    { path: 'cluster.spec.networking.kind' },
  ])
})
