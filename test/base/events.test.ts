import { expect, test } from 'vitest'
import { asWait, type ProgressEvent } from '../../src/base/events.ts'

test.each([
  ['ready', { type: 'step-finished', id: 'wait' }],
  ['missing', { type: 'step-failed', id: 'wait', error: 'timed out' }],
])('a wait that ends with "%s" returns that, and reports %o', async (seen, last) => {
  const events: ProgressEvent[] = []

  const result = await asWait(
    (event) => events.push(event),
    'wait',
    'Wait',
    async () => seen,
    (state) => state === 'ready',
  )

  expect(result).toBe(seen)
  expect(events).toEqual([{ type: 'step-started', id: 'wait', title: 'Wait' }, last])
})
