import { expect, test } from 'vitest'
import { planClaim } from '../../../src/features/snapshots/claims.ts'

const volume = (persistentVolumeReclaimPolicy: string, claimRef = {}) => ({
  apiVersion: 'v1',
  kind: 'PersistentVolume',
  metadata: { name: 'pv' },
  spec: {
    persistentVolumeReclaimPolicy,
    claimRef: { namespace: 'shop', name: 'data', uid: 'old', ...claimRef },
  },
})
const claim = { metadata: { name: 'data' }, spec: { volumeName: 'pv' } }
const plan = (facts: object) => planClaim({ claim, namespace: 'shop', ...facts } as never)

test.each([
  ['is retained', { volume: volume('Retain') }, 'pv', true],
  ['was released by a run that was killed', { volume: volume('Retain', { uid: undefined }) }, 'pv', false],
  ['is gone', {}, 'pv', false],
  ['is being deleted', { volume: volume('Delete') }, 'not-restored', false],
  ['has another claim', { volume: volume('Retain', { name: 'other' }) }, 'not-restored', false],
  ['belongs to the original', { volume: volume('Retain'), isCopy: true }, 'not-restored', false],
])('a claim whose volume %s', (_, facts, volumeName, isReleased) => {
  expect([plan(facts).volumeName, !!plan(facts).released]).toEqual([volumeName, isReleased])
  expect(plan({ ...facts, allowsEmpty: true }).volumeName).toBe(
    volumeName === 'pv' && 'volume' in facts ? 'pv' : undefined,
  )
})
