import { expect, test } from 'vitest'
import type { KubeApi } from '../../../src/kube/api/api.ts'
import { readReleases } from '../../../src/operations/charts/releases.ts'

test.each([
  ['deployed', true],
  ['deployed failed', true],
  ['superseded pending-upgrade', true],
  ['superseded superseded failed', true],
  ['failed pending-install', false],
  ['superseded uninstalling', false],
  ['superseded uninstalled', false],
])('the revisions "%s" are upgraded rather than installed: %s', async (statuses, isDeployed) => {
  const items = statuses.split(' ').map((status, index) => ({
    metadata: { namespace: 'shop', labels: { name: 'web', status, version: String(index + 1) } },
  }))
  const api: Pick<KubeApi, 'rawGet'> = { rawGet: async () => JSON.stringify({ items }) }

  expect(await readReleases(api as KubeApi)).toMatchObject([{ isDeployed }])
})
