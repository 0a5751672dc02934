import { expect, test } from 'vitest'
import { staleRecordsWarning } from '../../src/operations/recovery/stale-records.ts'

test.each([
  ['/etc/cni/net.d/10-calico.conflist\n/var/lib/longhorn/replicas', /Calico.*Longhorn.*`restart`/],
  ['/etc/cni/net.d/05-cilium.conflist', /Cilium/],
  ['rook-ceph rook-ceph', /Rook/],
])('a rollback warns about %j', (signs, expected) => {
  expect(staleRecordsWarning(signs, 'restart')).toMatch(expected)
})

test('a pod network that keeps its addresses on the nodes needs no warning', () => {
  expect(staleRecordsWarning('/etc/cni/net.d/10-flannel.conflist\nbrook', 'restart')).toBeUndefined()
})
