import { expect, test } from 'vitest'
import { replacementNode } from '../../../src/control-plane/kubeadm/agent/node/own-node.ts'

const allowed = {
  'example.com/rack': '7',
  'kubernetes.io/os': 'linux',
  'topology.kubernetes.io/zone': 'a',
  'node.kubernetes.io/pool': 'big',
}
const labels = {
  ...allowed,
  'node-role.kubernetes.io/control-plane': '',
  'node-restriction.kubernetes.io/pci': '',
}
const own = { key: 'team', effect: 'NoSchedule' }
const range = { podCIDR: '10.244.1.0/24', podCIDRs: ['10.244.1.0/24'] }
const room = { capacity: { pods: '110' }, allocatable: { pods: '110' } }
const deleted = {
  status: { ...room, conditions: [{ type: 'Ready', status: 'True' }] },
  metadata: {
    name: 'a',
    uid: '1',
    labels,
    annotations: { 'flannel.alpha.coreos.com/public-ip': '192.0.2.1' },
  },
  spec: {
    ...range,
    providerID: 'x://1',
    unschedulable: true,
    taints: [own, { key: 'node.kubernetes.io/not-ready', effect: 'NoExecute' }],
  },
}
const master = { name: 'a', role: 'master', hasPlugin: false } as const

test("a master's new Node keeps what people set, but not its range", () => {
  const { metadata, spec, status } = replacementNode(deleted, master)

  expect(metadata).toEqual({ name: 'a', labels, annotations: deleted.metadata.annotations })
  expect(spec).toEqual({ providerID: 'x://1', unschedulable: true, taints: [own] })
  expect(status).toEqual({ ...room, addresses: [] })
})

test("a worker's has only the labels that a kubelet may set", () => {
  expect(replacementNode(deleted, { ...master, role: 'node' }).metadata.labels).toEqual(allowed)
})

test("with the user's own pod network, it keeps its range", () => {
  expect(replacementNode(deleted, { ...master, hasPlugin: true }).spec).toMatchObject(range)
})
