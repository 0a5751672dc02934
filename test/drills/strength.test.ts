import { expect, test } from 'vitest'
import type { Machine } from '../../src/clouds/cloud.ts'
import { strengthConditions } from '../../src/drills/strength.ts'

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
