import { describe, expect, test } from 'vitest'
import { soakResults, withSoakResults } from '../../scripts/reference/soak-results.ts'
import { releaseBlockers } from '../../scripts/soak/freeze.ts'

const freeze = { version: '1.0.0', commit: 'frozen' }
const [vm, hosts] = ['test/soak/hosts-vm/one.test.ts', 'test/soak/hosts-reboot/two.test.ts']
const files = [vm, hosts].map((path) => ({ path, inputHash: 'now' }))
const pass = {
  result: 'passed',
  at: '2026-01-01',
  commit: 'first',
  freeze: 'frozen',
  inputHash: 'before the fix',
}
const complete = { [vm]: pass, [hosts]: { ...pass, at: '2026-01-02', commit: 'fixed', inputHash: 'now' } }

describe('a release', () => {
  const blockers = (change = {}) =>
    releaseBlockers({ version: '1.0.0', freeze, files, ledger: complete, uncommitted: [], ...change })

  test('accepts passes from before a fix, if they are from the freeze or later', () => {
    expect(blockers()).toEqual([])
  })

  test.each([
    ['never ran', undefined],
    ['failed', { ...pass, result: 'failed' }],
    ['passed before the freeze', { ...pass, freeze: undefined }],
    ['passed for another freeze', { ...pass, freeze: 'former' }],
    ['passed with uncommitted changes', { ...pass, uncommitted: true }],
  ])('names a file that %s', (_, entry) => {
    const found = blockers({ ledger: { ...complete, [vm]: entry } })

    expect(found).toEqual([expect.stringContaining(vm)])
    expect(found.join()).not.toContain(hosts)
  })

  test.each([
    ['without a freeze', { freeze: undefined }, '--freeze'],
    ['with the freeze of another version', { version: '1.0.1' }, '--freeze'],
    ['with a fix that no soak has run', { ledger: { [vm]: pass, [hosts]: pass } }, 'areas'],
    ['with uncommitted changes', { uncommitted: ['src/index.ts'] }, 'src/index.ts'],
  ])('is refused %s', (_, change, remedy) => {
    expect(blockers(change)).toEqual([expect.stringContaining(remedy)])
  })
})

describe('the published results', () => {
  test('name the freeze and the last commit, and count each file once', () => {
    const text = soakResults([vm, hosts], complete, freeze)

    expect(text).toMatch(/All 2 .*`frozen`.*`fixed`/)
    expect(text.match(/\d+ of \d+/g)).toEqual(['1 of 1', '1 of 1'])
  })

  test('count no pass from before the freeze, and show failures', () => {
    const ledger = { [vm]: { ...pass, freeze: undefined }, [hosts]: { ...pass, result: 'failed' } }

    const text = soakResults([vm, hosts], ledger, freeze)

    expect(text.match(/\d+ of \d+|\d+ failed/g)).toEqual(['0 of 2', '0 of 1', '0 of 1', '1 failed'])
  })

  test('are not dropped silently if the page has no place for them', () => {
    expect(() => withSoakResults('# What is supported\n', 'results')).toThrow('docs/supported.md')
  })
})
