import { expect, test } from 'vitest'
import {
  createTokenKey,
  keyBlocksIn,
  keyIdIn,
  keyIdOf,
  nextTokenKeys,
  parseTokenKeys,
} from '../../../src/state/pki/token-keys.ts'

test('a key for tokens is accepted by all before one signs with it, and the old private key goes first', async () => {
  const old = await createTokenKey()
  const trust = await nextTokenKeys(old)
  const sign = await nextTokenKeys(trust)
  const done = await nextTokenKeys(sign)

  const stages = [old, trust, sign, done].map((record) => {
    const { privatePem = '', publicPem = '', rotation } = parseTokenKeys(record) ?? {}
    return [rotation, keyIdOf(privatePem), keyBlocksIn(publicPem).map(keyIdOf)]
  })

  const [one, other] = [keyIdOf(old), keyIdOf(done)]
  expect(one).not.toBe(other)
  expect(stages).toEqual([
    [undefined, one, [one]],
    ['trust', one, [one, other]],
    ['sign', other, [other, one]],
    [undefined, other, [other]],
  ])
  expect(sign).not.toContain(old)
})

test('only a token names a key', () => {
  expect(keyIdIn(`${Buffer.from('{"kid":"abc"}').toString('base64url')}.e30.x`)).toBe('abc')
  expect(keyIdIn('a password')).toBeUndefined()
})
