import { afterEach, expect, test, vi } from 'vitest'
import { observeVoters, reportPublisher } from '../../src/agent/node/publish-report.ts'
import { isFresh, type Observations, reportFormat } from '../../src/kube/api/node-report.ts'

afterEach(() => void vi.useRealTimers())

test.each([
  ['master', { etcd: { member: 'a', voters: ['a'] } }, 60],
  ['worker', { kubeletHost: 'api.shop.internal' }, 12],
])(
  'an idle %s stays fresh with few writes, and publishes a change after a failure',
  async (_role, idle, most) => {
    vi.useFakeTimers({ toFake: ['Date', 'performance'] })
    const written: string[] = []
    const last = () => reportFormat.parse(written.at(-1) ?? '', 'report')
    let observed: Observations = idle
    let isDown = false
    const round = reportPublisher({
      observe: async () => observed,
      async write(text) {
        if (isDown) throw new Error('connection refused')
        written.push(text)
      },
    })

    for (const endMs = Date.now() + 3_600_000; Date.now() < endMs; ) {
      vi.advanceTimersByTime(await round())
      expect(isFresh(last(), Date.now())).toBe(true)
    }
    expect(written.length).toBeLessThanOrEqual(most)

    observed = {}
    isDown = true
    await round()
    isDown = false
    await round()
    expect(Object.keys(last())).toEqual(['at'])
  },
)

test('a host without an etcd member or client certificate omits only the voters', async () => {
  expect(await observeVoters('')).toBeUndefined()
})
