import { setImmediate as settle } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import { mapLimit, softLimit } from '../../src/base/pool.ts'

function poolOf(count, limit) {
  const jobs = Array.from({ length: count }, () => Promise.withResolvers())
  const started = []
  const result = mapLimit([...jobs.keys()], limit, (index) => {
    started.push(index)
    return jobs[index].promise
  })
  return { jobs, started, result }
}

test('a slow item holds only its own slot, and the results keep their order', async () => {
  const { jobs, started, result } = poolOf(4, 2)
  expect(started).toEqual([0, 1])

  jobs[1].resolve('b')
  await settle()
  expect(started).toEqual([0, 1, 2])

  jobs[3].resolve('d')
  jobs[2].resolve('c')
  await settle()
  jobs[0].resolve('a')
  expect(await result).toEqual(['a', 'b', 'c', 'd'])
})

test('after a failure nothing new starts, and the first error waits for what is running', async () => {
  const { jobs, started, result } = poolOf(5, 3)
  const outcome = result.catch((error) => error)

  jobs[1].reject('first')
  jobs[2].resolve()
  expect(await Promise.race([outcome, settle('pending')])).toBe('pending')

  jobs[0].reject('second')
  expect(await outcome).toBe('first')
  expect(started).toEqual([0, 1, 2])
})

test('a soft limit starts the next action when one ends or fails, and all of them after the delay', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  onTestFinished(() => vi.useRealTimers())
  const idleTime = vi.spyOn(performance, 'nodeTiming', 'get').mockReturnValue({ idleTime: 0 })
  onTestFinished(() => idleTime.mockRestore())
  const inTurn = softLimit(2, 300)
  const jobs = Array.from({ length: 6 }, () => Promise.withResolvers())
  const started = []
  const results = Promise.allSettled(jobs.map((job, at) => inTurn(() => started.push(at) && job.promise)))
  await settle()
  expect(started).toEqual([0, 1])

  jobs[1].reject(new Error('refused'))
  await settle()
  expect(started).toEqual([0, 1, 2])

  await vi.advanceTimersByTimeAsync(300)
  expect(started, 'while the process was busy').toEqual([0, 1, 2])

  idleTime.mockReturnValue({ idleTime: 300 })
  await vi.advanceTimersByTimeAsync(300)
  expect(started).toEqual([0, 1, 2, 3, 4, 5])
  for (const job of jobs) job.resolve('done')
  expect((await results).map(({ value }) => value)).toEqual([
    'done',
    undefined,
    'done',
    'done',
    'done',
    'done',
  ])
  expect(vi.getTimerCount()).toBe(0)
})
