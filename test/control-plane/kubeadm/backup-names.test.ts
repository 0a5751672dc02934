import { expect, test } from 'vitest'
import { ownSecondMs } from '../../../src/control-plane/kubeadm/agent/backups/backup.ts'
import { clusterWithDefaults } from '../../../src/spec/defaults.ts'
import { writeCluster } from '../../../src/spec/write.ts'

test('no two masters name a backup after the same second, whatever their clocks say', () => {
  const hosts = [...'cab'].map((name) => ({ name, address: name, role: 'master' }))
  const declaration = writeCluster(
    clusterWithDefaults({ metadata: { name: 'shop' }, spec: { cloud: 'hosts', hosts } }),
  )

  const seconds = [...'abc'].map((node) =>
    [3_000, 4_999, 5_500].map((nowMs) => Math.floor(ownSecondMs({ node, declaration }, nowMs) / 1000)),
  )

  expect(seconds).toEqual([
    [3, 6, 6],
    [4, 4, 7],
    [5, 5, 5],
  ])
})
