import { expect, test } from 'vitest'
import { checkClaim, planClaim } from '../../../src/features/snapshots/claims.ts'

const volume = (name: string, claimRef = {}, persistentVolumeReclaimPolicy = 'Retain', metadata = {}) => ({
  metadata: { name, creationTimestamp: '2026-03', ...metadata },
  spec: {
    persistentVolumeReclaimPolicy,
    claimRef: { namespace: 'shop', name: 'data', uid: name, ...claimRef },
  },
})
const claim = (volumeName?: string) =>
  ({ metadata: { name: 'data', uid: 'claim' }, spec: { volumeName } }) as never
const factsOf = (volumes, facts = {}) =>
  ({
    namespace: 'shop',
    volumes: new Map(volumes.map((one) => [one.metadata.name, one])),
    live: new Map([['namespace/shop', { metadata: { creationTimestamp: '2026-02' } }]]),
    chosenVolumes: [],
    releasedBefore: [],
    recreatedVolumes: [],
    ...facts,
  }) as never

test.each([
  ['is retained', [volume('pv'), volume('other')], {}, 'pv'],
  ['was reserved by a run that was killed', [volume('pv', { uid: undefined })], {}, 'pv'],
  ['is gone', [], {}, undefined],
  ['is gone, unlike that of a namesake', [volume('other')], {}, undefined],
  ['was wiped and offered again', [{ ...volume('pv'), spec: {} }], { recreatedVolumes: ['pv'] }, undefined],
  ['is being deleted', [volume('pv', {}, 'Delete')], {}, undefined],
  ['has another claim', [volume('pv', { name: 'other' })], {}, undefined],
  ['is not the chosen one', [volume('pv'), volume('other')], { chosenVolumes: ['other'] }, 'other'],
  ['was recreated in another cluster', [volume('new', { uid: undefined })], { isOtherCluster: true }, 'new'],
  ['has a namesake in another cluster', [{ ...volume('pv'), spec: {} }], { isOtherCluster: true }, undefined],
])('a claim whose volume %s', (_, volumes, facts, expected) => {
  const plan = (allowsEmpty: boolean) => planClaim(claim('pv'), factsOf(volumes, { ...facts, allowsEmpty }))

  expect([plan(false).volume, !!plan(false).obstacle]).toEqual([expected, !expected])
  expect([plan(true).volumeName, plan(true).obstacle]).toEqual([expected, undefined])
})

test("a copy stays Pending instead of taking the original's volume", () => {
  expect(planClaim(claim('pv'), factsOf([volume('pv')], { isBeside: true, namespace: 'copy' }))).toEqual({
    volumeName: 'not-restored',
    warning: expect.any(String),
  })
})

test('a claim that was unbound gets the volume that it had later, without guessing', () => {
  const plan = (volumes, facts = {}) => planClaim(claim(), factsOf(volumes, facts))

  expect(plan([volume('a'), volume('b', { uid: 'claim' })]).volume).toBe('b')
  expect(plan([volume('a')], { releasedBefore: ['a'] })).toEqual({
    warning: expect.stringContaining('--volumes a'),
  })
  expect(plan([volume('a'), volume('b')])).toEqual({ obstacle: expect.stringContaining('--volumes b') })
})

test.each(['old', 'new'])(
  'a recreated claim is offered its old volume if the snapshot has the %s one',
  (name) => {
    const binned = { creationTimestamp: '2026-01', labels: { 'holdfast.dev/recycle-bin': '72h' } }
    const volumes = [volume('old', {}, 'Retain', binned), volume('new')]
    const check = (facts = {}) => checkClaim(claim(name), claim('new'), factsOf(volumes, facts))

    expect(check()).toEqual({ obstacle: expect.stringContaining('--volumes old') })
    expect(check({ allowsEmpty: true })).toEqual({ warning: expect.stringContaining('--volumes old') })
  },
)

test('a claim that has taken a wiped disk of the same name does not count as restored', () => {
  const check = (recreatedVolumes) =>
    checkClaim(claim('pv'), claim('pv'), factsOf([volume('pv')], { recreatedVolumes }))

  expect([check([]), check(['pv'])]).toEqual([{}, { obstacle: expect.stringContaining('--empty-volumes') }])
})
