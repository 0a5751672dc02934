import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { figuresOf } from '../../bench/kills.ts'
import { besidePeer, type Figure, holds, judgedValue, median } from '../../bench/measurement.ts'
import { allHold, type BenchResults, broken, renderResults } from '../../bench/table.ts'
import type { DrillReport } from '../../src/features/drills/drill.ts'
import { verdict } from '../../src/features/drills/verdict.ts'

const figure = (values: number[], judged: Figure['judged'], atMost?: number): Figure => ({
  name: 'it',
  unit: 's',
  values,
  judged,
  ...(atMost === undefined ? {} : { atMost }),
})

const resultsOf = (figures: Figure[], error?: string): BenchResults => ({
  machine: { cores: 2, memoryGb: 24, kernel: '6.1' },
  sections: [
    {
      name: 'n',
      title: 'Title',
      at: '2030-01-01T00:00:00Z',
      processor: 'P',
      commit: 'abc',
      rounds: 3,
      figures,
      ...(error ? { error } : {}),
    },
  ],
})

describe('figures', () => {
  it('takes medians of odd and even counts', () => {
    expect(median([3, 1, 2])).toBe(2)
    expect(median([4, 1, 2, 3])).toBe(2.5)
    expect(median([])).toBeNaN()
  })

  it('holds at the bound and not above it, by median or by worst', () => {
    expect(holds(figure([1, 2, 9], 'median', 2))).toBe(true)
    expect(holds(figure([1, 2, 9], 'worst', 8.99))).toBe(false)
    expect(judgedValue(figure([1, 2, 9], 'worst'))).toBe(9)
  })

  it('never holds when nothing was measured', () => {
    expect(holds(figure([], 'median', 2))).toBe(false)
    expect(holds(figure([], 'worst', 2))).toBe(false)
  })
})

describe('results', () => {
  it('shows the rounds and the spread of each figure, and says which bound does not hold', () => {
    const results = resultsOf([
      figure([1, 2, 9.126], 'worst', 3),
      figure([1], 'median', 3),
      figure([7], 'median'),
    ])

    const page = renderResults(results)

    expect(page).toContain('| it | 2 s (1–9.13) | worst ≤ 3, **missed** |\n')
    expect(page).toContain('| it | 1 s | median ≤ 3 |')
    expect(page).toContain('| it | 7 s |  |')
    expect(page).toContain('Rounds: 3.')
    expect(page).not.toMatch(/2030|abc/)
    expect(page).toMatch(/Missed bounds.*\n\n- .*: it\n\n/)
    expect(broken(results)).toEqual(['n: it: worst 9.13 s, bound 3'])
    expect(allHold(results)).toBe(false)
  })

  it('shows whether the goal against another tool is reached, and holds either way', () => {
    const results = resultsOf([besidePeer('fast', [1], [2]), besidePeer('slow', [3], [2])])

    const page = renderResults(results)

    expect(page).toContain('| fast | 0.5 times | goal ≤ 0.5, reached |')
    expect(page).toContain('| slow | 1.5 times | goal ≤ 0.5, *not reached* |')
    expect(page).toMatch(/Goals not reached.*\n\n- Title: slow\n\n/)
    expect([allHold(results), broken(results), page.includes('Missed bounds')]).toEqual([true, [], false])
  })

  it('does not hold when a measurement ended early', () => {
    const results = resultsOf([], 'no cluster')

    expect(allHold(results)).toBe(false)
    expect(renderResults(results)).toContain('Ended early: no cluster')
  })
})

describe('the published figures', () => {
  const read = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8')
  const results = JSON.parse(read('bench/results.json')) as BenchResults

  it('the chart has a value for every figure', () => {
    expect(read('docs/contributing/results.svg')).not.toContain('NaN')
  })

  it.each([
    ['bring-up', '`holdfast up`', 0],
    ['bring-up', 'plain kubeadm', 0],
    ['kills', 'follower: longest gap', 1],
    ['kills', 'leader: longest gap', 1],
    ['replacement', 'Holdfast', 0],
    ['replacement', 'kubeadm', 0],
  ])('the README has the median of %s, %s', (section, start, digits) => {
    const figures = results.sections.find(({ name }) => name === section)?.figures
    const values = figures?.find(({ name }) => name.startsWith(start))?.values ?? []

    expect(read('README.md')).toContain(` ${median(values).toFixed(digits)} s`)
  })
})

describe('kills', () => {
  const report = (gapMs: number, fullStrengthMs?: number): DrillReport => ({
    drill: 'kill-master',
    cluster: 'c',
    machine: 'm',
    zone: 'z',
    leaderBefore: 'm',
    faultAt: '2030-01-01T00:00:00Z',
    ...(fullStrengthMs === undefined ? {} : { fullStrengthMs }),
    milestones: [],
    cpuBusy: 0.5,
    verdict: { ...verdict({ records: [], endedMs: 1, faultMs: 0, readBack: [] }), longestGapMs: gapMs },
    bounds: {},
    judgement: { passed: true, reasons: [] },
  })

  it('judges the leader by the median and by the worst, and a cluster that never came back as endless', () => {
    const leader = [report(1000, 9000), report(1500, 9000), report(2900)]

    const figures = figuresOf({ follower: [report(60, 8000)], leader }, false, 20)

    const by = (name: string) => figures.find((candidate) => candidate.name.startsWith(name))
    expect(judgedValue(by('leader: longest') ?? figure([], 'worst'))).toBe(1.5)
    expect(judgedValue(by('leader: the same') ?? figure([], 'worst'))).toBe(2.9)
    expect(figures.filter((candidate) => !holds(candidate)).map((candidate) => candidate.name)).toEqual([
      'clusters that did not fully recover',
    ])
  })

  it('judges healing by how long up took in the same run', () => {
    const reports = { follower: [report(60, 12_000)], leader: [report(1000, 12_000)] }

    const holdsWith = (upSeconds: number) => figuresOf(reports, false, upSeconds).every(holds)

    expect([holdsWith(21), holdsWith(19)]).toEqual([true, false])
  })
})
