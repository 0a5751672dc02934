import { expect, test } from 'vitest'
import { toDefragment } from '../../../src/core/quorum/space.ts'

const member = (name: string, sizeMib: number, inUseMib: number) => ({
  name,
  sizeBytes: sizeMib * 2 ** 20,
  inUseBytes: inUseMib * 2 ** 20,
  leads: name === 'leader',
})

test.each([
  [
    'half is unused',
    [member('leader', 400, 200), member('b', 400, 201), member('c', 400, 90)],
    false,
    'c leader',
  ],
  ['small files', [member('leader', 20, 2), member('b', 20, 2), member('c', 20, 2)], false, ''],
  ['a member is away', [member('leader', 400, 9), member('b', 400, 9)], false, ''],
  [
    'a member is away, but etcd is full',
    [member('leader', 400, 399), member('b', 400, 399)],
    true,
    'b leader',
  ],
  ['the only member', [member('leader', 400, 9)], false, '', 1],
])('%s', (_, answering, isFull, order, members = 3) => {
  expect(
    toDefragment(answering, { members, isFull })
      .map(({ name }) => name)
      .join(' '),
  ).toBe(order)
})
