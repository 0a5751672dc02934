import { expect, test } from 'vitest'
import type { Cli } from '../../../src/cli/context.ts'
import { printChecks } from '../../../src/cli/print.ts'
import { failed, notChecked, outcome, passed, warned } from '../../../src/control-plane/checks/check.ts'
import { statusOf, verdictOf } from '../../../src/control-plane/checks/verdict.ts'

function printed(outcomes: object[], output?: 'json'): string {
  let text = ''
  const out = (more: string) => {
    text += more
  }
  const cli = {
    io: { out },
    data: out,
    addressed: String,
    colours: { green: String, red: String, yellow: String },
  }
  const checks = outcomes.map((one, at) => ({ name: `c${at}`, title: `Title ${at}`, ...one })) as never
  printChecks(cli as unknown as Cli, { output }, { ok: true, checks }, 'Ready.')
  return text
}

test('what was not checked is never shown as a pass, and the last line counts it', () => {
  const outcomes = [passed('fine'), notChecked('etcd is external'), warned('no spare')]

  expect(printed(outcomes)).toMatch(/Title 1 +\? +not checked: etcd is external\n/)
  expect(printed(outcomes)).toMatch(/Ready\. See the 1 warning above\. 1 item was not checked\.\n$/)
  expect(JSON.parse(printed(outcomes, 'json')).checks[1]).toMatchObject({ note: 'not-checked' })
})

test('JSON output has only the documented fields', () => {
  const [check] = JSON.parse(printed([failed('etcd', 'stopped')], 'json')).checks

  expect(Object.keys(check)).toEqual(['name', 'title', 'ok', 'reason'])
})

test.each([
  [['down'], { unchecked: ['b'], risks: ['c'] }, 'failed'],
  [[], { unchecked: ['b'], risks: ['c'] }, 'not-checked'],
  [[], { risks: ['c'] }, 'warning'],
  [[], {}, 'passed'],
])('the worst finding decides: %j, %j', (missing, more, status) => {
  expect(statusOf(outcome(missing, 'fine', more))).toBe(status)
})

test('a failure does not hide a risk', () => {
  expect(outcome(['the spare is down'], 'fine', { risks: ['two masters share a zone'] })).toMatchObject({
    ok: false,
    reason: expect.stringContaining('share a zone'),
  })
})

test.each([
  [[passed('a'), notChecked('b'), warned('c'), failed('d')], 'failed', false, ['d']],
  [[passed('a'), notChecked('b'), warned('c')], 'warning', true, ['c']],
  [[passed('a'), notChecked('b')], 'not-checked', true, ['not checked: b']],
  [[passed('a')], 'passed', true, []],
  [[], 'not-checked', false, []],
])('the verdict is that of the worst check: %#', (outcomes, status, isReady, reasons) => {
  const verdict = verdictOf(outcomes.map((one) => ({ name: '', title: '', ...one })))

  expect(verdict).toMatchObject({ status, isReady, checks: reasons.map((reason) => ({ reason })) })
})
