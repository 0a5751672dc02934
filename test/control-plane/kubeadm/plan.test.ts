import { expect, test } from 'vitest'
import type { HostFacts } from '../../../src/control-plane/kubeadm/host/facts.ts'
import { planHosts } from '../../../src/control-plane/kubeadm/plan/plan.ts'
import { clusterWithDefaults } from '../../../src/spec/defaults.ts'

const roles = { a: 'master', b: 'master', c: 'master', d: 'node' } as const

const cluster = clusterWithDefaults({
  apiVersion: 'holdfast.dev/v1',
  kind: 'Cluster',
  metadata: { name: 'shop' },
  spec: {
    cloud: 'hosts',
    hosts: Object.entries(roles).map(([name, role]) => ({ name, address: `${name}.example.com`, role })),
  },
})

test('a new cluster begins with one master and grows like any other', () => {
  const hasKubeadm = { hasKubeadm: true } as HostFacts

  const steps = planHosts(cluster, undefined, new Map([['a', hasKubeadm]]))

  expect(steps.map(({ action, nodes }) => `${action} ${nodes.join(',')}`.trim())).toEqual([
    'install-programs b,c,d',
    'found-cluster a',
    'join-hosts b,c,d',
    'prepare-masters b,c',
    'certify-masters a',
    'name-endpoint a,b,c,d',
    'use-endpoint',
    'add-members b,c',
    'start-masters b,c',
    'name-endpoint a,b,c,d',
    'guard-etcd a,b,c',
    'compare-members',
  ])
})
