import { expect, test } from 'vitest'
import type { Machine } from '../../../src/core/inventory.ts'
import { mayLoseMore, strengthConditions } from '../../../src/features/drills/strength.ts'

const hostBootedAt = (second: number): Machine => ({
  id: 'host-a',
  group: 'master host-a',
  role: 'master',
  zone: 'a',
  address: '10.0.0.2',
  state: 'running',
  bootedAt: new Date(second * 1000).toISOString(),
})

test.each([
  { second: 100, isBack: false },
  { second: 101, isBack: false },
  // Its clock is behind, or it was back within a second.
  { second: 499, isBack: true },
  { second: 530, isBack: true },
])(
  'a host that booted at 100 and was killed at 500 now says $second: back is $isBack',
  ({ second, isBack }) => {
    const inventory = { groups: [], volumes: [], machines: [hostBootedAt(second)] }
    const replaced = { machine: hostBootedAt(100), sinceMs: 500_000 }

    const [machines] = strengthConditions(
      { atMs: 600_000, inventory, etcds: [], etcd: {} },
      { masters: 1, replaced },
    )

    expect(machines?.missing === undefined).toBe(isBack)
  },
)

test.each([
  ['the leader answers', 2, { leaderMachine: 'a' }, 0],
  ['it follows a leader that is slow to answer', 2, { hasSilentLeader: true }, 0],
  ['it has no leader, and another master runs', 2, {}, undefined],
  ['it has no leader, and no other master runs', 1, {}, -1],
])('only one of three members answers, and %s', (_, running, leader, margin) => {
  const members = ['a', 'b', 'c'].map((id) => ({ id, voter: true, ...(id === 'a' && { appliedIndex: 5 }) }))
  const inventory = { machines: Array(running).fill(hostBootedAt(0)) }
  const main = { members, highestIndex: 5, ...leader }

  expect(mayLoseMore({ inventory, etcds: ['main'], etcd: { main } })).toBe(margin)
})
