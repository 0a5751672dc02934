import { Command } from 'commander'
import { expect, test } from 'vitest'
import { type DrainFlags, drainSettings, drainWords, withDrainOptions } from '../../src/cli/drain-options.ts'

const parse = (words: string): DrainFlags =>
  withDrainOptions(new Command().exitOverride().configureOutput({ writeErr: () => {} }))
    .parse(words.split(' ').filter(Boolean), { from: 'user' })
    .opts()

test('the command that a plan suggests drains in the same way', () => {
  const flags = parse('--drain-timeout 2m30s --cloudonly')

  expect(drainSettings(parse(drainWords(flags)))).toEqual({ cloudOnly: true, timeoutMs: 150_000 })
  expect(drainWords(parse(''))).toBe('')
})

test('a drain cannot wait without a limit, as it does in kops with 0', () => {
  expect(() => parse('--drain-timeout 0')).toThrow('--cloudonly')
})
