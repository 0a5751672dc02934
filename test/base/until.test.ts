import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { retry, until, untilClear } from '../../src/base/until.ts'

const long = { timeoutMs: 60_000, everyMs: 1 }
const short = { timeoutMs: 20, everyMs: 1 }

test('returns the first answer, also if it is zero', async () => {
  const answers = [undefined, false, 0, 1]

  expect(await until(() => answers.shift(), long)).toBe(0)
})

test('the last look begins after the time is over', async () => {
  const started = performance.now()
  const looks: { isLast: boolean; atMs: number }[] = []

  const seen = await until(async (isLast) => {
    looks.push({ isLast, atMs: performance.now() - started })
    await sleep(30)
  }, short)

  expect(seen).toBeUndefined()
  expect(looks.filter(({ isLast }) => isLast)).toEqual([looks.at(-1)])
  expect(looks.at(-1)?.atMs).toBeGreaterThanOrEqual(short.timeoutMs)
})

test('retries end with the last error, or at once with a final one', async () => {
  let count = 0
  const fail = () => Promise.reject(new Error(`attempt ${++count}`))

  await expect(retry(fail, long, () => count === 3)).rejects.toThrow('attempt 3')
  const error = await retry(fail, short).catch((error) => error)

  expect(error.message).toBe(`attempt ${count}`)
  expect(await retry(async () => false, long)).toBe(false)
})

test('a wait reports each reason and returns the last one only if it remains', async () => {
  const [reasons, shown] = [['a', 'b'], [] as string[]]

  expect(
    await untilClear(() => reasons.shift(), { ...long, progress: (one) => shown.push(one) }),
  ).toBeUndefined()
  expect(shown).toEqual(['a', 'b'])
  expect(await untilClear(() => 'stuck', short)).toBe('stuck')
})

test('a signal ends the pause early', async () => {
  const wakeOn = AbortSignal.timeout(20)

  expect(await until(() => wakeOn.aborted, { timeoutMs: 600_000, everyMs: 600_000, wakeOn })).toBe(true)
})
