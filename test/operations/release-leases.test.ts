import { expect, test } from 'vitest'
import { releaseStaleLeases } from '../../src/operations/recovery/release-leases.ts'

async function released(revision: string, leases: Record<string, string>) {
  const patches = []
  await releaseStaleLeases({
    async each(_, visit) {
      for (const [name, resourceVersion] of Object.entries(leases))
        visit({ metadata: { name, resourceVersion } })
      return revision
    },
    patch: async (path, { metadata }) =>
      patches.push(`${path.split('/').at(-1)} at ${metadata.resourceVersion}`),
  })
  return patches
}

test('only a controller’s Lease from before the rebuild is released, and only if it is still unchanged', async () => {
  const leases = { 'kube-controller-manager': '1000000900', 'kube-scheduler': '2000000950', cilium: '800' }

  expect(await released('2000000960', leases)).toEqual(['kube-controller-manager at 1000000900'])
})

test('nothing is released in data that was not rebuilt', async () => {
  expect(await released('960', { 'kube-controller-manager': '900', 'kube-scheduler': '901' })).toEqual([])
})
