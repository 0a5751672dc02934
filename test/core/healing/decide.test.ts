import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { decideHealing } from '../../../src/core/healing/decide.ts'
import { decideOwn } from '../../../src/core/healing/own.ts'
import { emptyRecord, type PoolMember } from '../../../src/core/healing/pool.ts'
import { advancePool, type PoolWatch } from '../../../src/core/healing/watch.ts'
import { storiesIn } from '../../control-plane/kubeadm/healing/story.ts'

const casesIn = (file: string) => storiesIn(join(import.meta.dirname, 'testdata', file))

function ownStep(line: string): string {
  const [situation = ''] = line.split(' -> ')
  const [state, ...facts] = situation.split(/:? /)
  const has = (fact: string): boolean => facts.includes(fact)
  const own = {
    name: 'a',
    hasManifests: has('manifests'),
    hasSpareManifests: has('spare-manifests'),
    hasEveryManifest: !has('incomplete'),
    wasSpare: has('was-spare'),
    etcd: (['serves', 'answers', 'outdated'] as const).find(has) ?? 'silent',
    keys: has('other-keys') ? 'other' : 'common',
    unfit: has('unfit') ? 'its disk is not mounted' : undefined,
    pause: has('paused') ? 'kubeadm is running' : undefined,
  }
  const listed = state === 'awaited' ? { state: 'voter', isAwaited: true } : { state }
  const member = state === 'none' ? undefined : ({ id: '1', ...listed, serves: has('serves') } as PoolMember)
  const voters = [...(has('vacancy') ? 'xy' : 'xyz')].map((name) => ({
    name,
    member: { id: name, state: 'voter' },
    report: { keys: 'common' },
  }))
  const hosts = [{ name: state === 'unlisted' ? 'b' : 'a', member, isReporting: true }, ...voters]
  const record = has('swap') ? { ...emptyRecord, swap: [] } : emptyRecord
  const step = decideOwn(own, {
    hosts,
    masters: 3,
    record,
    stranger: has('stranger') ? 'a stranger' : undefined,
  })
  return `${situation} -> ${step ?? 'nothing'}`
}

describe("a host's own step", () => {
  test.each(casesIn('own.txt'))('$title', ({ lines }) => {
    expect(lines.map(ownStep)).toEqual(lines)
  })
})

test.each([
  ['takes over a place that an administrator emptied over an hour ago', undefined, []],
  ['does not while the former master has --force-new-cluster', 'it has the flag', undefined],
])('healing %s', (_, doubt, swap) => {
  const report = { isStandingBy: false, reaches: ['a', 'b'], isListening: false }
  const voters = [...'ab'].map((name) => ({
    name,
    member: { id: name, state: 'voter', serves: true },
    report,
  }))
  const hosts = [...voters, { name: 'c', report: { ...report, doubt } }]
  const pool = { masters: 3, record: emptyRecord, hosts: hosts.map((one) => ({ ...one, isReporting: true })) }
  const leader = { self: 'a', afterMs: 300_000, etcdVersion: '3.6.11', isBooting: false, isDrilled: false }
  let watch: PoolWatch
  for (let count = 0; count < 2_000; count++)
    watch = advancePool(watch, pool, { ...leader, elapsedMs: 2_000 })

  expect(decideHealing({ ...pool, ...watch, ...leader }).record?.swap).toEqual(swap)
})

test.each([
  ['fresh', 10, 10],
  ['stale', 35, 1],
])(
  "an administrator's new member is not removed at once for a %s report of missing data",
  (age, keptSeconds, moreSeconds) => {
    const report = { isStandingBy: false, reaches: ['a', 'b'], isListening: false }
    const leader = { self: 'a', afterMs: 300_000, etcdVersion: '3.6.11', isBooting: false, isDrilled: false }
    let watch: PoolWatch
    function stepAfter(seconds: number, isAwaited: boolean) {
      const hosts = [...'abc'].map((name) => ({
        name,
        member: { id: name, state: 'voter', serves: name !== 'c', isAwaited: isAwaited && name === 'c' },
        report: name === 'c' ? { ...report, lostData: 'its folder is empty' } : report,
        isReporting: true,
        isFresh: age === 'fresh',
      }))
      const pool = { masters: 3, record: emptyRecord, hosts }
      for (let count = 0; count < seconds; count++)
        watch = advancePool(watch, pool, { ...leader, elapsedMs: 1_000 })
      return decideHealing({ ...pool, ...watch, ...leader }).step?.do
    }

    expect([stepAfter(60, true), stepAfter(keptSeconds, false), stepAfter(moreSeconds, false)]).toEqual([
      undefined,
      undefined,
      'remove',
    ])
  },
)
