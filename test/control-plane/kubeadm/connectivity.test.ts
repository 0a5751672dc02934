import { expect, test } from 'vitest'
import { neededConnections, type Peer } from '../../../src/control-plane/kubeadm/preflight/connectivity.ts'

test.each([
  [false, [2379, 2380, 6443, 10250]],
  [true, [2379, 2380, 10250]],
])('the ports that are tested on a new master, if it rejoins: %s', (isRejoining, expected) => {
  const [old, added] = [{ role: 'master' }, { role: 'master', isNew: true, isRejoining }] as Peer[]

  const connections = neededConnections([old, added], 6443, false)

  expect(connections.filter(({ to }) => to === added).map(({ port }) => port)).toEqual(expected)
})
