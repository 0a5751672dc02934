import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import * as drain from '../../src/kube/drain/drain.ts'
import * as adminEntry from '../../src/operations/access/admin-entry.ts'
import { actOn } from '../../src/operations/cluster/act.ts'
import * as losses from '../../src/operations/cluster/losses.ts'

beforeEach(() => {
  vi.spyOn(adminEntry, 'withAdminApi').mockImplementation((cluster, action) => action(cluster.api))
  vi.spyOn(losses, 'refuseNewLosses').mockResolvedValue()
  vi.spyOn(losses, 'machinesThatBlockChecks').mockReturnValue([])
  vi.spyOn(drain, 'drainNode').mockResolvedValue()
})
afterEach(() => vi.restoreAllMocks())

/** Terminates `old`, whose replacement `new` becomes Ready only if the step says that it waits. */
async function move({ ready = ['old', 'other'], zones = ['b', 'b'], cloudOnly = false, stops = false }) {
  const stop = new AbortController()
  let ids = ['old', 'other']
  const isReady = new Set(ready)
  const cluster = {
    name: 'shop',
    declaration: { groups: [] },
    cloud: {
      observe: async () => ({
        endpoint: {},
        machines: ids.map((id) => ({ id, group: 'nodes', role: 'node', state: 'running' })),
        groups: [{ name: 'nodes', size: 2 }],
      }),
    },
    provider: { apply: async () => (ids = ['other', 'new']) },
    api: {
      tryGet: async () => undefined,
      each: async (_, visit) => {
        for (const name of ['old', 'other', 'new']) {
          const conditions = [{ type: 'Ready', status: isReady.has(name) ? 'True' : 'False' }]
          visit({ metadata: { name }, status: { conditions } })
        }
      },
    },
  }
  const at = { cluster, operation: { stop: stop.signal, report() {} }, drain: { cloudOnly } }
  const step = { action: 'terminate-machine', machine: 'old', spread: { zones, leaving: ['old'] } }
  await actOn(at as never, step as never, () => (stops ? stop.abort() : isReady.add('new')))
  return isReady.has('new')
}

test.each([
  ['a Ready worker', {}, true],
  ['a Ready worker beside a broken one', { ready: ['old'] }, true],
  ['a worker whose zone is down', { ready: ['other'] }, false],
  ['a worker of a group that also shrinks', { zones: ['b'] }, false],
  ['--cloudonly', { cloudOnly: true }, false],
])('removing a zone waits for the replacement: %s', async (_, given, waits) => {
  expect(await move(given)).toBe(waits)
})

test('that wait can be interrupted', async () => {
  await expect(move({ stops: true })).rejects.toMatchObject({ code: 'interrupted' })
})
