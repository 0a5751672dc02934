import { expect, test } from 'vitest'
import { applyRestore } from '../../../src/features/snapshots/apply.ts'
import { withRefusals } from '../../../src/features/snapshots/restore-objects.ts'
import { KubeApiError } from '../../../src/kube/api/api.ts'

const timeout = new KubeApiError(0, 'Timeout', 'no response')
const quota = new KubeApiError(403, 'Forbidden', 'exceeded quota: storage')

/** An API with one object, and a step that replaces it. The fault strikes once; a request that times out has taken effect. */
function replacing(kind: string, verb: string, fault: KubeApiError, storage = '1Gi') {
  const object = {
    apiVersion: 'v1',
    kind,
    metadata: { name: 'x' },
    spec: { resources: { requests: { storage } } },
  }
  const live = {
    ...object,
    metadata: { name: 'x', uid: 'old' },
    spec: { resources: { requests: { storage: '1Gi' } } },
  }
  let stored = live
  const faults = [fault]
  const store = (by: string, next): void => {
    const error = by === verb && faults.pop()
    if (error !== quota) stored = next
    if (error) throw error
  }
  const api = {
    get: async () => stored,
    tryGet: async () => stored,
    each: async () => {},
    async delete() {
      if (stored && stored !== live) throw new KubeApiError(409, 'Conflict', 'precondition failed')
      store('delete', undefined)
    },
    async create(path: string, body) {
      if (stored && !path.includes('dryRun')) throw new KubeApiError(409, 'AlreadyExists', 'exists')
      store('create', body)
    },
  }
  const target = { api, deadlineMs: 0, stop: new AbortController().signal, progress() {} } as never
  const step = { action: 'replace', item: { object, resource: {} }, object, live } as never
  return { target, step, isReplaced: () => stored === object }
}

test.each([
  ['PersistentVolumeClaim', 'delete', timeout],
  ['PersistentVolumeClaim', 'create', quota],
  ['Secret', 'delete', timeout],
  ['Secret', 'create', timeout],
])('a deleted %s is recreated although one %s fails', async (kind, verb, fault) => {
  const { target, step, isReplaced } = replacing(kind, verb, fault)
  const outcomes = new Map([[step, { warnings: [], error: undefined }]])

  await applyRestore(target, outcomes)
  await applyRestore(target, outcomes)

  expect([outcomes.get(step).error, isReplaced()]).toEqual([undefined, true])
})

test.each([
  ['1Gi', undefined],
  ['100Gi', quota.message],
])('with a full quota, a PVC is only deleted if that frees enough for one of %s', async (size, obstacle) => {
  const { target, step } = replacing('PersistentVolumeClaim', 'create', quota, size)

  expect((await withRefusals(target, [step], true))[0].obstacle).toBe(obstacle)
})
