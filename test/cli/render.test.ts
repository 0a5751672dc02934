import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import type { Io } from '../../src/cli/io.ts'
import { renderTable } from '../../src/cli/print.ts'
import { createRenderer } from '../../src/cli/render.ts'

function screen(terminal: boolean, env: NodeJS.ProcessEnv = {}) {
  let text = ''
  let nowMs = 0
  const io = {
    out: () => {},
    err: (more: string) => {
      text += more
    },
    terminal,
    columns: 60,
    env,
  } as unknown as Io
  const renderer = createRenderer(io, () => nowMs)
  return {
    ...renderer,
    pass: (ms: number) => {
      nowMs += ms
      if (vi.isFakeTimers()) vi.advanceTimersByTime(ms)
    },
    text: () => text,
  }
}

describe('without a terminal', () => {
  beforeEach(() => vi.useFakeTimers())
  afterEach(() => vi.useRealTimers())

  test('mentions a wait again after a minute of silence', () => {
    const { report, pass, text } = screen(false)

    report({ type: 'step-started', id: 'a', title: 'Start' })
    for (let tick = 0; tick < 6; tick++) pass(10_000)
    report({ type: 'step-progress', id: 'a', detail: 'etcd' })
    for (let tick = 0; tick < 12; tick++) pass(10_000)

    expect(text()).toBe(
      '   0.0s  Start\n  60.0s    Start: still running\n  70.0s    Start: etcd\n 130.0s    Start: etcd\n',
    )
  })

  test('says starts, ends and warnings at once, and what a step waits for after ten seconds', () => {
    const { report, pass, text } = screen(false)

    report({ type: 'step-started', id: 'a', title: 'Make network' })
    pass(50)
    report({ type: 'step-finished', id: 'a' })
    report({ type: 'step-started', id: 'b', title: 'Wait' })
    pass(1500)
    report({ type: 'step-progress', id: 'b', detail: 'no leader' })
    report({ type: 'warning', message: 'slow' })
    report({ type: 'step-progress', id: 'b', detail: 'no nodes' })
    pass(8450)
    report({ type: 'step-progress', id: 'b', detail: 'no nodes' })
    pass(10_000)
    report({ type: 'step-progress', id: 'b', detail: 'no pods' })
    report({ type: 'step-failed', id: 'b', error: 'too late' })
    pass(10_000)

    expect(text()).toBe(
      [
        '   0.0s  Make network',
        '   0.1s  Wait',
        '   1.6s  Warning: slow',
        '  10.0s    Wait: no nodes',
        '  20.0s  ✗ Wait: too late',
        '',
      ].join('\n'),
    )
  })

  test('steps that run together take turns', () => {
    const { report, pass, text } = screen(false)
    for (const id of ['a', 'b']) report({ type: 'step-started', id, title: id })

    for (let second = 1; second <= 35; second++) {
      for (const id of ['a', 'b']) report({ type: 'step-progress', id, detail: `${second}` })
      pass(1000)
    }

    expect(text().split('\n').slice(2, -1)).toEqual([
      '  10.0s    a: 10',
      '  20.0s    b: 20',
      '  30.0s    a: 30',
    ])
  })
})

describe('on a terminal', () => {
  test('a reason that is too long for one line goes on below, cut between words', () => {
    const { report, pass, text } = screen(true, { NO_COLOR: '1' })
    const detail =
      'Masters are Ready (5 of 10): master-a-x7k2p is not Ready: container runtime network not ready'

    report({ type: 'step-started', id: 'a', title: 'Wait for the cluster' })
    report({ type: 'step-progress', id: 'a', detail })
    pass(1000)
    report({ type: 'note', message: 'hello' })
    const drawn = text().split('hello\n')[1] ?? ''
    report({ type: 'step-finished', id: 'a' })

    expect(drawn.replace(/^\S+/, '*')).toBe(
      [
        '* Wait for the cluster 1.0s',
        '    Masters are Ready (5 of 10): master-a-x7k2p is not',
        '    Ready: container runtime network not ready',
        '',
      ].join('\n'),
    )
    expect(text()).toContain('\u001b[3A\u001b[J')
  })

  test('redraws running steps in place and never wraps', () => {
    const { report, pass, text, close } = screen(true, { NO_COLOR: '1' })

    report({ type: 'step-started', id: 'a', title: 'Wait' })
    pass(1000)
    report({ type: 'step-progress', id: 'a', detail: 'x'.repeat(200) })
    report({ type: 'note', message: 'hello' })
    report({ type: 'step-finished', id: 'a' })
    close()

    const lines = text().split('\n')
    expect(text()).toContain('\u001b[4A\u001b[J')
    expect(text()).toContain('✓ Wait 1.0s')
    expect(text()).not.toContain('\u001b[3')
    for (const line of lines) {
      expect(line.split('\u001b[J').at(-1)?.length).toBeLessThanOrEqual(60)
    }
  })
})

test('a table pads to its widest cell and has no spaces at the ends', () => {
  expect(
    renderTable(
      ['name', 'size'],
      [
        ['a-long-name', '1'],
        ['b', ''],
      ],
    ),
  ).toBe('NAME         SIZE\na-long-name  1\nb\n')
})
