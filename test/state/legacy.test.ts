import { expect, test } from 'vitest'
import { createSealingKey, publicHalfOf } from '../../src/state/backups/age.ts'
import { unseal } from '../../src/state/legacy.ts'
import { seal } from './backups/version-1.ts'

const key = createSealingKey()
const sealed = seal(publicHalfOf(key), 'the authorities’ keys', 'backup 1')
const parts = JSON.parse(sealed) as Record<string, string>

/** One character in the middle is another one. */
const changed = (text = ''): string => {
  const at = Math.floor(text.length / 2)
  return text.slice(0, at) + (text[at] === 'A' ? 'B' : 'A') + text.slice(at + 1)
}

test('only the private key opens what was sealed with the public one', () => {
  expect(unseal(key, sealed, 'backup 1')).toEqual({ text: 'the authorities’ keys' })
  expect(unseal(createSealingKey(), sealed, 'backup 1')).toBe('wrong-key')
})

test.each([
  ['cut off', sealed.slice(0, -20), 'backup 1'],
  ['empty', '', 'backup 1'],
  ['without its end', JSON.stringify({ ...parts, data: parts['data']?.slice(0, 8) }), 'backup 1'],
  ['changed', JSON.stringify({ ...parts, data: changed(parts['data']) }), 'backup 1'],
  ['with another key pair', JSON.stringify({ ...parts, from: changed(parts['from']) }), 'backup 1'],
  ['of a later format', JSON.stringify({ ...parts, format: 'holdfast-sealed-2' }), 'backup 1'],
  ['of another backup', sealed, 'backup 2'],
])('a sealed text is refused if it is %s', (_, text, about) => {
  expect(unseal(key, text, about)).toBe('damaged')
})
