import { expect, test } from 'vitest'
import { successorOf } from '../../../src/control-plane/kubeadm/agent/own-node.ts'

const role = 'node-role.kubernetes.io/control-plane'
const own = { key: 'team', effect: 'NoSchedule' }
const deleted = {
  metadata: {
    name: 'a',
    uid: '1',
    labels: { [role]: '', 'example.com/rack': '7', disk: 'ssd' },
    annotations: { other: '' },
  },
  spec: {
    podCIDR: '10.244.1.0/24',
    unschedulable: true,
    taints: [own, { key: 'node.kubernetes.io/not-ready', effect: 'NoExecute' }],
  },
}

test("a master's new Node keeps its labels, its own taints and its cordon, but not its range", () => {
  const { metadata, spec } = successorOf(deleted, 'master')

  expect(metadata).toEqual({ name: 'a', labels: deleted.metadata.labels, annotations: {} })
  expect(spec).toEqual({ unschedulable: true, taints: [own] })
})

test("a worker's has only the labels that a kubelet may set", () => {
  expect(successorOf(deleted, 'node').metadata.labels).toEqual({ 'example.com/rack': '7', disk: 'ssd' })
})
