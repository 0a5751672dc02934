import { expect, test } from 'vitest'
import { toAbandon } from '../../../src/kube/balancer/dead-sessions.ts'

const up = (sinceSeconds: number) => ({
  slot: 'b',
  state: 'up',
  sinceSeconds,
  sessions: 3,
  check: 'L7OK/200',
})
const down = (check: string, sinceSeconds: number) => ({
  slot: 'a',
  state: 'down',
  sinceSeconds,
  sessions: 3,
  check,
})

test.each([
  ['is not ready', [down('L7STS/500', 1), up(0)], ['a']],
  ['has just said that it is not ready', [down('L7STS/500', 0), up(60)], []],
  ['stays silent', [down('L6TOUT', 4), up(60)], ['a']],
  ['is slow for a moment', [down('L7TOUT', 3), up(60)], []],
  ['is slow, and the other was too until now', [down('L6TOUT', 60), up(1)], []],
  ['is not ready, and there is no other', [down('L7STS/500', 60)], []],
])('whose connections are closed if an apiserver %s', (_, states, expected) => {
  expect(toAbandon(states).map(({ slot }) => slot)).toEqual(expected)
})
