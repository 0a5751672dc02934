import { expect, test } from 'vitest'
import { readVolumes } from '../../../src/features/snapshots/volumes.ts'
import { waitForWorkloads } from '../../../src/features/snapshots/wait.ts'
import { KubeApiError } from '../../../src/kube/api/api.ts'

const volume = { metadata: { name: 'pv' }, spec: {} }
const claim = {
  apiVersion: 'v1',
  kind: 'PersistentVolumeClaim',
  metadata: { name: 'data' },
  spec: { volumeName: 'pv' },
  status: { phase: 'Bound' },
}

/** A role that can list neither PVs nor Events. */
const api = {
  tryGet: async (path: string) => (path.endsWith('/pv') ? volume : claim),
  async each(path: string) {
    if (/(persistentvolumes|events)$/.test(path)) throw new KubeApiError(403, 'Forbidden', 'cannot list')
  },
}

test('a role that cannot list PVs still finds those that the PVCs name', async () => {
  expect(await readVolumes(api, 'shop', [claim])).toEqual(new Map([['pv', volume]]))
})

test('a role that cannot list Events can wait', async () => {
  const resource = { group: '', version: 'v1', plural: 'persistentvolumeclaims', namespaced: true }
  const step = { action: 'create', object: claim, item: { resource, object: claim } }
  const outcome = { warnings: [] }
  const stop = new AbortController().signal

  await waitForWorkloads(
    { api, namespace: 'shop', deadlineMs: 0, stop, progress() {} },
    new Map([[step, outcome]]),
    [],
  )

  expect(outcome).toEqual({ warnings: [], readiness: expect.anything() })
})
