import { expect, test } from 'vitest'
import {
  neededConnections,
  type Peer,
  podNetworkPorts,
} from '../../../src/control-plane/kubeadm/preflight/connectivity.ts'

test.each([
  [false, [2379, 2380, 6443, 10250]],
  [true, [2379, 2380, 10250]],
])('the ports that are tested on a new master, if it rejoins: %s', (isRejoining, expected) => {
  const [old, added] = [{ role: 'master' }, { role: 'master', isNew: true, isRejoining }] as Peer[]

  const connections = neededConnections([old, added], 6443, [])

  expect(connections.filter(({ to }) => to === added).map(({ port }) => port)).toEqual(expected)
})

test.each([
  ['vxlan', [], ['udp 4789']],
  ['routed', [], []],
  ['cni', [], []],
  ['flannel', [], ['udp 8472']],
  ['cilium', [], ['udp 8472']],
  ['calico', [], ['udp 4789', 'tcp 5473']],
  ['calico', [{ name: 'calico', folder: '/charts/calico' }], ['udp 4789', 'tcp 5473']],
  ['cilium', [{ name: 'cilium', values: { routingMode: 'native' } }], []],
])('the ports that are tested between workers with %s and the charts %j', (kind, charts, expected) => {
  const [old, added] = [{ role: 'node' }, { role: 'node', isNew: true }] as Peer[]
  const ofPods = podNetworkPorts({ networking: { kind }, charts } as never)

  const connections = neededConnections([old, added], 6443, ofPods).filter(({ to }) => to === added)

  expect(connections.map(({ protocol, port }) => `${protocol} ${port}`)).toEqual(expected)
})
