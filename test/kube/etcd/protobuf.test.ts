import { expect, test } from 'vitest'
import { numberField, parseMessage } from '../../../src/kube/etcd/protobuf.ts'

test('a length of 2^32 + 1 is damage, not one byte', () => {
  expect(parseMessage(Buffer.from('0a818080801061', 'hex'))).toBeUndefined()
})

test("a lease's negative TTL, which is read as 2^64, can be written again", () => {
  const ttl = parseMessage(Buffer.from('08ffffffffffffffffff01', 'hex')).number(1)

  expect(parseMessage(numberField(2, ttl)).number(2)).toBe(0)
})
