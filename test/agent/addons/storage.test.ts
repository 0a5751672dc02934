import { describe, expect, test } from 'vitest'
import { claimFolder, parseClaimFolder } from '../../../src/agent/addons/storage/claim-folder.ts'
import {
  folderToDelete,
  provisioner,
  refusalOf,
  trimWaitingClaim,
  volumeFor,
  waitsForVolume,
} from '../../../src/agent/addons/storage/volumes.ts'
import type { PersistentVolume, PersistentVolumeClaim } from '../../../src/kube/api/objects.ts'

const uid = '01234567-89ab-cdef-0123-456789abcdef'
const claim = (change: (claim: PersistentVolumeClaim) => void = () => {}): PersistentVolumeClaim => {
  const made: PersistentVolumeClaim = {
    metadata: {
      name: 'data',
      namespace: 'shop',
      uid,
      annotations: { 'volume.kubernetes.io/storage-provisioner': provisioner },
    },
    spec: {
      accessModes: ['ReadWriteOnce'],
      resources: { requests: { storage: '1Gi' } },
      storageClassName: 'standard',
    },
    status: { phase: 'Pending' },
  }
  change(made)
  return made
}

describe('a claim gets a volume', () => {
  const cases: [string, (claim: PersistentVolumeClaim) => void, boolean][] = [
    ['when its class is ours', () => {}, true],
    ['not when it has one', ({ status = {} }) => Object.assign(status, { phase: 'Bound' }), false],
    ['not when it names one', ({ spec = {} }) => Object.assign(spec, { volumeName: 'mine' }), false],
    [
      'not when its class is another’s',
      ({ metadata = {} }) => Object.assign(metadata, { annotations: {} }),
      false,
    ],
    [
      'not on its way out',
      ({ metadata = {} }) => Object.assign(metadata, { deletionTimestamp: 'now' }),
      false,
    ],
  ]
  test.each(cases)('%s', (_, change, expected) => {
    expect(waitsForVolume(claim(change))).toBe(expected)
  })

  test.each([{ selector: {} }, { volumeMode: 'Block' }, { dataSource: {} }, { dataSourceRef: {} }])(
    'or the reason why there can be none: %o',
    (field) => {
      expect(refusalOf(claim())).toBeUndefined()
      expect(refusalOf(claim(({ spec = {} }) => Object.assign(spec, field)))).toMatch(/./)
    },
  )
})

describe('a folder is deleted with its volume', () => {
  const folder = claimFolder('shop', 'data', uid)
  const released = (change: (volume: PersistentVolume) => void = () => {}): PersistentVolume => {
    const volume: PersistentVolume = { ...volumeFor(claim()), status: { phase: 'Released' } }
    change(volume)
    return volume
  }
  const at = (path: string) => released(({ spec = {} }) => Object.assign(spec, { local: { path } }))
  const cases: [string, PersistentVolume, string | undefined][] = [
    ['once its claim is gone', released(), folder],
    [
      'not while it is bound',
      released((one) => Object.assign(one, { status: { phase: 'Bound' } })),
      undefined,
    ],
    [
      'not when its class keeps it',
      { ...volumeFor(claim(), 'Retain'), status: { phase: 'Released' } },
      undefined,
    ],
    [
      'not when another made it',
      released((one) => Object.assign(one, { metadata: { name: 'x' } })),
      undefined,
    ],
    ['not outside of the shared folder', at(`/etc/${folder}`), undefined],
    ['not one above it', at('/var/lib/holdfast/claims/..'), undefined],
    ['not the shared folder', at('/var/lib/holdfast/claims/'), undefined],
  ]
  test.each(cases)('%s', (_, volume, expected) => {
    expect(folderToDelete(volume)).toBe(expected)
  })
})

describe('the name of a folder', () => {
  test('tells whose it is', () => {
    const id = claimFolder('shop', 'data.0', uid)

    expect(parseClaimFolder(id)).toEqual({ id, namespace: 'shop', name: 'data.0' })
    expect(claimFolder('n'.repeat(63), 'x'.repeat(253), uid).length).toBeLessThan(256)
  })

  test.each(['', '.', '..', `a_../../b_${uid}`, `a_b_${uid}/..`, `a_b_c`, `A_b_${uid}`])(
    'cannot be %s',
    (id) => {
      expect(parseClaimFolder(id)).toBeUndefined()
    },
  )
})

test.each([
  {},
  { selector: { matchLabels: { a: 'x'.repeat(9_000) } } },
  { dataSourceRef: { kind: 'Snapshot', name: 'a' } },
  { volumeMode: 'Block' },
])('a large PVC is kept in a few bytes, and provisioned the same way (%#)', (spec) => {
  const large = claim((one) => {
    Object.assign(one.spec, spec)
    Object.assign(one.metadata, { labels: { a: 'x'.repeat(9_000) } })
    Object.assign(one.metadata.annotations, {
      a: 'x'.repeat(9_000),
      'volume.kubernetes.io/selected-node': 'a',
    })
  })

  const kept = trimWaitingClaim(large)

  expect(JSON.stringify(kept).length).toBeLessThan(1_000)
  expect(kept.metadata.annotations).toEqual({ 'volume.kubernetes.io/selected-node': 'a' })
  expect([volumeFor(kept), refusalOf(kept)]).toEqual([volumeFor(large), refusalOf(large)])
})
