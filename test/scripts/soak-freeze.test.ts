import { describe, expect, test } from 'vitest'
import { soakResults, withSoakResults } from '../../scripts/reference/soak-results.ts'
import { releaseBlockers } from '../../scripts/soak/freeze.ts'

const freeze = { version: '1.0.0', commit: 'frozen', fixedAreas: ['hosts-reboot'], fixedSource: 'now' }
const [vm, hosts] = ['test/soak/hosts-vm/one.test.ts', 'test/soak/hosts-reboot/two.test.ts']
const files = [vm, hosts].map((path) => ({
  path,
  area: path.split('/')[2],
  sourceHash: 'now',
  inputHash: 'now',
}))
const pass = {
  result: 'passed',
  at: '2026-01-01',
  commit: 'first',
  freeze: 'frozen',
  sourceHash: 'before the fix',
  inputHash: 'before the fix',
  seconds: 7200,
  ownSeconds: 3600,
}
const complete = {
  [vm]: pass,
  [hosts]: { ...pass, at: '2026-01-02', commit: 'fixed', sourceHash: 'now', inputHash: 'now' },
}

describe('a release', () => {
  const blockers = (change = {}) =>
    releaseBlockers({ version: '1.0.0', freeze, files, ledger: complete, uncommitted: [], ...change })

  test('accepts passes from before a fix, if they are from the freeze or later', () => {
    expect(blockers()).toEqual([])
  })

  test('needs no areas if only tests were fixed', () => {
    const ledger = { ...complete, [vm]: { ...pass, sourceHash: 'now' } }

    expect(blockers({ ledger, freeze: { ...freeze, fixedAreas: undefined } })).toEqual([])
  })

  test.each([
    ['never ran', undefined],
    ['failed', { ...pass, result: 'failed' }],
    ['passed before the freeze', { ...pass, freeze: undefined }],
    ['passed for another freeze', { ...pass, freeze: 'former' }],
    ['failed first, and passed before the last fix', { ...pass, failedOn: ['at first'] }],
    ['ran last, but on an older source', { ...pass, at: '2026-01-03' }],
    ['passed with uncommitted changes', { ...pass, uncommitted: true }],
  ])('names a file that %s', (_, entry) => {
    const found = blockers({ ledger: { ...complete, [vm]: entry } })

    expect(found).toEqual([expect.stringContaining(vm)])
    expect(found.join()).not.toContain(hosts)
  })

  test.each([
    ['without a freeze', { freeze: undefined }, '--freeze'],
    ['with the freeze of another version', { version: '1.0.1' }, '--freeze'],
    ['with a fix that no soak has run', { ledger: { [vm]: pass, [hosts]: pass } }, hosts],
    ['with a fix for which no area is named', { freeze: { ...freeze, fixedAreas: undefined } }, 'fixedAreas'],
    [
      'with the areas of an earlier fix',
      { freeze: { ...freeze, fixedSource: 'then' } },
      'fixedSource to now',
    ],
    ['with a misspelled area', { freeze: { ...freeze, fixedAreas: ['host-reboot'] } }, 'host-reboot'],
    ['with uncommitted changes', { uncommitted: ['src/index.ts'] }, 'src/index.ts'],
  ])('is refused %s', (_, change, remedy) => {
    expect(blockers(change)).toEqual([expect.stringContaining(remedy)])
  })
})

describe('the published results', () => {
  test('tell passes on the last source from those before, and give the hours', () => {
    const text = soakResults([vm, hosts], complete, freeze)

    expect(text).toMatch(
      /Of 2 .* 1 passed on .*`fixed`, and 1 only before.*`frozen`.* 2\.0 hours.* 4\.0 hours/,
    )
    expect(text.match(/(\| \d ){4}/g)).toEqual(['| 1 | 0 | 1 | 0 ', '| 1 | 1 | 0 | 0 '])
    expect(text).not.toMatch(/have not passed|failed first/)
  })

  test('count no pass from before the freeze, and show failures', () => {
    const ledger = { [vm]: { ...pass, freeze: undefined }, [hosts]: { ...pass, result: 'failed' } }

    const text = soakResults([vm, hosts], ledger, freeze)

    expect(text).toMatch(/0 passed on .* 0 only before.*2 have not passed/)
    expect(text).toContain('| Existing hosts | 1 | 0 | 0 | **1** |')
  })

  test('count no failure from before the freeze', () => {
    const ledger = { ...complete, [vm]: { ...pass, result: 'failed', freeze: 'former' } }

    expect(soakResults([vm, hosts], ledger, freeze)).toContain('cgroup v2 | 1 | 0 | 0 | 0 |')
  })

  test('name the files that failed first', () => {
    const ledger = { ...complete, [hosts]: { ...complete[hosts], failedOn: ['at first'] } }

    expect(soakResults([vm, hosts], ledger, freeze)).toMatch(/failed first.*: `hosts-reboot\/two`\.$/)
  })

  test('claim nothing before the first run', () => {
    expect(soakResults([vm, hosts], complete, { ...freeze, commit: 'later' })).toContain('No soak test file')
  })

  test('are not dropped silently if the page has no place for them', () => {
    expect(() => withSoakResults('# What is supported\n', 'results')).toThrow('docs/supported.md')
  })
})
