import fc from 'fast-check'
import { expect, test } from 'vitest'
import { attempt, type Pause, repeat, type Task } from '../../src/agent/scheduler.ts'
import { alignedPauseMs, tickMs } from '../../src/agent/tick.ts'

const succeed = async () => {}
const fail = () => Promise.reject(new Error('down'))

function reporter() {
  const reports: string[] = []
  return { reports, reportWaiting: (part: string, reason = 'done') => reports.push(`${part}: ${reason}`) }
}

/** Gives a loop one task per run, and then one that never ends. Returns its reports. */
function runLoop(pause: Pause, tasks: Task[]): Promise<string[]> {
  const context = reporter()
  return new Promise((resolve) => {
    void repeat(
      context,
      'etcd',
      pause,
      () => tasks.shift()?.() ?? new Promise(() => resolve(context.reports)),
    )
  })
}

test('a loop survives a failure, and keeps its reason until a run that is not skipped', async () => {
  expect(await runLoop(0, [fail, async () => 'skipped', succeed])).toEqual(['etcd: down', 'etcd: done'])
})

test('a loop starts at once, and pauses between runs', async () => {
  const timesMs: number[] = []
  const note = async () => timesMs.push(performance.now())

  const ended = runLoop(50, [note, note])
  expect(timesMs).toHaveLength(1)
  await ended

  expect(Math.max(...timesMs) - Math.min(...timesMs)).toBeGreaterThan(40)
})

test('a pause can depend on the outcome of the last run', async () => {
  const outcomes: boolean[] = []

  await runLoop(async (hasSucceeded) => outcomes.push(hasSucceeded), [succeed, fail, succeed])

  expect(outcomes).toEqual([true, false, true])
})

test('an attempt reports a task that throws before it returns a promise', async () => {
  const context = reporter()

  const hasSucceeded = await attempt(context, 'etcd', () => {
    throw new Error('down')
  })

  expect([hasSucceeded, context.reports]).toEqual([false, ['etcd: down']])
})

test('idle loops wake up on the same ticks, at most half a tick early or late', () => {
  fc.assert(
    fc.property(fc.integer({ min: tickMs, max: 3_600_000 }), fc.nat(), (pauseMs, nowMs) => {
      const alignedMs = alignedPauseMs(pauseMs, nowMs)

      expect((nowMs + alignedMs) % tickMs).toBe(0)
      expect(Math.abs(alignedMs - pauseMs)).toBeLessThanOrEqual(tickMs / 2)
    }),
  )
})

test('a pause that is shorter than a tick is not aligned', () => {
  expect(alignedPauseMs(150, 1_010)).toBe(150)
})
